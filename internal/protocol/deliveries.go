package protocol

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue"
)

// Deliveries is the part of a Channel that has the client's consumers, and the deliveries that the client has not
// settled. Deliveries are numbered by tags, from 1.
type Deliveries struct {
	ch *Channel // immutable

	joined queueSet // queues that may have consumers or unacknowledged deliveries of the channel; owned by the reader

	// owned by the reader
	lastNumber uint8 // of the newest Consumer
	faultless  bool  // see EndWithoutFault

	// The reader changes these fields with Out locked, and may read them without the lock.
	prefetch int32           // for future consumers; 0: no limit
	reply    *Consumer       // of direct replies
	timeouts []time.Duration // distinct timeouts that consumers have requested

	// guarded by Out
	lastTag   uint64
	unacked   unacked
	shared    sharedPrefetch
	copies    *copies                     // nil unless the client is in this process and has consumed
	credits   *credits                    // nil unless a consumer has had a Credit
	consumers smallMap[string, *Consumer] // by tag

	// Consumers of partitioned queues that need acknowledgements. An entry stays while its deliveries are unsettled.
	partitioned map[holder]*Consumer
}

// A Verdict is the way in which a client settles a delivery.
type Verdict uint8

// The verdicts.
const (
	Ack           Verdict = iota
	Return                // requeue the message, as basic.nack does
	RejectRequeue         // requeue the message, as basic.reject does
	Reject                // dead-letter or drop the message
	Release               // requeue the message, without counting the delivery
)

// A Settlement is a Verdict with the annotations that the client adds to the messages.
type Settlement struct {
	Verdict     Verdict
	Annotations []byte // nil, or as for queue.Modify; must not change
}

// event returns the event that settles a delivery in its queue.
func (v Verdict) event(h queue.Handle) queue.Event {
	switch v {
	case Ack:
		return queue.Ack(h)
	case Return:
		return queue.Return(h)
	case Release:
		return queue.Release(h)
	}
	return queue.Reject(h, v == RejectRequeue)
}

// Settle settles the delivery with the given tag. With multiple it settles all deliveries up to tag, or all of them if
// tag is 0. The queues learn of it with the next Session.Flush; in a transaction, with the commit. If the tag is
// unknown, nothing changes, and the error is for the client.
func (d *Deliveries) Settle(tag uint64, multiple bool, v Verdict) error {
	ch := d.ch
	out := &ch.session.Out
	out.Lock()
	var known bool
	if ch.mode == transactional {
		known = ch.deferSettlement(tag, multiple, v)
	} else {
		known = d.unacked.take(tag, multiple, func(u *unackedDelivery) { d.settle(u, v) })
	}
	out.Unlock()
	if !known {
		return amqp.Errorf(amqp.PreconditionFailed, "unknown delivery tag %d", tag)
	}
	return nil
}

// SettleLocked is Settle for one delivery of a channel that is not transactional. It ignores an unknown tag. Out is
// locked.
func (d *Deliveries) SettleLocked(tag uint64, v Verdict) {
	d.unacked.take(tag, false, func(u *unackedDelivery) { d.settle(u, v) })
}

// settle collects the event for a delivery that has left d.unacked. Out is locked.
func (d *Deliveries) settle(u *unackedDelivery, v Verdict) {
	d.release(u)
	if v == Ack {
		d.ch.counts.ack++
	}
	d.ch.session.ownSender().Add(u.queue, v.event(u.handle))
}

// SettleRange settles the unsettled deliveries with the tags from first to last, and returns their number, which may be
// 0. The queues learn of it with the next Session.Flush. The channel must not be transactional.
func (d *Deliveries) SettleRange(first, last uint64, how Settlement) (settled uint64) {
	out := &d.ch.session.Out
	out.Lock()
	defer out.Unlock()
	d.unacked.takeRange(first, last, func(u *unackedDelivery) bool {
		d.settleAs(u, how)
		settled++
		return true
	})
	return settled
}

// settleAs is settle with annotations.
func (d *Deliveries) settleAs(u *unackedDelivery, how Settlement) {
	if how.Annotations == nil {
		d.settle(u, how.Verdict)
		return
	}
	d.release(u)
	d.ch.session.AddEvent(u.queue, queue.Modify(how.Verdict.event(u.handle), how.Annotations))
}

// Origin returns the queue of an unsettled delivery, and the delivery's handle there. q is nil if the tag is unknown.
// Out is locked.
func (d *Deliveries) Origin(tag uint64) (q *queue.Queue, h queue.Handle) {
	if i, ok := d.unacked.find(tag); ok {
		return d.unacked.at(i).queue, d.unacked.at(i).handle
	}
	return nil, h
}

// EndWithoutFault makes the end of the channel requeue its deliveries with the verdict Release.
func (d *Deliveries) EndWithoutFault() { d.faultless = true }

// RequeueAll requeues all unacknowledged deliveries, except those that the open transaction has settled.
func (d *Deliveries) RequeueAll() {
	ch := d.ch
	s := ch.session
	s.Flush()
	s.Out.Lock()
	d.unacked.take(0, true, func(u *unackedDelivery) {
		d.release(u)
		if ch.mode == transactional {
			s.AddEvent(u.queue, queue.Return(u.handle))
		}
	})
	grouped := map[*broker.Queue]bool{} // Recover must void their handles, or the groups take a Return for progress
	for _, c := range d.consumers.all {
		if c.inQueue.InGroup() {
			grouped[c.queue] = true
		}
	}
	s.Out.Unlock()
	for q := range d.joined.queues.all {
		if ch.mode != transactional || grouped[q] {
			q.Recover((*queueSession)(d))
		}
	}
}

// A Getter is a ChannelHandler whose protocol can fetch single messages.
type Getter interface {
	// AppendGot encodes the answer to Deliveries.Get, as the other Append methods do. ready is the number of messages
	// that remain in the queue.
	AppendGot(tag uint64, d queue.Delivery, ready int)
}

// Get fetches one message from the queue called name, if the user may read from it. The channel's handler must be a
// Getter. got is false if the queue is empty. The error is for the client.
func (d *Deliveries) Get(name string, noAck bool) (got bool, err error) {
	s := d.ch.session
	q, err := s.Access().ReadableQueue(name)
	if err != nil {
		return false, err
	}
	if !noAck {
		d.join(q)
	}
	s.Flush()
	s.AwaitOutputBudget()
	got, err = d.get(q, noAck)
	if err == nil && !got {
		s.Out.Lock()
		d.ch.counts.empty++
		s.Out.Unlock()
	}
	// The answer can be much larger than the request, and one read can contain many thousands of requests.
	s.Out.WaitRoom()
	return got, err
}

// join records that the channel has to leave q when it ends.
func (d *Deliveries) join(q *broker.Queue) {
	s := d.ch.session
	d.joined.add(s.vhost, q)
}

// end forgets the deliveries and the consumers, and returns the consumers. Out is locked.
func (d *Deliveries) end() smallMap[string, *Consumer] {
	consumers := d.consumers
	for _, c := range consumers.all {
		d.unregister(c)
	}
	d.consumers, d.unacked, d.shared.waiters = smallMap[string, *Consumer]{}, unacked{}, transport.WaitList{}
	d.partitioned = nil
	if d.copies != nil {
		d.releaseCopies()
	}
	return consumers
}

// leaveQueues makes the queues remove the channel's consumers and requeue its deliveries. It deletes the auto-delete
// queues that lose their last consumer.
func (d *Deliveries) leaveQueues() {
	s := d.ch.session
	leave := (*broker.Queue).Leave
	switch {
	case d.faultless || s.InProcess(): // the node's own links cannot crash on a message
		leave = (*broker.Queue).Release
	case s.IsShuttingDown():
		leave = (*broker.Queue).Interrupt
	}
	for q := range d.joined.queues.all {
		if last := leave(q, (*queueSession)(d)); last {
			s.vhost.Unused(q)
		}
	}
	d.joined = queueSet{}
}

// A queueSession has the methods of Deliveries that the queues' runners call.
type queueSession Deliveries

var (
	_ queue.ClosingSession = (*queueSession)(nil)
	_ queue.PacedSession   = (*queueSession)(nil)
	_ queue.Buffered       = (*queueSession)(nil)

	_ queue.TransactionalSession = (*queueSession)(nil)
)

// Outbox implements queue.Buffered.
func (d *queueSession) Outbox() queue.Outbox { return &d.ch.session.Out }

// Transactional implements queue.TransactionalSession.
func (d *queueSession) Transactional() bool { return d.ch.session.transactional.Load() }

// Deliver implements queue.Session: it numbers a batch, and has the protocol encode it.
func (d *queueSession) Deliver(qc *queue.Consumer, batch []queue.Delivery) {
	ch := d.ch
	s := ch.session
	if qc.Queue() != nil && s.vhost.Watched() { // a direct reply comes from no queue
		ch.trace(qc, batch)
	}
	c := qc.Data.(*Consumer)
	out := &s.Out
	out.Lock()
	defer out.Unlock()
	if ch.ended || out.Dead() {
		return // the queue requeues the batch when the channel leaves it
	}
	if c.queue == nil && d.reply != c {
		return // the client has cancelled the consumer, and accepts no more direct replies for it
	}
	if qc.NoAck {
		ch.counts.deliverNoAck += int64(len(batch))
	} else {
		ch.counts.deliver += int64(len(batch))
	}
	c.pacer.countBatch(qc.Queue(), batch)
	if c.credit != nil {
		d.credits.reserve(c.credit, -int64(len(batch)))
		c.credit.granted -= int64(len(batch))
	}
	first, now := d.lastTag+1, s.Seconds()
	d.lastTag += uint64(len(batch))
	for i := range batch {
		one, tag := &batch[i], first+uint64(i)
		if !qc.NoAck {
			d.unacked.add(unackedDelivery{
				queue: one.Queue, handle: one.Handle, tag: tag, at: now,
				exempt: c.stream || c.credit != nil, consumer: c.number, timeout: c.timeout,
			})
			if d.copies != nil {
				(*Deliveries)(d).chargeCopy(tag, one.Message)
			}
		}
		if one.Redelivered {
			ch.counts.redeliver++
		}
	}
	out.Prepare()
	ch.handler.AppendDeliveries(c, first, batch)
	out.Wake()
}

// trace shows a batch to the firehose, and to the traces that follow its messages.
func (ch *Channel) trace(qc *queue.Consumer, batch []queue.Delivery) {
	v := ch.session.vhost
	all := v.Tracing()
	for i := range batch {
		if all || batch[i].Message.Annotated() {
			v.Seen(ch, &batch[i], qc.Tag, qc.NoAck)
		}
	}
}

// Got implements queue.Session.
func (d *queueSession) Got(one queue.Delivery, noAck bool, ready int) {
	ch := d.ch
	s := ch.session
	if s.vhost.Watched() {
		s.vhost.Seen(ch, &one, "", noAck)
	}
	out := &s.Out
	out.Lock()
	defer out.Unlock()
	if ch.ended || out.Dead() {
		return
	}
	d.lastTag++
	if noAck {
		ch.counts.getNoAck++
	} else {
		ch.counts.get++
		d.unacked.add(unackedDelivery{
			queue: one.Queue, handle: one.Handle, tag: d.lastTag, at: s.Seconds(), exempt: true,
		})
	}
	if one.Redelivered {
		ch.counts.redeliver++
	}
	out.Prepare()
	ch.handler.(Getter).AppendGot(d.lastTag, one, ready)
	out.Wake()
}

// Room implements queue.Session.
func (d *queueSession) Room(qc *queue.Consumer) int {
	s, q := d.ch.session, qc.Queue()
	s.Out.Lock()
	defer s.Out.Unlock()
	c := qc.Data.(*Consumer)
	if p := c.partitioned; p != nil && (!p.started || p.cancelled) {
		return 0 // see joinPartitions
	}
	if c.credit != nil && !d.credits.hasRoom(c.credit) {
		return 0
	}
	room := s.Allowance(&c.pacer, c.queue, q)
	if room > 0 {
		room = min(room, d.room(qc))
	}
	if c.credit != nil {
		c.credit.blocked = room == 0
	}
	return room
}

// Allowance implements queue.PacedSession.
func (d *queueSession) Allowance(qc *queue.Consumer) int {
	s, c := d.ch.session, qc.Data.(*Consumer)
	s.Out.Lock()
	defer s.Out.Unlock()
	return s.Allowance(&c.pacer, c.queue, qc.Queue())
}

// room is Room without the quotas. Out is locked.
func (d *queueSession) room(qc *queue.Consumer) int {
	s, q := d.ch.session, qc.Queue()
	limited := qc.NoAck && d.shared.limit > 0
	if limited && !d.shared.admits(q) {
		return 0
	}
	if d.copies != nil && !qc.NoAck {
		room := (*Deliveries)(d).roomForCopies(q)
		if room == 0 {
			return 0
		}
		return min(room, s.Room(q))
	}
	room := s.Room(q)
	if limited {
		return min(room, 1) // the prefetch must be checked again for the next message
	}
	return room
}
