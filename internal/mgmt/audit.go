package mgmt

import (
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/term"
)

// The audit log has a line for each request that changes something, whether it succeeds or not. The node that the
// client has asked writes it. Bodies are not logged, because many contain passwords.

// unaudited lists the routes that use POST without changing any definition, or as often as clients publish.
var unaudited = []string{
	"exchanges/{vhost}/{exchange}/publish", "exchanges/{vhost}/{exchange}/route", "warren/queues",
	"warren/check/{component}/{vhost}", "warren/preview/policies/{vhost}/{name}",
	"warren/preview/operator-policies/{vhost}/{name}",
}

// audited reports whether a route is in the audit log. Exports are, because they contain the hashes of passwords. A
// route without a login has no user, and writes its line itself.
func (rt *route) audited() bool {
	if rt.method == http.MethodGet {
		return strings.HasPrefix(rt.path, "definitions") || rt.path == "all-configuration"
	}
	return rt.may != anybody && !slices.Contains(unaudited, rt.path)
}

// auditedValues are the headers of events that the audit log shows besides the path. The values of parameters are not
// among them: those of shovels and upstreams contain passwords.
var auditedValues = []string{"name", "tags", "exchange", "configure", "write", "read", "pattern", "apply-to",
	"priority", "definition", "max-connections", "max-channels", "max-queues"}

// noteChange adds an event to the request's line in the audit log. pairs are as for tell.
func (r *request) noteChange(event string, pairs []any) {
	for pair := range slices.Chunk(pairs, 2) {
		if name := pair[0].(string); slices.Contains(auditedValues, name) {
			event += " " + name + "=" + term.JSON(pair[1])
		}
	}
	r.changes = append(r.changes, event)
}

// audit writes the request's line. err is its outcome.
func (r *request) audit(action string, err error) {
	peer := r.RemoteAddr
	if r.local() {
		peer = "socket"
	}
	attrs := []any{"user", r.user.UserName, "peer", peer}
	if backend := r.user.Backends().Authn; backend != "" {
		attrs = append(attrs, "backend", backend)
	}
	if r.changes != nil {
		attrs = append(attrs, "changes", strings.Join(r.changes, "; "))
	}
	if r.relayed >= http.StatusBadRequest {
		err = &fault{status: r.relayed}
	}
	writeAudit(r.srv.audit, action, err, attrs...)
}

func auditLog(log *slog.Logger) *slog.Logger { return log.With("category", "audit") }

// writeAudit omits the text of an error, which may quote the body.
func writeAudit(log *slog.Logger, action string, err error, attrs ...any) {
	attrs = append([]any{"action", action}, attrs...)
	if err != nil {
		log.Info("audit: refused", append(attrs, "status", asFault(err).status)...)
	} else {
		log.Info("audit: done", attrs...)
	}
}
