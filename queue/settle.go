package queue

import "github.com/warrenmq/warren/internal/observability/trace"

// A Verdict is how a delivery is settled.
type Verdict uint8

const (
	acked Verdict = iota
	rejected
	failed   // requeue: a consumer failed to process it
	returned // requeue, without an indication of failure
	released // requeue, and the delivery does not count: see Queue.Release
	// interrupted is released for a delivery that a shutdown has ended, so that the client may have processed it.
	interrupted
	moved   // reserved, and now in another queue, see Reservation
	unmoved // reserved and put back; no client has had the message
	void    // no effect: the delivery is from before this node led the queue
)

// IsAck reports whether v is an acknowledgement.
func (v Verdict) IsAck() bool { return v == acked }

// IsRequeue reports whether the client wants the message to be delivered again.
func (v Verdict) IsRequeue() bool { return v == failed || v == returned || v.isUncounted() }

// isUncounted reports whether v requeues without counting the delivery.
func (v Verdict) isUncounted() bool { return v == released || v == interrupted }

// settle applies a settlement while this node leads.
func (q *Queue) settle(now int64, ev *Event, out *Effects) {
	if ev.call != nil {
		q.annotate(ev.handle, ev.call.annotations)
	}
	q.state.settle(now, ev.handle, ev.verdict, out)
}

// settle ends a delivery. Nothing happens if h was settled before.
func (s *state) settle(now int64, h Handle, v Verdict, out *Effects) {
	d, ok := s.unacked.take(h)
	if !ok {
		return
	}
	if d.bare() {
		v = void // it is from before the node led the queue
	}
	if v.IsRequeue() {
		s.conversion.noteRequeued(d.seq)
	}
	switch v {
	case acked:
		s.count().Acked++
		d.trace(trace.Acked, out)
		s.acked(&d.item, int(d.size))
		d.release()
	case rejected:
		s.dropInTurn(d.item, d.key, Rejected, out)
	case failed, returned:
		if s.overDeliveryLimit(d.deliveries.total() + 1) {
			s.dropInTurn(d.item, d.key, DeliveryLimits, out)
			break
		}
		d.trace(trace.Requeued, out)
		s.requeue(now, d.item, d.key, v)
	case released, interrupted:
		s.release(now, d.item, d.key, v)
	case moved:
		d.release()
		s.done(&d.item)
	case unmoved:
		s.restore(now, d.item, d.key)
	}
	if d.key != 0 {
		s.order.releaseKey(d.key, v.IsRequeue())
	}
	if c := d.consumer; c != nil {
		c.unacked--
		s.unblock(c)
	}
	s.forget(d.member)
}

// trace reports a step of the delivery's message. A traced message is never evicted.
func (d *delivery) trace(what trace.What, out *Effects) {
	if d.msg != nil {
		out.Trace(d.msg, what)
	}
}

// overDeliveryLimit reports whether a message that was requeued n times exceeds the delivery limit.
func (s *state) overDeliveryLimit(n uint32) bool {
	return s.set.DeliveryLimit >= 0 && int64(n) > s.set.DeliveryLimit
}

// recoveredOverLimit reports whether a recovered message has exceeded the delivery limit. That happens if a node failed
// during the last attempt, and so could not drop the message.
func (s *state) recoveredOverLimit(it *item) bool {
	return s.overDeliveryLimit(it.deliveries.total()) && it.logged && it.seq <= s.logState.maybeDelivered
}

// countAttempt counts a delivery as failed in the log as soon as it starts, if the queue has a delivery limit. A
// message that crashes the node is never requeued, and would otherwise be tried forever.
func (s *state) countAttempt(it *item) {
	if s.set.DeliveryLimit >= 0 {
		s.setDeliveries(it, s.countAfter(it, failed))
	}
}

// uncountAttempt undoes countAttempt.
func (s *state) uncountAttempt(it *item) {
	if s.set.DeliveryLimit >= 0 {
		s.setDeliveries(it, it.deliveries)
	}
}

// uncountAttempts undoes countAttempt for all unacknowledged deliveries. The deliveries end because the node stops or
// another node takes over the queue, which is not the fault of the messages.
func (s *state) uncountAttempts(int64) {
	if s.set.DeliveryLimit < 0 {
		return
	}
	for _, d := range s.unacked.all() {
		if !d.bare() && d.member.session != (dropHolder{}) {
			s.uncountAttempt(&d.item)
		}
	}
	if s.logState != nil {
		s.logState.submit()
	}
}

// setDeliveries records in the log how often a message was requeued.
func (s *state) setDeliveries(it *item, n deliveryCount) {
	if it.logged {
		s.logState.log.SetDeliveries(it.seq, uint32(n))
		s.logState.appended = true
	}
}

// requeue requeues an item at its old position, at once or after a delay: that which the receiver has asked for, or
// else the queue's. key is as for restore.
func (s *state) requeue(now int64, it item, key keyID, why Verdict) {
	it.deliveries = s.countAfter(&it, why)
	it.markRedelivered(why)
	s.setDeliveries(&it, it.deliveries)
	wait := s.annotations.wait(it.seq, now)
	if wait == 0 {
		wait = s.set.Retry.wait(it.deliveries.total(), why)
	}
	if wait > 0 {
		s.delayRetry(now, it, key, wait)
		return
	}
	s.restore(now, it, key)
}

// release requeues an item at its old position, with the count of deliveries that it had.
func (s *state) release(now int64, it item, key keyID, why Verdict) {
	it.markRedelivered(why)
	s.uncountAttempt(&it)
	if it.logged && s.ready.levels[it.level].cold.holds(it.seq) {
		// The message leaves memory, and no count marks it as redelivered.
		s.logState.maybeDelivered = max(s.logState.maybeDelivered, it.seq)
	}
	s.restore(now, it, key)
}

// restore makes an item ready at its old position, which may be in the cold part. key is the key that the delivery
// has held, and is needed only if the item is evicted.
func (s *state) restore(now int64, it item, key keyID) {
	if o := s.order; o != nil && it.seq < o.cursors[it.level] {
		o.addToBacklog(&it, o.idOfReturned(&it, key))
	}
	s.rescan(&it)
	if c := s.ready.levels[it.level].cold; it.logged && c.holds(it.seq) {
		delete(c.detached, it.seq)
		c.count(&it, 1)
		if v := s.logState.levels; v != nil && v.Put(it.seq, it.level) {
			c.unread() // a rewind has put the cold part around it, so a read would miss it
		}
		s.updateTotals(it.level)
		if it.evicted() {
			c.unread() // a read in progress may miss the new delivery count
		} else if s.overtaking() || c.reading != nil { // that read may miss the new delivery count
			if c.reading == nil && c.readAhead.bytes > hotMax {
				c.readAhead.clear()
			}
			c.readAhead.put(it)
		} else {
			it.msg.Release(1)
		}
	} else {
		s.ready.restore(it)
	}
	s.willExpire(now, &it)
	s.dirty = true
}
