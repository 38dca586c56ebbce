package protocol

import (
	"context"
	"errors"
	"log/slog"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/observability/logging"
)

// Log logs a message with the connection's attributes. Text from the client must have passed logging.Clean, so that it
// cannot start a line of its own. Ask ShouldLog before a line that a client can cause again and again.
func (s *Session) Log(level slog.Level, msg string, args ...any) {
	about := []any{"connection", s.name}
	if name := s.ClientName(); name != "" {
		about = append(about, "name", logging.Clean(name))
	}
	if s.user != nil {
		about = append(about, "user", logging.Clean(s.user.UserName))
	}
	if s.vhost != nil {
		about = append(about, "vhost", logging.Clean(s.vhost.Name))
	}
	s.service.log.Log(context.Background(), level, msg, append(about, args...)...)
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
		s.Log(slog.LevelWarn, text, append(args, "reason", logging.Clean(reason))...)
	}
}
