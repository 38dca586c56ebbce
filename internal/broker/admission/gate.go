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
	errRate error = amqp.LimitErrorf(amqp.ResourceError, "message not accepted: it exceeds a rate of publishes")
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
	// Overdraft lets effects pass ahead of a rate, while the tenant's next effects would wait no longer than that.
	Overdraft time.Duration

	alarms    *alarm.Monitor
	account   *quota.Account
	allowance Allowance

	quotas   *quota.Quotas // of account, as of the last effect
	meter    *quota.Meter  // nil unless a rate applies
	reserved bool          // meter has tokens for an effect that waits
	retryAt  time.Time     // the end of the last Wait.Pause
	stored   int64         // bytes admitted since the last Flush
}

// Open prepares g for a user in a vhost, and takes over account. The caller must Close g.
func (g *Gate) Open(alarms *alarm.Monitor, account *quota.Account, allowance Allowance) {
	g.alarms, g.account, g.allowance = alarms, account, allowance
}

// IsOpen reports whether neither an alarm nor a quota applies, so that Admit would admit anything. It can be inlined.
func (g *Gate) IsOpen() bool { return g.account.Quotas() == nil && !g.alarms.Blocked() }

// Admit counts an effect and returns nil, or returns a *Wait or an error for the client.
func (g *Gate) Admit(e Effect, c Cost) error {
	if q := g.account.Quotas(); q != g.quotas {
		g.release()
		g.quotas, g.meter, g.retryAt = q, q.PublishMeter(), time.Time{}
	}
	r := e.Rule()
	err := g.check(r, c)
	if err != nil && r.Allowance {
		if !g.allowance.take(c) {
			return g.pause(time.Second, err)
		}
		g.release()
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
	if r.Rates && g.meter != nil && !g.meter.TrySpend(int64(c.Messages), int64(c.Bytes)) {
		if wait := g.reserve(int64(c.Messages), int64(c.Bytes)); wait > 0 && r.Allowance {
			return errRate
		} else if wait > 0 {
			return g.pause(wait, errRate)
		}
	}
	switch s, bytes := g.quotas.Storage(), int64(c.Bytes)*int64(c.Copies); {
	case !r.MaxBytes || c.Copies == 0:
	case r.Whole && !s.Fits(bytes):
		return amqp.LimitErrorf(amqp.PreconditionFailed,
			"the messages would add %d bytes, and take the vhost over its limit max-bytes", bytes)
	case s.Full() && c.Ordered:
		return g.pause(time.Second, ErrVHostFull)
	case s.Full():
		return ErrVHostFull
	}
	return nil
}

// reserve takes tokens and returns 0, or reserves them and returns the expected wait. During a pause later effects do
// not get the tokens that are reserved for the first.
func (g *Gate) reserve(messages, bytes int64) (wait time.Duration) {
	if g.reserved && g.Overdraft == 0 {
		if wait := time.Until(g.retryAt); wait > 0 {
			return wait
		}
	}
	wait = g.meter.Admit(messages, bytes)
	if wait > 0 && wait <= g.Overdraft {
		g.meter.Spend(messages, bytes)
		wait = 0
	}
	g.reserved = wait > 0
	return wait
}

// pause returns the Wait for an expected time. It begins a pause unless the last one still lasts.
func (g *Gate) pause(expected time.Duration, refusal error) *Wait {
	now := time.Now()
	if !now.Before(g.retryAt) {
		d := quota.Pause(expected)
		g.retryAt = now.Add(d)
		g.account.AddThrottled(d)
	}
	return &Wait{Pause: g.retryAt.Sub(now), Refusal: refusal}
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

// Flush says that the admitted effects are submitted to their queues. It returns the unused tokens, because the client
// may send nothing for a long time.
func (g *Gate) Flush() {
	if g.stored != 0 {
		g.account.Quotas().Storage().Add(g.stored)
		g.stored = 0
	}
	if !g.reserved {
		g.release()
	}
}

func (g *Gate) release() {
	if g.meter != nil {
		g.meter.Release()
	}
	g.reserved = false
}

// Close ends the use of g.
func (g *Gate) Close() {
	g.reserved = false
	g.Flush()
	g.account.Close()
}
