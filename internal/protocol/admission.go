package protocol

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/limits/quota"
	"github.com/warrenmq/warren/internal/transport"
)

// The broker answers an effect with go, wait or refused. This file turns a wait into ErrHold, and sees to it that the
// Handler's RetryHeld is called: at the end of the alarm, after a pause for a quota, or when the routes are known.

// ErrHold means that an effect has to wait, so the protocol must hold it. Nothing has happened.
var ErrHold = errors.New("the publish must wait for an alarm, a quota, or the routes")

// Admit is broker.Sender.Admit, for an effect other than the publish of a Channel. The error is ErrHold, or for the
// client.
func (s *Session) Admit(e admission.Effect, c admission.Cost) (broker.Admission, error) {
	if !s.published.Load() {
		s.published.Store(true) // before the alarms are read, so that no change of them is missed
	}
	a, err := s.ownSender().Admit(e, c)
	return a, s.holdIfWaits(err)
}

// holdIfWaits returns ErrHold for an *admission.Wait, and any other error as it is.
func (s *Session) holdIfWaits(err error) error {
	w, ok := err.(*admission.Wait)
	if !ok {
		return err
	}
	if w.Alarm != "" {
		s.handler.AlarmsChanged(w.Alarm)
	}
	if w.Pause > 0 {
		s.pause(w.Pause)
		s.throttle.byRate = w.Refusal == admission.ErrRate
	}
	return ErrHold
}

// alarmsChanged interrupts the sessions of publishers. The broker calls it when an alarm begins or ends, and when the
// routes may be known again.
func (e *Env) alarmsChanged(string) {
	e.Transport.Each(func(h transport.Handler) {
		if h, ok := h.(Handler); ok && h.session().published.Load() {
			s := h.session()
			s.Interrupt(s.alarmsChanged)
		}
	})
}

// alarmsChanged reads the current reason itself, because alarms may change faster than readers are interrupted.
func (s *Session) alarmsChanged() {
	reason := s.Blocked()
	s.handler.AlarmsChanged(reason)
	if reason == "" {
		s.handler.RetryHeld()
	}
}

// AlarmsChanged is called for a client that has tried to publish, with the result of Blocked. That result may be the
// same as before. A protocol overrides AlarmsChanged to notify its client.
func (s *Session) AlarmsChanged(reason string) {}

// RetryHeld is called when what has got ErrHold may pass. A protocol overrides it to call Held.Retry.
func (s *Session) RetryHeld() {}

// Blocked returns the reason of the alarm, in RabbitMQ's words; "" if there is none. After any other result, the end of
// the alarm calls AlarmsChanged. Blocked is for notifying the client, and admits nothing.
func (s *Session) Blocked() (reason string) {
	alarms := &s.service.Broker.Alarms
	if !alarms.Blocked() {
		return ""
	}
	s.published.Store(true) // as in Admit
	return alarms.Reason()
}

// HasPublished reports whether the client has tried to publish, or was blocked.
func (s *Session) HasPublished() bool { return s.published.Load() }

// A throttle is the state of a session that has had to wait for a quota. The reader owns it.
type throttle struct {
	timer   *time.Timer // ends the pause
	waiting bool        // the timer runs
	byRate  bool        // the last wait was for a rate
	hungUp  bool        // see HasHungUp
}

// pause has RetryHeld called after d, or at the end of the pause that has begun.
func (s *Session) pause(d time.Duration) {
	switch {
	case s.throttle == nil:
		s.throttle = &throttle{timer: time.AfterFunc(d, func() { s.Interrupt(s.endPause) })}
	case !s.throttle.waiting:
		s.throttle.timer.Reset(d)
	}
	s.throttle.waiting = true
	s.throttledAt.Store(s.Seconds())
}

func (s *Session) endPause() {
	s.throttle.waiting = false
	if s.held.bytes > 0 && s.throttle.byRate {
		if d := s.sender.Tokens().NextPause(); d > 0 {
			s.pause(d)
			return
		}
	}
	s.active = true
	s.handler.RetryHeld()
}

// throttled reports whether an effect is waiting for a quota.
func (s *Session) throttled() bool { return s.throttle != nil && s.throttle.waiting }

// WaitsForRate reports whether the last effect that had to wait is waiting for a rate. Such a wait ends by itself.
func (s *Session) WaitsForRate() bool { return s.throttled() && s.throttle.byRate }

// overdraftMax is how long the tenant's other publishers may have to wait because of an overdraft.
const overdraftMax = 10 * time.Second

// WithOverdraft calls retry, which submits held publishes that would otherwise be dropped. These publishes pass ahead
// of their rate, and the tenant's next publishes wait longer instead.
func (s *Session) WithOverdraft(retry func()) {
	if s.throttled() && !s.HasHungUp() {
		s.sender.Tokens().Overdraft = overdraftMax
		retry()
		s.sender.Tokens().Overdraft = 0
	}
}

// hungUp gives a client that has hung up an overdraft. Without a quota its publishes would have been published by now.
func (s *Session) hungUp() {
	s.throttle.hungUp = true
	s.sender.Tokens().Overdraft = overdraftMax
	s.handler.RetryHeld()
}

// HasHungUp reports whether a client with held publishes is gone. Receive must then read again, to end the session.
func (s *Session) HasHungUp() bool { return s.throttle != nil && s.throttle.hungUp }

// recently reports whether a value of Seconds is from the last second or two. Any goroutine may call it.
func (s *Session) recently(at *atomic.Uint32) bool {
	then := at.Load()
	return then != 0 && s.Seconds()-then <= 1
}

// openAccount counts the connection in v, if the limits allow it. The error is for the client.
func (s *Session) openAccount(v *broker.VHost) error {
	account := s.service.Broker.Quotas().Open(v.Name, s.user.UserName)
	if err := v.CountObject(account, s.user.UserName, quota.Connection); err != nil {
		account.Close()
		return err
	}
	s.account, s.counted = account, true
	return nil
}

// closeAccount returns all that the session has of its quotas.
func (s *Session) closeAccount() {
	if s.sender != nil {
		s.sender.Close()
	}
	if s.throttle != nil {
		s.throttle.timer.Stop()
	}
	if s.account != nil {
		s.account.Close()
	}
}
