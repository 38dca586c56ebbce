package amqp091

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/queue"
)

// unacked holds a channel's unacknowledged deliveries, in a ring ordered by tag. No-ack deliveries are not stored, so
// the tags may have gaps: a channel may make any number of those while one delivery is outstanding.
type unacked struct {
	ring []unackedDelivery // its length is a power of two
	head int
	n    int
	left int // unsettled entries; those settled out of order stay until they reach the head or space is needed
}

type unackedDelivery struct {
	queue  *queue.Queue // nil if settled
	handle queue.Handle
	tag    amqp.DeliveryTag
	at     uint32 // Unix seconds when it was delivered

	exempt  bool   // from the shared prefetch: it was delivered by basic.get or by a stream
	timeout uint16 // see consumer
}

func (u *unacked) at(i int) *unackedDelivery { return &u.ring[(u.head+i)&(len(u.ring)-1)] }

// add records a delivery. Its tag must be greater than all earlier ones.
func (u *unacked) add(d unackedDelivery) {
	u.push(d)
	u.left++
}

// find returns the index of the delivery with the given tag. ok is false if no such delivery is outstanding.
func (u *unacked) find(tag amqp.DeliveryTag) (i int, ok bool) {
	if u.n == 0 || tag < u.at(0).tag || tag > u.at(u.n-1).tag {
		return 0, false
	}
	i = u.n
	if ahead := tag - u.at(0).tag; ahead < amqp.DeliveryTag(u.n) {
		i = int(ahead) // correct if there is no gap before it
	}
	if i == u.n || u.at(i).tag != tag {
		i = sort.Search(i, func(i int) bool { return u.at(i).tag >= tag })
	}
	d := u.at(i)
	return i, d.tag == tag && d.queue != nil
}

func (u *unacked) push(d unackedDelivery) {
	if u.n == len(u.ring) && u.left < u.n/2 {
		u.compact()
	}
	if u.n == len(u.ring) {
		ring := make([]unackedDelivery, max(8, 2*len(u.ring)))
		for i := range u.n {
			ring[i] = *u.at(i)
		}
		u.ring, u.head = ring, 0
	}
	*u.at(u.n) = d
	u.n++
}

// compact drops the entries that were settled out of order. It bounds the ring when one delivery stays outstanding
// while any number of later ones are settled.
func (u *unacked) compact() {
	n := 0
	for i := range u.n {
		if d := *u.at(i); d.queue != nil {
			u.at(i).queue = nil
			*u.at(n) = d
			n++
		}
	}
	u.n = n
}

// putBack restores the deliveries whose settlements a rollback undoes. list must be sorted by tag.
func (u *unacked) putBack(list []txSettle) {
	if len(list) == 0 {
		return
	}
	old := *u
	*u = unacked{}
	i := 0
	for k := range old.n {
		d := *old.at(k)
		for ; i < len(list) && list[i].tag < d.tag; i++ {
			u.add(list[i].unackedDelivery)
		}
		if d.queue != nil {
			u.add(d)
		}
	}
	for ; i < len(list); i++ {
		u.add(list[i].unackedDelivery)
	}
}

// take removes the delivery with the given tag and calls f with it. With multiple it does so for all deliveries up to
// tag, or for all of them if tag is 0. If the tag is unknown, it returns false and changes nothing.
func (u *unacked) take(tag amqp.DeliveryTag, multiple bool, f func(d *unackedDelivery)) bool {
	last, ok := u.n-1, multiple
	if tag != 0 {
		last, ok = u.find(tag)
	}
	if !ok {
		return false
	}
	from := last
	if multiple {
		from = 0
	}
	for i := from; i <= last; i++ {
		if d := u.at(i); d.queue != nil {
			f(d)
			d.queue = nil
			u.left--
		}
	}
	for u.n > 0 && u.at(0).queue == nil {
		u.head = (u.head + 1) & (len(u.ring) - 1)
		u.n--
	}
	if u.n == 0 && len(u.ring) > 1024 {
		u.ring, u.head = nil, 0
	}
	return true
}

// settle handles basic.ack, basic.nack and basic.reject.
func (ch *channel) settle(id amqp.MethodID, tag uint64, multiple, requeue bool) error {
	if ch.mode == transactional {
		return ch.tx.settle(ch, id, tag, multiple, requeue)
	}
	out := &ch.conn.Out
	out.Lock()
	ok := ch.unacked.take(amqp.DeliveryTag(tag), multiple, func(d *unackedDelivery) {
		ch.release(d)
		if id == amqp.IDBasicAck {
			ch.counts.ack++
		}
		ch.conn.add(d.queue, event(id, d.handle, requeue))
	})
	out.Unlock()
	if !ok {
		return &amqp.Error{
			Code: amqp.PreconditionFailed, Text: amqp.Errorf(0, "unknown delivery tag %d", tag).Text, Method: id,
		}
	}
	return nil
}

// event returns the queue event for a settlement.
func event(id amqp.MethodID, h queue.Handle, requeue bool) queue.Event {
	switch {
	case id == amqp.IDBasicAck:
		return queue.Ack(h)
	case id == amqp.IDBasicNack && requeue:
		return queue.Return(h)
	}
	return queue.Reject(h, requeue)
}

// A lateChannel has a delivery that was not acknowledged within limit.
type lateChannel struct {
	*channel
	limit time.Duration
}

// Sweep implements transport.Handler: it closes channels whose deliveries have waited too long.
func (c *conn) Sweep(now time.Time) {
	for _, ch := range c.overdue(clock.At(now), c.srv.opt.ConsumerTimeout) {
		c.Interrupt(func() {
			ch.fail(amqp.Errorf(amqp.PreconditionFailed,
				"delivery acknowledgement on channel %d timed out. Timeout value used: "+
					"%d ms. This timeout value can be configured, see consumers doc guide to learn more",
				ch.id, ch.limit.Milliseconds()))
		})
	}
}

// overdue returns the channels with a delivery that has been unacknowledged for longer than its timeout. limit applies
// if neither the consumer nor the queue has a timeout; 0 means none.
func (c *conn) overdue(now time.Time, limit time.Duration) (late []lateChannel) {
	c.Out.Lock()
	defer c.Out.Unlock()
	if len(c.channels) == 0 {
		return nil // there may be no vhost yet
	}
	queues, own := c.vhost.OwnConsumerTimeouts()
	for _, ch := range c.channels {
		u := &ch.unacked
		if u.n == 0 || ch.ended {
			continue
		}
		least := shorter(limit, queues)
		for _, t := range ch.timeouts {
			least = shorter(least, t)
		}
		for i := 0; least > 0 && i < u.n && older(u.at(i), now, least); i++ { // the oldest come first
			d := u.at(i)
			if d.queue == nil {
				continue
			}
			t := limit
			if own || d.timeout > 0 {
				t = ch.timeout(d.timeout, d.queue, limit)
			}
			if t > 0 && older(d, now, t) {
				late = append(late, lateChannel{ch, t})
				break
			}
		}
	}
	return late
}

// timeout returns how long a delivery from q may stay unacknowledged; 0 means no limit. asked is consumer.timeout.
// otherwise applies if neither the consumer nor the queue has a timeout.
func (ch *channel) timeout(asked uint16, q *queue.Queue, otherwise time.Duration) time.Duration {
	if asked > 0 {
		return ch.timeouts[asked-1]
	}
	return ch.conn.vhost.ConsumerTimeout(q, otherwise)
}

// shorter returns the shorter of two timeouts, where 0 means no limit.
func shorter(a, b time.Duration) time.Duration {
	if a == 0 || b > 0 && b < a {
		return b
	}
	return a
}

// timeoutIndex returns the value of consumer.timeout for a consumer with these arguments. As on a queue,
// x-consumer-timeout may have any value, but only a valid number of milliseconds has an effect.
func (ch *channel) timeoutIndex(args amqp.Table) uint16 {
	v, _ := args.Lookup("x-consumer-timeout")
	ms, ok := amqp.Int(v)
	if !ok || ms < 0 || ms > int64(math.MaxInt64/time.Millisecond) {
		return 0
	}
	ch.conn.Out.Lock()
	defer ch.conn.Out.Unlock()
	t := time.Duration(ms) * time.Millisecond
	i := slices.Index(ch.timeouts, t)
	if i < 0 && len(ch.timeouts) < math.MaxUint16 {
		i = len(ch.timeouts)
		ch.timeouts = append(ch.timeouts, t)
	}
	return uint16(i + 1)
}

func older(d *unackedDelivery, now time.Time, limit time.Duration) bool {
	return now.Unix()-int64(d.at) > int64(limit/time.Second)
}
