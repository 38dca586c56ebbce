package queue

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
)

// LeaderTimeout is how long, in milliseconds, publishes and calls wait for a queue that is paused or has no known
// leader. Then they fail, so that clients get an answer and a node that is cut off from its cluster can be
// stopped.
const LeaderTimeout = 10_000

// HaltTimeout is how long, in milliseconds, requests wait for their answers once this node stops.
const HaltTimeout = 1_000

// pause pauses the queue, and leaves its inbox unprocessed. q.mu is held.
func (q *Queue) pause() {
	q.phase = paused
	q.wakeAt(clock.Millis() + LeaderTimeout)
}

// FailPending ends the timeout of a queue that is paused or has no leader. The requests that wait for the queue fail
// now. Publishes to a stream keep waiting. FailPending does not wait.
func (q *Queue) FailPending() {
	q.post(atOnce, func(now int64) {
		if a := q.proxy; a == nil {
			q.failPending(now)
		} else if a.deadline() != 0 {
			a.tick(a.deadline(), &q.work.out)
		}
	}, nil)
}

// failPending fails waiting and future requests if the queue is still paused. Only settlements and calls that withdraw
// something are carried out; no message is delivered or accepted. The caller is the runner, between two batches.
func (q *Queue) failPending(now int64) {
	if q.proxy != nil || q.mayContinue() {
		return
	}
	s, out := &q.state, &q.work.out
	s.wake() // gets that wait for the log try again, and fail
	s.uncommitted.wakeAll()
	s.conversion.takeHeld(func(ev *Event) { refuse([]Event{*ev}, stopped) })
	for _, g := range slices.Clone(s.peers) {
		g.stepDown(now)
	}
	q.mu.Lock()
	waits := q.work.inbox
	q.work.inbox, q.unavailable = nil, true
	q.work.emptied()
	q.mu.Unlock()
	var rest []Event
	for i := range waits {
		switch ev := &waits[i]; {
		case ev.kind == kindPublish:
			if ev.from != nil {
				ev.from.Confirmed([]uint64{ev.seq}, false)
			}
			ev.msg.Release(1)
		case ev.kind == kindResume:
			s.resume()
			out.answer(ev)
		case ev.kind == kindSettle:
			q.settle(now, ev, out)
		case ev.kind == kindCall && ev.call.request.withdraws():
			ev.call.run(now)
		case ev.kind == kindCall && ev.call.request != nil:
			const why = "%s cannot be used now: this node is cut off from its cluster"
			ev.call.fail(amqp.TransientErrorf(amqp.NotFound, why, q.Config()))
		default:
			rest = append(rest, *ev)
		}
	}
	q.mu.Lock()
	q.work.inbox = append(rest, q.work.inbox...)
	q.mu.Unlock()
}
