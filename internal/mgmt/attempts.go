package mgmt

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// loginAttempts lists the logins by protocol since the last reset.
func (r *request) loginAttempts() error {
	from, all := r.srv.attemptsReset.Load(), r.srv.opt.Broker.Logins()
	if from != nil {
		for i, before := range *from {
			all[i].All -= before.All
			all[i].Refused -= before.Refused
		}
	}
	return list(r, view.Source[broker.Logins]{Items: all, Put: func(e *view.Encoder, l broker.Logins) {
		e.String("protocol", l.Protocol)
		e.Int("auth_attempts", l.All)
		e.Int("auth_attempts_failed", l.Refused)
		e.Int("auth_attempts_succeeded", l.All-l.Refused)
	}})
}

// forgetLoginAttempts resets the counts that loginAttempts shows, without affecting the metrics.
func (r *request) forgetLoginAttempts() error {
	now := r.srv.opt.Broker.Logins()
	r.srv.attemptsReset.Store(&now)
	return r.done()
}
