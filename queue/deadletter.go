package queue

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/deadletter"
)

// A Dropped is a message that a queue has dropped and passes to its dead-letter exchange.
type Dropped struct {
	Message  *amqp.Message // borrowed
	Reason   Reason
	Settings *Settings     // of the queue at the time; DeadLetter is false if it has lost its DLX since
	From     *store.Origin // the message's record on disk; nil if it has none
	Attempt  *Attempt      // nil if the queue does not keep the message

	// Arrived reports the outcome, and may be called by any goroutine. ok is true when the dead letter is safe in all
	// its destination queues, or when the owner has dropped the letter. ok is false if the letter is to be sent again
	// later. Arrived is nil if the outcome is not needed.
	Arrived func(ok bool)

	Pause time.Duration // the owner may set it, to slow the queue down

	queue  *Queue // nil unless the runner is passing d to Owner.DeadLetter
	letter *deadLetter
}

// Keep makes the queue keep the message until the dead letter has arrived, and reports whether the queue does. Attempt
// and Arrived are set then.
func (d *Dropped) Keep() bool {
	if d.Attempt == nil && d.queue != nil {
		d.letter.keep(d.queue, d, new(Attempt))
	}
	return d.Attempt != nil
}

// Letter creates the dead letter of the message, which died in the queue called name.
func (d *Dropped) Letter(name string, now time.Time) (*deadletter.Letter, error) {
	to := deadletter.Target{Exchange: d.Settings.DLX, Key: d.Settings.DLKey, HasKey: d.Settings.HasDLKey}
	return deadletter.New(d.Message, name, to, string(d.Reason), now)
}

// countDelivery returns a copy of m with the header x-delivery-count set to n. The caller must release the copy. The
// result is nil if n is 0 or m's header is damaged. countDelivery is not called for messages of ordinary queues.
func countDelivery(m *amqp.Message, n uint32) *amqp.Message {
	if n == 0 {
		return nil
	}
	p, err := amqp.ParseProperties(m.Header)
	if err != nil {
		return nil
	}
	p.Headers = p.Headers.With("x-delivery-count", int64(n))
	p.Flags |= amqp.FlagHeaders
	counted, err := m.Derive(m.Address, amqp.AppendHeader(nil, &p, uint64(m.Size)))
	if err != nil {
		return nil
	}
	counted.SetAnnotations(m.Annotations())
	return counted
}
