package mgmt

import (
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
