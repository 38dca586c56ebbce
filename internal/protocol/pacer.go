package protocol

import (
	"math"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/limits/quota"
	"github.com/warrenmq/warren/queue"
)

// A Pacer keeps one consumer within the max-deliver-rate of its vhost, its user and its queue. The consumer's node
// enforces all three rates, by giving the queue less room. So the queue's type and its leader's place do not matter.
//
// Out guards a Pacer. The zero value is ready for use, and must be closed.
type Pacer struct {
	parts  map[*queue.Queue]*pace // by partition; nil while no rate applies
	closed bool
}

// A pace is the state of a Pacer for one queue or partition.
type pace struct {
	quotas  *quota.Quotas // for which meter was made
	rate    int64         // likewise, of the queue
	ofQueue *quota.QueueRate
	meter   *quota.Meter // nil if no rate applies

	// Queues count room in bytes, and rates count messages. With the smallest size, the room rarely allows too many.
	smallest int   // bytes of room that a delivery has taken; 0 before the first
	want     int64 // messages expected in the next batch
	waiting  bool  // a timer will resume the queue
}

// wantMin is the least value of pace.want.
const wantMin = 4

// Allowance returns how many bytes of room the rates give to a consumer of q. part is q or one of its partitions. If
// the result is 0, part is resumed later. Any goroutine may call Allowance, with Out locked.
func (s *Session) Allowance(p *Pacer, q *broker.Queue, part *queue.Queue) int {
	quotas, rate := s.account.Quotas(), q.DeliverRate()
	if quotas == nil && rate == 0 && p.parts == nil {
		return math.MaxInt
	}
	if p.closed {
		return 0
	}
	one := p.part(part)
	if one.quotas != quotas || one.rate != rate {
		one.release()
		one.quotas, one.rate, one.ofQueue = quotas, rate, q.OpenDeliverRate(rate)
		one.meter = quotas.DeliverMeter(one.ofQueue)
	}
	if one.meter == nil {
		return math.MaxInt
	}
	messages, wait := one.meter.Credit(one.want)
	if messages > 0 {
		return int(min((messages-1)*int64(max(one.smallest, 1))+1, math.MaxInt32))
	}
	if !one.waiting {
		one.waiting = true
		time.AfterFunc(quota.Pause(wait), func() {
			s.Out.Lock()
			one.waiting = false
			allowance := s.Allowance(p, q, part)
			s.Out.Unlock()
			if allowance > 0 {
				part.Post(queue.Resumed(nil, 0))
			}
		})
	}
	return 0
}

// part returns the state for a partition, and creates it if necessary.
func (p *Pacer) part(q *queue.Queue) *pace {
	if p.parts == nil {
		p.parts = map[*queue.Queue]*pace{}
	}
	if p.parts[q] == nil {
		p.parts[q] = &pace{want: wantMin}
	}
	return p.parts[q]
}

// countBatch counts deliveries from a queue or partition.
func (p *Pacer) countBatch(part *queue.Queue, batch []queue.Delivery) {
	if p.parts == nil {
		return
	}
	if one := p.parts[part]; one != nil && one.meter != nil {
		smallest := math.MaxInt
		for i := range batch {
			smallest = min(smallest, batch[i].Message.Footprint())
		}
		one.count(len(batch), smallest+queue.DeliveryOverhead)
		// When a rate is new, another node may have had room for very many messages. They must not cause a long pause.
		one.meter.Forgive()
	}
}

// CountChunk counts a chunk of a stream, with the given numbers of messages and bytes. A chunk cannot be split, so it
// may exceed the allowance. The next chunk then waits longer.
func (p *Pacer) CountChunk(part *queue.Queue, messages, bytes int) {
	if one := p.parts[part]; one != nil && one.meter != nil && messages > 0 {
		one.count(messages, max(bytes/messages, 1))
	}
}

// count counts deliveries, of which the smallest has taken the given bytes of room.
func (one *pace) count(messages, smallest int) {
	one.meter.Spend(int64(messages), 0)
	one.want = max(wantMin, 2*int64(messages), one.want-1-one.want/8)
	if one.smallest == 0 || smallest < one.smallest {
		one.smallest = smallest
	}
}

func (one *pace) release() {
	if one.meter != nil {
		one.meter.Release()
	}
	one.ofQueue.Close()
}

// Close returns the consumer's unused tokens. If a rate applies, the consumer gets no more room.
func (p *Pacer) Close() {
	for _, one := range p.parts {
		one.release()
	}
	clear(p.parts)
	p.closed = true
}

// get is Queue.Get within the rates. The reader sleeps until the next delivery is allowed, because an empty answer
// would make the client believe that it has drained the queue.
func (d *Deliveries) get(q *broker.Queue, noAck bool) (got bool, err error) {
	s := d.ch.session
	if s.account.Quotas() == nil && q.DeliverRate() == 0 {
		return q.Get((*queueSession)(d), noAck)
	}
	done := s.Access().PaceGet(s.ShuttingDown(), s.ProbeHangUp, q, func(int) int {
		got, err = q.Get((*queueSession)(d), noAck)
		if got {
			return 1
		}
		return 0
	})
	switch {
	case done:
		return got, err
	case s.ProbeHangUp():
		return false, amqp.Errorf(amqp.ConnectionForced, "%v while basic.get was waiting for a quota", ErrHungUp)
	}
	return false, ShutdownError()
}
