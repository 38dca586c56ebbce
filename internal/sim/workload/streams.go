package workload

import "github.com/warrenmq/warren/internal/sim/history"

// streams: a stream has each message of a named producer once, in order, and at one offset for all readers.
func streams(e *Env) {
	e.declare("log", Object{"x-queue-type": "stream"})
	e.produce("log", streamProtocol("log"), confirmedToo)
	e.expectStream("log", e.exactlyOnce("log", history.Strict))
}

// exactlyOnce returns the promise of an idempotent producer. Damage can cost a stream the ids of its last commit.
func (e *Env) exactlyOnce(source string, order history.Order) history.Promise {
	if e.Damage {
		return history.Promise{Source: source}
	}
	return history.Promise{Source: source, Order: order, Deduplicated: true, Repeats: history.Never}
}
