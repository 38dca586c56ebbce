package mgmt

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"testing"

	"github.com/warrenmq/warren/internal/config"
)

func TestHeadersOfTheSettings(t *testing.T) {
	cfg, _, err := config.Sources{Flags: []config.Assignment{
		{Key: "management.hsts.policy", Value: "max-age=60"}, {Key: "management.csp.policy", Value: "img-src 'self'"},
	}}.Load()
	if err != nil {
		t.Fatal(err)
	}
	s := New(Options{Log: slog.New(slog.DiscardHandler), API: cfg.API})
	defer s.Close(t.Context())
	w := httptest.NewRecorder()
	s.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	policies := w.Header().Values("Content-Security-Policy")
	if w.Header().Get("Strict-Transport-Security") != "max-age=60" || len(policies) != 2 {
		t.Errorf("the page has the headers %v", w.Header())
	}
}

// TestCloseWhileRequestHangs checks that Close waits for a hanging request only until its context ends.
func TestCloseWhileRequestHangs(t *testing.T) {
	s := New(Options{Log: slog.New(slog.DiscardHandler)})
	s.inside.RLock() // as ServeHTTP does
	defer s.inside.RUnlock()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s.Close(ctx)
}
