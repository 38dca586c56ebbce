package protocol

import (
	"math"
	"math/rand/v2"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// A Credit is the number of deliveries that a client allows one consumer. It replaces the prefetch in a protocol whose
// clients ask for messages: each delivery uses one unit, with or without acknowledgements, and a settlement returns
// nothing. A queue reserves a unit before it takes a message, so no message waits between a queue and its client.
//
// The zero value has no credit. Out guards a Credit, and the methods require the lock unless they say otherwise.
type Credit struct {
	consumer *Consumer // nil unless a queue delivers
	granted  int64     // includes reserved; negative if the client has taken back reserved units
	reserved int64     // by queues, for deliveries that are on their way
	refused  bool      // a queue waits for credit or for the window
	listed   bool      // the Credit is in credits.waiting
	blocked  bool      // the last answer to a queue was that the outbox or a rate leaves no room
}

// A Windowed is a ChannelHandler whose consumers have a Credit.
type Windowed interface {
	// Window returns how many deliveries the client accepts now on the whole channel. Out is locked. When the result
	// has grown, the protocol calls Deliveries.WindowOpened.
	Window() int64
}

// credits is the state that the consumers with a Credit share in their channel. Out guards it.
type credits struct {
	handler  Windowed
	reserved int64     // sum of Credit.reserved
	waiting  []*Credit // have credit, and wait for the window
	numbers  [math.MaxUint8 + 1]bool
}

// streamUnsettledMax limits the unsettled deliveries of a stream's consumer with a Credit. A stream keeps nothing for a
// delivery, so no budget would bound the channel's table.
const streamUnsettledMax = math.MaxUint16

// Left returns the number of deliveries that the client still allows.
func (c *Credit) Left() int64 { return max(c.granted, 0) }

// Set replaces the credit. The caller is the reader. The queue learns of it with the next Session.Flush.
func (c *Credit) Set(n int64) {
	c.granted = n
	if c.refused && c.granted > c.reserved {
		c.resume(c.consumer.Channel().session.AddEvent)
	}
}

// Take uses one unit for a delivery that comes from no queue, and reports whether there was one.
func (c *Credit) Take() bool {
	if c.granted <= 0 {
		return false
	}
	c.granted--
	return true
}

// InTransit reports whether a queue has reserved units, or would deliver if the outbox and the rates had room.
func (c *Credit) InTransit() (reserved, blocked bool) { return c.reserved > 0, c.blocked || c.listed }

// resume passes the event that resumes the consumer to submit, for each partition. A random partition comes first,
// because the first may use all the credit.
func (c *Credit) resume(submit func(*queue.Queue, queue.Event)) {
	c.refused = false
	q := c.consumer.queue
	parts := q.Partitions()
	if parts == nil {
		submit(q.Queue, queue.Resumed(nil, 0))
		return
	}
	first := rand.IntN(len(parts))
	for i := range parts {
		submit(parts[(first+i)%len(parts)].Queue, queue.Resumed(nil, 0))
	}
}

// admits reports whether a queue may reserve a unit of c. If not, the queue is resumed later.
func (all *credits) admits(c *Credit) bool {
	if c.granted <= c.reserved {
		c.refused = true
		return false
	}
	return all.windowExceeds(c, all.reserved)
}

// hasRoom reports whether the queue of c may go on. With reserved units the queue needs no further credit: on another
// node it may need room for messages that it has requested. If the result is false, the queue is resumed later.
func (all *credits) hasRoom(c *Credit) bool {
	if c.reserved > 0 {
		return all.windowExceeds(c, 0)
	}
	return all.admits(c)
}

// windowExceeds reports whether the window is larger than n. If not, c waits for the window.
func (all *credits) windowExceeds(c *Credit, n int64) bool {
	if all.handler.Window() > n {
		return true
	}
	c.refused = true
	if !c.listed {
		c.listed, all.waiting = true, append(all.waiting, c)
	}
	return false
}

// reserve adds n to the reserved units of c.
func (all *credits) reserve(c *Credit, n int64) {
	c.reserved += n
	all.reserved += n
}

// resumeWaiting resumes the consumers that wait for the window, if it is open. The consumer that was resumed first is
// refused first again, so the order is shuffled.
func (all *credits) resumeWaiting(submit func(*queue.Queue, queue.Event)) {
	if len(all.waiting) == 0 || all.handler.Window() <= 0 {
		return
	}
	rand.Shuffle(len(all.waiting), func(i, k int) { all.waiting[i], all.waiting[k] = all.waiting[k], all.waiting[i] })
	for _, c := range all.waiting {
		c.listed = false
		c.resume(submit)
	}
	all.waiting = nil
}

// WindowOpened resumes the consumers that wait for the channel's window, with the next Session.Flush. The caller is the
// reader, and has locked Out.
func (d *Deliveries) WindowOpened() {
	if d.credits != nil {
		d.credits.resumeWaiting(d.ch.session.AddEvent)
	}
}

// releaseCredit implements Release for a consumer with a Credit. The caller is a queue's runner.
func (d *queueSession) releaseCredit(c *Credit, units int) {
	var queues []*queue.Queue
	collect := func(q *queue.Queue, _ queue.Event) { queues = append(queues, q) }
	out := &d.ch.session.Out
	out.Lock()
	d.credits.reserve(c, -int64(units))
	if c.refused && c.granted > c.reserved {
		c.resume(collect)
	}
	d.credits.resumeWaiting(collect)
	out.Unlock()
	for _, q := range queues {
		q.Post(queue.Resumed(nil, 0))
	}
}

// ownNumber returns a Consumer.number that no other consumer with a Credit has. The number leads from a delivery to its
// consumer. The error is for the client.
func (d *Deliveries) ownNumber() (uint8, error) {
	out := &d.ch.session.Out
	out.Lock()
	defer out.Unlock()
	if d.credits == nil {
		d.credits = &credits{handler: d.ch.handler.(Windowed)}
	}
	free := slices.Index(d.credits.numbers[1:], false)
	if free < 0 {
		return 0, amqp.Errorf(amqp.NotAllowed, "a session can receive from queues on at most %d links", math.MaxUint8)
	}
	return uint8(1 + free), nil
}

// EndCredited ends the consumer with the Credit c, if it has started, and requeues its unsettled deliveries with the
// verdict. Out is not locked.
func (d *Deliveries) EndCredited(c *Credit, v Verdict) {
	s := d.ch.session
	s.Out.Lock()
	consumer := c.consumer
	c.granted = 0
	s.Out.Unlock()
	if consumer == nil {
		return
	}
	// First, so that the next single active consumer does not get later messages before these.
	d.requeueOf(consumer, v)
	d.Cancel(consumer.Tag())
	d.requeueOf(consumer, v)
	s.Out.Lock()
	c.consumer, c.refused, d.credits.numbers[consumer.number] = nil, false, false
	d.credits.waiting = slices.DeleteFunc(d.credits.waiting, func(other *Credit) bool { return other == c })
	s.Out.Unlock()
	s.Flush()
}

// requeueOf collects the events that requeue the unsettled deliveries of c.
func (d *Deliveries) requeueOf(c *Consumer, v Verdict) {
	out := &d.ch.session.Out
	out.Lock()
	defer out.Unlock()
	d.unacked.takeRange(1, d.lastTag, func(u *unackedDelivery) bool {
		if u.consumer == c.number {
			d.settle(u, v)
		}
		return u.consumer == c.number
	})
}

// Backlog returns a function that is queue.Queue.Backlog for the consumer of c, over all partitions. Any goroutine may
// call that function, without the lock. The consumer must have started.
func (c *Credit) Backlog() func() queue.Backlog {
	consumer := c.consumer
	return func() (sum queue.Backlog) {
		for part := range consumer.queue.Parts {
			b := part.Backlog(&consumer.inQueue)
			sum.Ready, sum.Fetching = sum.Ready+b.Ready, sum.Fetching || b.Fetching
		}
		return sum
	}
}

// NextTag returns the tag for a delivery that comes from no queue, and needs no settlement. Out is locked.
func (d *Deliveries) NextTag() uint64 {
	d.lastTag++
	return d.lastTag
}

// LastTag returns the tag of the newest delivery; 0 if there was none. Out is locked.
func (d *Deliveries) LastTag() uint64 { return d.lastTag }
