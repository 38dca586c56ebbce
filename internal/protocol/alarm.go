package protocol

import (
	"errors"

	"github.com/warrenmq/warren/internal/transport"
)

// During an alarm nothing is published, but everything else continues: a consumer's acknowledgements get through even
// if it shares its connection with a publisher. So the connection is still read, and its publishes are held until the
// alarm ends. RabbitMQ stops reading instead, which stops the consumers too.
//
// Publishes are held in the same way while the node does not know the routes, and while they exceed a rate: see ErrHold
// and quota.go.

// ErrHold is returned by Publisher.Publish if the protocol must hold the publish as during an alarm. Nothing has
// happened to the message.
var ErrHold = errors.New("the publish must wait for its rate, or until the node knows the routes")

// The most bytes that one session may hold, and that all sessions of a node may hold together. Beyond that, a client
// with held publishes is no longer read. The limits allow for the data that is in transit when the alarm begins.
const (
	HeldMax     = 4 << 20
	nodeHeldMax = 64 << 20
)

// heldInput is the publishes that a session holds.
type heldInput struct {
	input []byte // see SetHeldInput
	bytes int    // input, and what ChargeHeld has added
}

// HeldBytes returns the bytes of the publishes that all sessions hold.
func (e *Env) HeldBytes() int64 { return e.held.Load() }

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
	reason := s.service.Broker.Alarms.Reason()
	if input := s.HeldInput(); reason == "" && len(input) > 0 {
		s.Flush() // PutBack replaces the read buffer
		s.In.PutBack(input)
		s.SetHeldInput(nil)
	}
	s.handler.AlarmsChanged(reason)
}

// AlarmsChanged is called for a client that has tried to publish, after an alarm has begun or ended, and when the
// routes may be known again. reason is as for Blocked. If it is "", the held input is back in In. A protocol overrides
// AlarmsChanged to notify its client, or to submit the publishes that it holds itself.
func (s *Session) AlarmsChanged(reason string) {}

// Blocked returns the reason why publishes must be held now, in RabbitMQ's words; "" if there is no alarm. Ask before
// each publish. After any other result, the end of the alarm calls the Handler's AlarmsChanged.
func (s *Session) Blocked() (reason string) {
	alarms := &s.service.Broker.Alarms
	if !alarms.Blocked() {
		return ""
	}
	s.published.Store(true) // before the reason is read, so that no change of the alarms is missed
	return alarms.Reason()
}

// HasPublished reports whether the client has tried to publish on a Channel, or was blocked.
func (s *Session) HasPublished() bool { return s.published.Load() }

// HeldInput returns the frames of SetHeldInput. While there are any, later publishes must be held too.
func (s *Session) HeldInput() []byte {
	if s.held == nil {
		return nil
	}
	return s.held.input
}

// SetHeldInput holds complete frames, in place of the earlier ones, and takes ownership of the slice. When the alarm
// ends, the frames return to the front of In, and the protocol handles them as if they had just arrived. To add a
// frame, append it to HeldInput.
func (s *Session) SetHeldInput(frames []byte) {
	s.ChargeHeld(len(frames) - len(s.HeldInput()))
	if s.held != nil {
		s.held.input = frames
	}
}

// ChargeHeld adds bytes to the charge for held publishes. It is for a protocol that keeps these publishes in a form of
// its own; such a protocol calls DropHeld when it has submitted them.
func (s *Session) ChargeHeld(bytes int) {
	if bytes == 0 {
		return
	}
	if s.held == nil {
		s.held = new(heldInput)
	}
	s.held.bytes += bytes
	s.service.held.Add(int64(bytes))
	if s.held.bytes == 0 {
		s.held = nil
	}
	s.holding.Store(s.held != nil)
}

// DropHeld discards the held input, and releases the whole charge for held publishes.
func (s *Session) DropHeld() {
	if s.held != nil {
		s.logDropped()
		s.ChargeHeld(-s.held.bytes)
	}
}

// MayHold reports whether a further publish of the given bytes would stay within the limits for held publishes.
func (s *Session) MayHold(bytes int) bool {
	own := bytes
	if s.held != nil {
		own += s.held.bytes
	}
	return own <= HeldMax && s.service.held.Load()+int64(bytes) <= nodeHeldMax
}

// ReadPaused reports whether Receive must not read, because the session holds publishes and may hold no more. An
// override may add reasons, and must interrupt the reader when they end.
func (s *Session) ReadPaused() bool {
	if s.held == nil || s.throttle != nil && s.throttle.overdraws {
		return false
	}
	return s.held.bytes >= HeldMax || s.service.held.Load() >= nodeHeldMax
}

// HeldCloseTimeout is how long a client's close waits for its held publishes while none of them is taken, in seconds. A
// quota or a missing majority may hold them for ever.
const HeldCloseTimeout = 60
