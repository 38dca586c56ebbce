package table

import (
	"context"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// This file is for the clients of an engine with a Table. Any goroutine but a runner may call the functions.

// Compose returns the message for a write or a record, with one reference.
func Compose(body []byte) *amqp.Message {
	return amqp.Compose("", "", &amqp.Properties{Flags: amqp.FlagDeliveryMode, DeliveryMode: 2}, body)
}

// Write publishes body to the engine, whichever node leads it, and waits for the answer. The result is 0 for a confirm,
// and else the engine's refusal. It is failed if the write has failed, or if late fires first; the write may then still
// take effect. A write has no admission, so the engine must have a budget.
func Write(h queue.Host, body []byte, late <-chan time.Time, failed queue.Refusal) queue.Refusal {
	m, answer := Compose(body), &result{make(chan queue.Refusal, 1), failed}
	f := queue.NewFlusher()
	f.Pacer = h.Account().Pacer("") // the caller may run the engine for all other clients
	f.Submit(h.Queue(), []queue.Event{queue.PublishNeeded(m, answer, 0)})
	f.Close()
	m.Release(1)
	select {
	case why := <-answer.done:
		return why
	case <-late:
		return failed
	}
}

// A result gets the answer to a write.
type result struct {
	done   chan queue.Refusal
	failed queue.Refusal
}

// Confirmed implements queue.Publisher.
func (r *result) Confirmed(_ []uint64, ok bool) {
	if ok {
		r.done <- 0
	} else {
		r.done <- r.failed
	}
}

// Refused implements queue.RefusalHandler.
func (r *result) Refused(_ uint64, why queue.Refusal) { r.done <- why }

// IfLeading makes the runner call f if this node leads, and returns the result. f may still be called after ctx has
// ended.
func IfLeading[T any](ctx context.Context, h queue.Host, f func() T) (result T, ok bool) {
	done := make(chan T, 1)
	h.Post(func(int64) {
		if h.HasStorage() && !h.Halted() {
			done <- f()
		}
		close(done)
	}, func() { close(done) })
	select {
	case result, ok = <-done:
	case <-ctx.Done():
	}
	return result, ok
}
