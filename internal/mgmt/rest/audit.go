package rest

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// An AuditLog has a line for each request that changes something, whether the request succeeds or not. The node that
// the client has asked writes the line. Bodies are not logged, because many contain passwords.
type AuditLog struct{ log *slog.Logger }

// NewAuditLog returns the audit category of a node's log.
func NewAuditLog(log *slog.Logger) AuditLog { return AuditLog{log.With("category", "audit")} }

// Enabled reports whether the log's current level lets lines pass.
func (a AuditLog) Enabled(ctx context.Context) bool { return a.log.Enabled(ctx, slog.LevelInfo) }

// Write writes a line. err is the action's outcome. The error's text is omitted, because the text may quote the body.
func (a AuditLog) Write(action string, err error, attrs ...any) {
	attrs = append([]any{"action", action}, attrs...)
	if err != nil {
		a.log.Info("audit: refused", append(attrs, "status", AsError(err).Status)...)
	} else {
		a.log.Info("audit: done", attrs...)
	}
}

// audited reports whether the server writes a line for the route's requests. A Public route has no user, so its handler
// writes the line.
func (route *Route) audited() bool {
	if route.Method == http.MethodGet {
		return route.Flags&Audited != 0
	}
	return route.Access != Public && route.Flags&Unaudited == 0
}

// Audit writes a line with the request's user, and with the events emitted so far. err is the action's outcome.
func (r *Request) Audit(action string, err error) {
	peer := r.RemoteAddr
	if r.Local() {
		peer = "socket"
	}
	attrs := []any{"user", r.User.UserName, "peer", peer}
	if backend := r.User.Backends().Authn; backend != "" {
		attrs = append(attrs, "backend", backend)
	}
	if r.changes != nil {
		attrs = append(attrs, "changes", strings.Join(r.changes, "; "))
	}
	if r.peerStatus >= http.StatusBadRequest {
		err = &Error{Status: r.peerStatus}
	}
	r.srv.audit.Write(action, err, attrs...)
}

// Emit publishes an event about an action of the user, if there are bindings for events. Emit also adds the event to
// the request's line in the audit log. pairs are the names and values of the event's headers.
func (r *Request) Emit(event string, pairs ...any) {
	r.recordChange(event, pairs)
	r.Broker().Events.Emit(event, func() amqp.Table {
		t := make(amqp.Table, 0, len(pairs)/2+2)
		for i := 0; i < len(pairs); i += 2 {
			t = append(t, amqp.Field{Name: pairs[i].(string), Value: headerValue(pairs[i+1])})
		}
		return append(t, amqp.Field{Name: "user_who_performed_action", Value: r.User.UserName})
	})
}

// auditedValues are the headers of events that the audit log shows besides the path. The values of parameters are
// omitted, because the parameters of shovels and upstreams contain passwords.
var auditedValues = append([]string{"name", "tags", "exchange", "configure", "write", "read", "pattern", "apply-to",
	"priority", "definition"}, parameter.VHostLimits...)

// recordChange adds an event to the request's line in the audit log. pairs are as for Emit.
func (r *Request) recordChange(event string, pairs []any) {
	for pair := range slices.Chunk(pairs, 2) {
		if name := pair[0].(string); slices.Contains(auditedValues, name) {
			event += " " + name + "=" + term.JSON(pair[1])
		}
	}
	r.AuditChange(event)
}

// AuditChange adds a text to the request's line in the audit log. The text must not contain secrets.
func (r *Request) AuditChange(text string) { r.changes = append(r.changes, text) }

// headerValue converts a value of a definition to a header's value.
func headerValue(v any) any {
	switch v := v.(type) {
	case []string:
		a := make(amqp.Array, len(v))
		for i, s := range v {
			a[i] = s
		}
		return a
	case map[string]int64:
		t := amqp.Table{}
		for name, n := range v {
			t = append(t, amqp.Field{Name: name, Value: n})
		}
		return t
	}
	t, err := term.Table(map[string]any{"": v})
	if err != nil {
		return term.JSONErlang(v) // null has no equivalent in a table
	}
	return t[0].Value
}
