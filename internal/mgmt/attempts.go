package mgmt

import (
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/stats"
)

var loginCounts = []struct {
	protocol     string
	all, refused stats.Field
}{{"http", stats.HTTPLogins, stats.HTTPRefused}, {"amqp091", stats.AMQPLogins, stats.AMQPRefused}}

// loginAttempts lists the logins by protocol since the last reset.
func (r *request) loginAttempts() error {
	from, now := r.srv.attemptsReset.Load(), r.srv.opt.Broker.Numbers()
	return list(r, view.Source[int]{Items: []int{0, 1}, Put: func(e *view.Encoder, i int) {
		c := loginCounts[i]
		all, refused := now.Values[c.all]-from[c.all], now.Values[c.refused]-from[c.refused]
		e.String("protocol", c.protocol)
		e.Int("auth_attempts", all)
		e.Int("auth_attempts_failed", refused)
		e.Int("auth_attempts_succeeded", all-refused)
	}})
}

// forgetLoginAttempts resets the counts that loginAttempts shows, without affecting the metrics.
func (r *request) forgetLoginAttempts() error {
	now := r.srv.opt.Broker.Numbers().Values
	r.srv.attemptsReset.Store(&now)
	return r.done()
}
