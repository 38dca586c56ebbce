package protocol

import (
	"cmp"
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/transport"
)

// This file tells operators how connections have ended: see connection.Disconnects.

// identity returns who the client is, or claims to be. user counts until the client has logged in.
func (s *Session) identity(user string) (id connection.Identity, host string) {
	var vhost string
	if s.user != nil {
		user = s.user.UserName
	}
	if s.vhost != nil {
		vhost = s.vhost.Name
	}
	host, _ = transport.HostPort(s.Remote)
	name := cmp.Or(s.ClientID, s.Properties.Text("connection_name"))
	return connection.IdentityOf(s.service.spec.Protocol.Label, vhost, user, name, host), host
}

// recordRefusal records that err, unless it is nil, ends the handshake. Only a connection's first refusal counts.
func (s *Session) recordRefusal(err error) {
	if err == nil || s.refused {
		return
	}
	s.refused = true
	outcome, user, reason := connection.Refused, "", logging.Redact(err.Error())
	if login, ok := errors.AsType[*auth.LoginError](err); ok {
		user, reason = login.User, login.Reason
	} else if s.user != nil {
		reason = err.Error()
	}
	switch e, _ := errors.AsType[*amqp.Error](err); {
	case versions.IsRefusal(err):
		outcome = connection.NotFinalized
	case e != nil && e.Limit, s.Transient(err), s.CutOff():
		outcome = connection.Unavailable
	}
	id, host := s.identity(user)
	s.service.Broker.Clients.Disconnects.Add(id, host, outcome, reason, clock.Now())
}

// RecordRefused records that err refuses a request or a message of a client whose connection goes on. Limits and
// outages do not count, because operators learn of them elsewhere. Any goroutine may call it after the handshake.
func (s *Session) RecordRefused(what string, err error) {
	if e, _ := errors.AsType[*amqp.Error](err); err != nil && (e == nil || !e.Limit) && !s.Transient(err) {
		id, host := s.identity("")
		reason := what + ": " + err.Error()
		s.service.Broker.Clients.Disconnects.Add(id, host, connection.RequestRefused, reason, clock.Now())
	}
}

// recordEnd records the end of the connection. Most clients without a client id have no name that lasts, and many of
// them leave by hanging up. So only their errors count.
func (s *Session) recordEnd() {
	hungUp := s.cause == ErrHungUp
	if !s.Established() {
		if !hungUp && s.cause != ErrHandshakeTimeout { // as a load balancer's check does
			s.recordRefusal(s.cause)
		}
		return
	}
	outcome, reason := connection.Closed, ""
	switch {
	case s.ClientID == "" && (hungUp || s.cause == nil):
		return
	case s.takenOver:
		outcome, reason = connection.TakenOver, "another connection has the same client id"
	case s.cause != nil:
		outcome, reason = connection.Lost, s.cause.Error()
	}
	id, host := s.identity("")
	s.service.Broker.Clients.Disconnects.Add(id, host, outcome, reason, clock.Now())
}
