package rest

import (
	"fmt"
	"log/slog"
	"net/http"
	"runtime/debug"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/machine/panics"
	"github.com/warrenmq/warren/internal/observability/lograte"
)

// A Guard handles the panics of HTTP requests. Package http would hide them, even if the request was running a queue.
type Guard struct {
	Broker *broker.Broker
	Log    *slog.Logger

	lines lograte.Limiter[string] // by stack
}

// Recover ends the node after a panic in a queue or in the store. After any other panic it ends only the request's
// connection, and logs and counts that. The handler must defer Recover.
func (g *Guard) Recover(r *http.Request) {
	value := recover()
	if value == nil {
		return
	}
	p := panics.Describe(value)
	if p.InStorage() {
		go panic(fmt.Sprintf("%v, in an HTTP request\n\n%s", value, debug.Stack())) // ends the node
		select {}
	}
	g.Broker.Totals.Protocol(totals.LabelHTTP).Panics.Add(1)
	if skipped, ok := g.lines.Allow(p.Stack()); ok {
		g.Log.Error("a bug has ended an HTTP request: please report it",
			append([]any{"peer", r.RemoteAddr, "error", p, "stack", p.Stack()}, skipped...)...)
	}
	panic(http.ErrAbortHandler)
}
