package status

import (
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// listLoginAttempts lists the logins by protocol since the last reset.
func (api *API) listLoginAttempts(r *rest.Request) error {
	from, all := api.loginsAtReset.Load(), r.Broker().Totals.Logins()
	if from != nil {
		for i, before := range *from {
			all[i].All -= before.All
			all[i].Refused -= before.Refused
		}
	}
	return rest.WriteList(r, view.Source[totals.Logins]{Items: all, Put: func(e *view.Encoder, l totals.Logins) {
		e.String("protocol", l.Protocol)
		e.Int("auth_attempts", l.All)
		e.Int("auth_attempts_failed", l.Refused)
		e.Int("auth_attempts_succeeded", l.All-l.Refused)
	}})
}

// resetLoginAttempts resets the counts that listLoginAttempts shows, without affecting the metrics.
func (api *API) resetLoginAttempts(r *rest.Request) error {
	now := r.Broker().Totals.Logins()
	api.loginsAtReset.Store(&now)
	return r.NoContent()
}
