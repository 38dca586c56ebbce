package admission

import (
	"time"

	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/limits/quota"
)

// Tokens are what a Gate has taken from the rates, ahead of its effects or for an effect that waits.
type Tokens struct {
	// Overdraft lets effects pass ahead of a rate, while the tenant's next effects would wait no longer than that.
	Overdraft time.Duration

	alarms   *alarm.Monitor
	account  *quota.Account
	quotas   *quota.Quotas // of account, as of the last effect
	meter    *quota.Meter  // nil unless a rate applies
	reserved bool          // meter has tokens for an effect that waits
	retryAt  time.Time     // the end of the last Wait.Pause
}

// followQuotas applies the present quotas to later effects.
func (t *Tokens) followQuotas() {
	if q := t.account.Quotas(); q != t.quotas {
		t.Release()
		t.quotas, t.meter, t.retryAt = q, q.PublishMeter(), time.Time{}
	}
}

// reserve takes tokens and returns 0, or reserves them and returns the expected wait. During a pause later effects do
// not get the tokens that are reserved for the first.
func (t *Tokens) reserve(messages, bytes int64) (wait time.Duration) {
	if t.reserved && t.Overdraft == 0 {
		if wait := time.Until(t.retryAt); wait > 0 {
			return wait
		}
	}
	wait = t.meter.Admit(messages, bytes)
	if wait > 0 && wait <= t.Overdraft {
		t.meter.Spend(messages, bytes)
		wait = 0
	}
	t.reserved = wait > 0
	return wait
}

// pause returns the Wait for an expected time. It begins a pause unless the last one still lasts.
func (t *Tokens) pause(expected time.Duration, refusal error) *Wait {
	now := time.Now()
	if !now.Before(t.retryAt) {
		d := quota.Pause(expected)
		t.retryAt = now.Add(d)
		t.account.AddThrottled(d)
	}
	return &Wait{Pause: t.retryAt.Sub(now), Refusal: refusal}
}

// NextPause returns a further pause if the reserved tokens are still missing, and else 0. It spares a client the work
// of asking for a large effect again.
func (t *Tokens) NextPause() time.Duration {
	t.followQuotas()
	if t.reserved && !t.alarms.Blocked() {
		if wait := t.meter.Wait(); wait > 0 {
			return t.pause(wait, ErrRate).Pause
		}
	}
	return 0
}

// Release returns the unused tokens. A client calls it before it idles, unless an effect waits for a pause to end.
func (t *Tokens) Release() {
	if t.meter != nil {
		t.meter.Release()
	}
	t.reserved = false
}
