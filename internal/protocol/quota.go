package protocol

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/limits/quota"
)

// A publish over a rate is held as during an alarm, so the reader does not sleep, and the client's settlements pass. A
// timer then calls the Handler's RetryHeld. A client that keeps sending reaches HeldMax, and TCP slows it down.

// A throttle is the state of a session whose publishes have had to wait for a quota. The reader owns it.
type throttle struct {
	timer     *time.Timer // interrupts the reader with retry
	waiting   bool        // publishes are held until the timer fires
	overdraws bool        // see WithOverdraft
}

// overdraftMax is how long the tenant's other publishers may have to wait because of WithOverdraft.
const overdraftMax = 10 * time.Second

// openAccount counts the connection in v, if the limits allow it. The error is for the client.
func (s *Session) openAccount(v *broker.VHost) error {
	account := s.service.Broker.Quotas().Open(v.Name, s.user.UserName)
	if err := v.CountObject(account, s.user.UserName, quota.Connection); err != nil {
		account.Close()
		return err
	}
	s.account, s.counted = account, true
	s.adoptQuotas()
	return nil
}

// closeAccount returns all that the session has of its quotas.
func (s *Session) closeAccount() {
	if s.meter != nil {
		s.meter.Release()
	}
	if s.throttle != nil {
		s.throttle.timer.Stop()
	}
	if s.account != nil {
		s.account.Close()
	}
}

// adoptQuotas applies the present quotas of the account to later publishes.
func (s *Session) adoptQuotas() {
	if s.meter != nil {
		s.meter.Release()
	}
	s.quotas = s.account.Quotas()
	s.meter = s.quotas.PublishMeter()
	if s.sender != nil {
		s.sender.Storage = s.quotas.Storage()
	}
}

// Admit counts messages against the rates, for a protocol that publishes without a Channel. bytes is the size of their
// bodies. If the result is false, the protocol must hold the messages, and ask again in RetryHeld.
func (s *Session) Admit(messages, bytes int) bool {
	return s.meter == nil || s.admit(messages, bytes, false)
}

// admit implements Admit for a session with a meter. If the client has closed the connection, the connection would not
// wait for held publishes, and has no settlements to pass. So admit waits itself then.
func (s *Session) admit(messages, bytes int, closed bool) bool {
	if closed {
		s.meter.Await(s.ShuttingDown(), int64(messages), int64(bytes), s.pauseClosed)
		return true
	}
	if s.Throttled() {
		return false
	}
	wait := s.meter.Admit(int64(messages), int64(bytes))
	switch {
	case wait == 0:
	case s.throttle != nil && s.throttle.overdraws && wait <= overdraftMax:
		s.meter.Spend(int64(messages), int64(bytes))
	default:
		s.pause(wait)
		return false
	}
	return true
}

// pauseClosed records a pause after the client's close. The pause does not count against the client's time for closing.
func (s *Session) pauseClosed(d time.Duration) (goOn bool) {
	s.account.AddThrottled(d)
	s.PostponeClose(d)
	return true
}

// pause holds the publishes until it is time to ask the quotas again. wait is the expected wait.
func (s *Session) pause(wait time.Duration) {
	d := quota.Pause(wait)
	if s.throttle == nil {
		s.throttle = &throttle{timer: time.AfterFunc(d, func() { s.Interrupt(s.retry) })}
	} else {
		s.throttle.timer.Reset(d)
	}
	s.throttle.waiting = true
	s.account.AddThrottled(d)
	s.throttledAt.Store(s.Seconds())
}

// retry ends a pause, unless the tokens are still missing.
func (s *Session) retry() {
	if s.account.Quotas() != s.quotas {
		s.adoptQuotas()
	}
	if s.meter != nil && s.held != nil {
		if wait := s.meter.Wait(); wait > 0 {
			s.pause(wait)
			return
		}
	}
	s.throttle.waiting, s.active = false, true
	s.handler.RetryHeld()
}

// RetryHeld is called when the publishes that a quota has held may pass. The first publish that is held again causes
// another call. A protocol overrides RetryHeld if it can take a part of its held input, or holds publishes itself.
func (s *Session) RetryHeld() { s.alarmsChanged() }

// Throttled reports whether publishes are waiting for a quota.
func (s *Session) Throttled() bool { return s.throttle != nil && s.throttle.waiting }

// WithOverdraft calls submit, which submits held publishes that would otherwise be dropped. These publishes pass ahead
// of their rate, and the tenant's next publishes wait longer instead.
func (s *Session) WithOverdraft(submit func()) {
	if t := s.throttle; s.Throttled() && !t.overdraws {
		t.waiting, t.overdraws = false, true
		submit()
		t.overdraws = false
	}
}

// hungUp gives the held publishes of a client that has hung up an overdraft. Without a quota they would have been
// published by now.
func (s *Session) hungUp() {
	s.throttle.waiting, s.throttle.overdraws = false, true
	s.handler.RetryHeld()
}

// HasHungUp reports whether a client with held publishes is gone. Receive must then read again, to end the session.
func (s *Session) HasHungUp() bool { return s.throttle != nil && s.throttle.overdraws }

// logDropped logs that the held publishes are dropped, if they are waiting for a quota.
func (s *Session) logDropped() {
	const text = "unconfirmed publishes are dropped: the connection has ended while they were waiting for a quota"
	if s.Throttled() && s.ShouldLog(text) {
		s.Log(slog.LevelWarn, text, "bytes", s.held.bytes)
	}
}

// recently reports whether a value of Seconds is from the last second or two. Any goroutine may call it.
func (s *Session) recently(at *atomic.Uint32) bool {
	then := at.Load()
	return then != 0 && s.Seconds()-then <= 1
}

// VHostFull reports whether publishes must be refused because of max-bytes. It is for a protocol that publishes without
// a Channel. Such a protocol passes the size of the other publishes to CountStored.
func (s *Session) VHostFull() bool { return s.quotas.Storage().Full() && s.vhost.RefuseFull() != nil }

// AwaitsStorage is VHostFull for a publish that is held instead of refused. After true, RetryHeld is called.
func (s *Session) AwaitsStorage() bool {
	full := s.VHostFull()
	if full {
		s.awaitStorage()
	}
	return full
}

// awaitStorage makes sure that RetryHeld is called, for a publish that is held until its vhost has room.
func (s *Session) awaitStorage() {
	if !s.Throttled() {
		s.pause(time.Second)
	}
}

// CountStored counts the bytes of messages that the protocol passes to AddEvent.
func (s *Session) CountStored(bytes int) { s.ownSender().CountStored(int64(bytes)) }
