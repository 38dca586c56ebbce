package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
)

// paceEvents is the number of events after which a batch may pause, see fair.Scheduler.
const paceEvents = 256

// step applies a batch of events and hands over its effects; f holds the outboxes that they fill. The caller is the
// runner. The leader changes only between two batches.
func (q *Queue) step(events []Event, f *Flusher) {
	now, s, px, out := clock.Millis(), &q.state, q.proxy, &q.work.out
	out.flusher = f
	local := q.localConsumers()
	classic, isClassic := q.engine.(classicEngine)
	if isClassic && px == nil {
		classic.beginBatch(now)
	}
	prefetcher, _ := q.engine.(Prefetcher)
	prefetched := 0 // events
	for i := range events {
		if i%paceEvents == paceEvents-1 {
			f.pace()
		}
		switch ev := &events[i]; {
		case s.closed():
			refuse(events[i:i+1], s.final)
		case local != nil && ev.kind == kindSettle:
			local.Settle(now, ev.handle, ev.verdict, 1+ev.seq)
		case local != nil && ev.kind == kindResume:
			local.Resume()
			out.answer(ev)
		case ev.kind == kindPublish && out.overtakes(ev.msg, ev.from):
			out.refuse(ev)
		case px != nil:
			px.apply(now, ev, out)
		case s.halted && ev.kind <= kindTick:
			out.refuse(ev)
		case ev.kind == kindPublish:
			if i >= prefetched && (s.dedup != nil || prefetcher != nil) {
				prefetched = i + q.work.prefetch(events[i:], s.dedup, prefetcher)
			}
			q.engine.Publish(now, (*Publication)(ev), out)
		case ev.kind == kindSettle || ev.kind == kindUnreserve:
			q.settle(now, ev, out)
		default:
			q.apply(now, ev, isClassic, out)
		}
	}
	if s.unreported > 0 {
		q.lost(s.unreported)
		s.unreported = 0
	}
	if px == nil || local != nil {
		q.engine.EndBatch(now, out)
	}
	if px != nil && !s.closed() {
		px.finish(now, out)
	}
	out.flush(q)
	s.peers.flush()
	out.flusher = nil
}

// prefetch announces the next messages with x-deduplication-header: to the engine p, or to d if p is nil. The result is
// the number of events examined.
func (w *work) prefetch(events []Event, d *deduplicator, p Prefetcher) int {
	events = events[:min(len(events), len(w.upcoming))]
	messages := w.upcoming[:0]
	for i := range events {
		if m := events[i].msg; m != nil && m.Features&amqp.Deduplicated != 0 {
			messages = append(messages, m)
		}
	}
	switch {
	case len(messages) == 0:
	case p != nil:
		p.Prefetch(messages)
	default:
		d.Prefetch(messages)
	}
	clear(messages)
	return len(events)
}

// apply applies an event that is neither a publish nor a settlement, while this node leads.
func (q *Queue) apply(now int64, ev *Event, isClassic bool, out *Effects) {
	switch s := &q.state; ev.kind {
	case kindResume:
		s.resume()
		out.answer(ev)
	case kindTick: // other engines look at the time in EndBatch
		if isClassic {
			s.tick(now, out)
		}
	case kindCall:
		if s.postpones(ev.call) {
			return
		}
		if isClassic {
			s.settled(now, q, out)
		}
		ev.call.run(now)
	default:
		q.applyOutcome(now, ev, out)
	}
}

// applyOutcome applies a report from the log, or from the destinations of a message that the queue has passed on.
func (q *Queue) applyOutcome(now int64, ev *Event, out *Effects) {
	if ev.term != q.state.term {
		return
	}
	if ev.kind == kindFailed { // a tail may have the failed records, and a stream uses their offsets again
		q.state.snapshots.fail(errWriteFailed)
	}
	if ev.kind == kindDurable || ev.kind == kindFailed {
		q.engine.Committed(now, ev.seq, ev.kind == kindDurable, out)
		return
	}
	if ev.call != nil {
		ev.call.f(now)
	} else {
		q.engine.(Forwarder).Forwarded(ev.seq)
	}
}

// applyOutcomes applies the outcomes in the inbox, where they would stay while the queue is paused. first is
// kindDurable to include the reports from the log, and kindArrived to leave them. The caller is the runner, between two
// batches.
func (q *Queue) applyOutcomes(now int64, first kind) {
	if q.proxy != nil || q.state.closed() {
		return
	}
	events := q.takeEvents(first, kindArrived)
	for i := range events {
		q.applyOutcome(now, &events[i], &q.work.out)
	}
}

// deadline returns the time of the next tick, in Unix milliseconds; 0: none is needed.
func (q *Queue) deadline() int64 {
	switch {
	case q.proxy == nil:
		return q.engine.Deadline()
	case q.localConsumers() != nil:
		return clock.Sooner(q.engine.Deadline(), q.proxy.deadline())
	}
	return q.proxy.deadline()
}
