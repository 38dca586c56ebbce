package broker

import (
	"context"
	"log/slog"

	"github.com/warrenmq/warren/internal/broker/connection"
)

// Audit writes a client's change of a queue, an exchange or a binding to the audit log; the management API writes its
// own lines. Durable changes have the level info. Other changes have the level debug, because a busy application
// makes thousands of them.
func (v *VHost) Audit(o Owner, durable bool, action, name string) {
	c, ok := o.(connection.Client)
	level := slog.LevelDebug
	if durable {
		level = slog.LevelInfo
	}
	if ok && v.broker.audits(level) {
		v.broker.audit.Log(context.Background(), level, "audit: done",
			"action", action, "user", c.User(), "connection", c.Name(), "vhost", v.Name, "name", name)
	}
}

func (b *Broker) audits(level slog.Level) bool { return b.audit.Enabled(context.Background(), level) }
