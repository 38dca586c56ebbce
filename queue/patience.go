package queue

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/clock"
)

// LeaderTimeout is how long, in milliseconds, publishes and calls wait for a queue that is paused or has no known
// serving node. Then they fail, so that clients get an answer and a node that is cut off from its cluster can be
// stopped.
const LeaderTimeout = 10_000

// HaltTimeout is how long, in milliseconds, requests wait for their answers once this node stops.
const HaltTimeout = 1_000

// park pauses the queue, and leaves its inbox unprocessed. q.mu is held.
func (q *Queue) park() {
	q.phase = paused
	q.wakeAt(clock.Millis() + LeaderTimeout)
}

// GiveUp ends the patience of a queue that is paused or has no serving node: requests that wait for it fail now. It
// does not wait. Publishes to a stream keep waiting.
func (q *Queue) GiveUp() {
	q.post(atOnce, func(now int64) {
		if a := q.proxy; a == nil {
			q.giveUp(now)
		} else if a.deadline() != 0 {
			a.tick(a.deadline(), &q.work.out)
		}
	}, nil)
}

// giveUp fails waiting and future requests if the queue is still paused. Only settlements and calls that withdraw
// something are carried out; no message is delivered or accepted. The caller is the runner, between two batches.
func (q *Queue) giveUp(now int64) {
	if q.proxy != nil || q.mayGoOn() {
		return
	}
	s, out := &q.state, &q.work.out
	s.wake() // gets that wait for the log try again, and fail
	s.incoming.letLook()
	for _, g := range slices.Clone(s.peers) {
		g.stepDown(now)
	}
	q.mu.Lock()
	waits := q.work.inbox
	q.work.inbox, q.hopeless = nil, true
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
			s.settle(now, ev.handle, ev.verdict, out)
		case ev.kind == kindCall && ev.call.question.withdraws():
			ev.call.run(now)
		case ev.kind == kindCall && ev.call.question != nil:
			const why = "%s cannot be used now: this node is cut off from its cluster"
			ev.call.fail(amqp.Errorf(amqp.NotFound, why, &q.cfg))
		default:
			rest = append(rest, *ev)
		}
	}
	q.mu.Lock()
	q.work.inbox = append(rest, q.work.inbox...)
	q.mu.Unlock()
}
