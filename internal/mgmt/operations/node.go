package operations

import (
	"context"

	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/logging"
)

// A Host is the node on which the operations act.
type Host interface {
	Shutdown()                 // ends the process, soon after returning
	Suspend()                  // stops accepting clients
	Resume() error             // accepts clients again
	Revive() error             // ends maintenance
	ChannelMax() uint16        // value offered to clients; 0: no limit
	SetChannelMax(most uint16) // for new connections
	Logs() *logging.Log        // for reading the log
	Reload() error             // reads the settings again, as on SIGHUP

	// Drain starts maintenance: the node closes clients' connections and accepts no new connections. Drain returns when
	// the node's queue leaders have moved, with the names of the queues that no other node can lead.
	Drain(context.Context) (staying []string, err error)

	Settings() *config.Config
	FinalizeUpgrade(context.Context) error          // returns when all nodes allow the new features
	HoldUpgrade(ctx context.Context, on bool) error // stops the automatic finalisation, or allows it again
}

func (api *API) suspendListeners(r *rest.Request) error {
	api.Host.Suspend()
	return r.NoContent()
}

func (api *API) resumeListeners(r *rest.Request) error { return r.NoContentUnless(api.Host.Resume()) }

func (api *API) revive(r *rest.Request) error { return r.NoContentUnless(api.Host.Revive()) }

func (api *API) drain(r *rest.Request) error {
	ctx, stop := r.UntilStopped()
	defer stop()
	staying, err := api.Host.Drain(ctx)
	if err != nil {
		return rest.Conflict(err)
	}
	if len(staying) == 0 {
		return r.NoContent()
	}
	return r.WriteObject(func(e *view.Encoder) { e.Strings("staying", staying) })
}

func (api *API) shutdown(r *rest.Request) error {
	r.Log().Info("stopping", "user", r.User.UserName)
	api.Host.Shutdown()
	return r.NoContent()
}

func (api *API) reload(r *rest.Request) error {
	return unlessStopped(r, func() error {
		if err := api.Host.Reload(); err != nil {
			return rest.BadRequest("%v", err)
		}
		return nil
	})
}

// unlessStopped executes a function that may take long. unlessStopped returns early if the application is being
// stopped, because the stop waits for all requests to end.
func unlessStopped(r *rest.Request, do func() error) error {
	ended := make(chan error, 1)
	go func() { ended <- do() }() // ends at the latest when the application has stopped
	select {
	case err := <-ended:
		return r.NoContentUnless(err)
	case <-r.Stopping():
		return rest.ErrStopped
	}
}

// readLimit parses {"relative": 0.4} or {"absolute": "2GB"}.
func readLimit(r *rest.Request) (l alarm.Limit, err error) {
	b := r.ReadJSON()
	if s := b.String("absolute", ""); s != "" && b.Err == nil {
		l.Absolute, err = term.ParseBytes(s)
		if err != nil {
			return l, rest.BadRequest("absolute: %v", err)
		}
		return l, nil
	}
	switch v := b.Members["relative"].(type) {
	case float64:
		l.Relative = v
	case int64:
		l.Relative = float64(v)
	default:
		b.Fail(`a limit is {"relative": 0.4} or {"absolute": "2GB"}`)
	}
	if b.Err == nil && l.Relative < 0 {
		b.Fail("relative is less than 0")
	}
	return l, b.Err
}

func setMemoryLimit(r *rest.Request, l alarm.Limit) error {
	if l.Relative > 1 {
		return rest.BadRequest("relative is a part of the memory, between 0 and 1")
	}
	r.Broker().Alarms.SetMemoryLimit(l)
	return r.NoContent()
}

func setDiskLimit(r *rest.Request, l alarm.Limit) error {
	r.Broker().Alarms.SetDiskLimit(l)
	return r.NoContent()
}

// setAlarm raises or clears an alarm until the state of the resource changes. The call is for testing clients.
func setAlarm(r *rest.Request, on bool) error {
	switch r.Param("resource") {
	case "memory":
		r.Broker().Alarms.SetMemory(on)
	case "disk":
		r.Broker().Alarms.SetDisk(on)
	default:
		return rest.ErrNotFound
	}
	return r.NoContent()
}

func raiseAlarm(r *rest.Request) error { return setAlarm(r, true) }

func clearAlarm(r *rest.Request) error { return setAlarm(r, false) }

// getLiveSettings returns the settings that changeSettings can change.
func (api *API) getLiveSettings(r *rest.Request) error {
	return r.WriteObject(func(e *view.Encoder) {
		e.Int("channel_max", int64(api.Host.ChannelMax()))
		e.Strings("loopback_users", api.Users.LoopbackUsers())
	})
}

// changeSettings changes settings until the next start.
func (api *API) changeSettings(r *rest.Request) error {
	b := r.ReadJSON()
	most := b.Int("channel_max", int64(api.Host.ChannelMax()))
	if most < 0 || most > 65535 {
		b.Fail("channel_max is a number between 0 and 65535")
	}
	users := api.Users.LoopbackUsers()
	if v, ok := b.Members["loopback_users"]; ok {
		list, isList := v.([]any)
		if !isList {
			b.Fail("loopback_users is a list of names")
		}
		users = nil
		for _, u := range list {
			name, isName := u.(string)
			if !isName {
				b.Fail("loopback_users is a list of names")
			}
			users = append(users, name)
		}
	}
	if b.Err != nil {
		return b.Err
	}
	return unlessStopped(r, func() error {
		api.Host.SetChannelMax(uint16(most))
		api.Users.SetLoopbackUsers(users)
		return nil
	})
}
