package admission

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/limits/quota"
)

// The refusals of a Gate.
var (
	ErrVHostFull error = amqp.LimitErrorf(amqp.PreconditionFailed,
		"message not accepted: the vhost has reached its limit max-bytes")
	ErrRate error = amqp.LimitErrorf(amqp.ResourceError, "message not accepted: it exceeds a rate of publishes")
)

// A Wait is the error for an effect that may be admitted later.
type Wait struct {
	Alarm   string        // the reason of the alarm, in RabbitMQ's words; "" if there is another cause
	Pause   time.Duration // after which to ask again; 0: when the alarm ends
	Refusal error         // for a client that cannot wait
}

func (w *Wait) Error() string { return w.Refusal.Error() }
func (w *Wait) Unwrap() error { return w.Refusal }

// A Gate admits the effects of one client. One goroutine at a time may use a Gate.
type Gate struct {
	Tokens
	allowance Allowance
	stored    int64 // bytes admitted since the last Flush
}

// Open prepares g for a user in a vhost, and takes over account. The caller must Close g.
func (g *Gate) Open(alarms *alarm.Monitor, account *quota.Account, allowance Allowance) {
	g.alarms, g.account, g.allowance = alarms, account, allowance
}

// IsOpen reports whether neither an alarm nor a quota applies, so that Admit would admit anything. It can be inlined.
func (g *Gate) IsOpen() bool { return g.account.Quotas() == nil && !g.alarms.Blocked() }

// Admit counts an effect and returns nil, or returns a *Wait or an error for the client.
func (g *Gate) Admit(e Effect, c Cost) error {
	g.followQuotas()
	r, waiting := e.Rule(), g.reserved
	err := g.check(r, c)
	if err != nil && r.Allowance {
		if !g.allowance.take(c) {
			return g.pause(time.Second, err)
		}
		if !waiting { // else the tokens keep the place of a held publish
			g.Release()
		}
		err = nil
	}
	if err == nil && r.MaxBytes {
		g.stored += int64(c.Bytes) * int64(c.Copies)
	}
	return err
}

func (g *Gate) check(r *Rule, c Cost) error {
	if r.Alarm && g.alarms.Blocked() {
		if reason := g.alarms.Reason(); reason != "" {
			return &Wait{Alarm: reason,
				Refusal: amqp.LimitErrorf(amqp.ResourceError, "publishers are blocked: the broker is %s", reason)}
		}
	}
	s, bytes := g.quotas.Storage(), int64(c.Bytes)*int64(c.Copies)
	full := r.MaxBytes && c.Copies > 0 && s.Full()
	if full && c.Ordered { // before it takes tokens with each attempt
		return &Wait{Pause: quota.Pause(time.Second), Refusal: ErrVHostFull}
	}
	if r.Rates && !c.Paid && g.meter != nil && !g.meter.TrySpend(int64(c.Messages), int64(c.Bytes)) {
		if wait := g.reserve(int64(c.Messages), int64(c.Bytes)); wait > 0 && r.Allowance {
			return ErrRate
		} else if wait > 0 {
			return g.pause(wait, ErrRate)
		}
	}
	switch {
	case r.Whole && c.Copies > 0 && !s.Fits(bytes):
		return amqp.LimitErrorf(amqp.PreconditionFailed,
			"the messages would add %d bytes, and take the vhost over its limit max-bytes", bytes)
	case full:
		return ErrVHostFull
	}
	return nil
}

// Reserve counts admitted bytes for max-bytes while they are in an open transaction, so that its commit is never
// refused. The error is ErrVHostFull.
func (g *Gate) Reserve(r *quota.Reservation, bytes int64) error {
	if !r.Grow(g.account.Quotas().Storage(), bytes) {
		return ErrVHostFull
	}
	return nil
}

// Commit ends r, whose messages are about to be submitted.
func (g *Gate) Commit(r *quota.Reservation) { g.stored += r.Release() }

// Flush says that the admitted effects are submitted to their queues.
func (g *Gate) Flush() {
	if g.stored != 0 {
		g.account.Quotas().Storage().Add(g.stored)
		g.stored = 0
	}
}

// Close ends the use of g.
func (g *Gate) Close() {
	g.Flush()
	g.Release()
	g.account.Close()
}
