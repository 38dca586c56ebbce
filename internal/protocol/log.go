package protocol

import (
	"context"
	"errors"
	"log/slog"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/observability/logging"
)

// Log logs a message with the connection's attributes. msg must not have text from the client, but the attributes may.
// Ask ShouldLog before a line that a client can cause again and again.
func (s *Session) Log(level slog.Level, msg string, args ...any) {
	about := []any{"connection", s.name}
	if name := s.ClientName(); name != "" {
		about = append(about, "name", name)
	}
	if s.user != nil {
		about = append(about, "user", s.user.UserName)
	}
	if s.vhost != nil {
		about = append(about, "vhost", s.vhost.Name)
	}
	s.service.log.Log(context.Background(), level, msg, append(about, args...)...)
}

// loggedCause returns the close cause for LogClosed. It quotes no input unless the client has logged in.
func (s *Session) loggedCause() error {
	if s.user == nil && s.cause != nil {
		if text := logging.Redact(s.cause.Error()); text != s.cause.Error() {
			return errors.New(text)
		}
	}
	return s.cause
}

// LogOpened logs that the handshake has succeeded. A protocol overrides it to use RabbitMQ's wording.
func (s *Session) LogOpened() { s.Log(slog.LevelInfo, s.service.spec.ShortName+" connection opened") }

// LogClosed logs the connection's last line. cause is nil after an orderly close. A protocol overrides LogClosed to use
// RabbitMQ's wording.
func (s *Session) LogClosed(cause error) {
	name := s.service.spec.ShortName
	if cause == nil {
		if s.statistics != nil {
			s.Log(slog.LevelInfo, name+" connection closed")
		}
		return
	}
	why := cause.Error()
	if refused, ok := errors.AsType[*auth.LoginError](cause); ok {
		why = "login refused: " + refused.Reason
	}
	s.Warn(name+" connection lost", why)
}

// Warn logs a warning with its reason, unless the client's host has caused too many lately. text must be a constant.
func (s *Session) Warn(text, reason string, args ...any) {
	if s.ShouldLog(reason) {
		s.Log(slog.LevelWarn, text, append(args, "reason", reason)...)
	}
}
