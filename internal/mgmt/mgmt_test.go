package mgmt

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/messages"
	"github.com/warrenmq/warren/internal/mgmt/rest"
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

// A standaloneHost is a node without a cluster.
type standaloneHost struct {
	Host
	cfg *config.Config
}

func (h standaloneHost) Settings() *config.Config { return h.cfg }
func (standaloneHost) Cluster() rest.Cluster      { return nil }

// A route from outside the API gets the same checks as all others. Its handler sees the user, but no credentials.
func TestHandlerSeesNoCredentials(t *testing.T) {
	cfg := config.Default()
	cfg.DataDir = t.TempDir()
	users := auth.New(cfg)
	defer users.Close()
	u := auth.User{Name: "u", PasswordHash: auth.HashPassword("u"), Tags: []string{"management"}}
	if err := users.PutUser(u); err != nil {
		t.Fatal(err)
	}
	b := broker.New(broker.Options{Users: users})
	defer b.Stop()
	echo := func(r *rest.Request) error { return r.WriteString(fmt.Sprint(r.User.UserName, " ", r.Header)) }
	s := New(Options{
		Broker: b, Users: users, Log: slog.New(slog.DiscardHandler), Host: standaloneHost{cfg: cfg}, API: cfg.API,
		Extensions: []Extension{{
			Routes: func(*messages.API) []rest.Route {
				return []rest.Route{rest.Get("echo", rest.Management, echo), rest.Put("echo", rest.Admin, echo)}
			},
		}},
	})
	defer s.Close(t.Context())
	serve := func(method, path, name, value string) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
		r.Header = http.Header{"Warren-Page": {"1"}, name: {value}}
		s.ServeHTTP(w, r)
		return w
	}
	const basic = "Basic dTp1"
	cookie, _, _ := strings.Cut(serve("POST", "/api/session", "Authorization", basic).Header().Get("Set-Cookie"), ";")
	for name, value := range map[string]string{"Authorization": basic, "Cookie": cookie} {
		if got := serve("GET", "/api/echo", name, value).Body.String(); got != `"u map[Warren-Page:[1]]"` {
			t.Errorf("with %s the handler sees %s", name, got)
		}
		if w := serve("PUT", "/api/echo", name, value); w.Code != http.StatusUnauthorized {
			t.Errorf("with %s a call for administrators has the status %d", name, w.Code)
		}
	}
	for _, name := range []string{"Warren-User", "Warren-Operator"} { // these count only between nodes
		if w := serve("GET", "/api/echo", name, "u"); w.Code != http.StatusUnauthorized {
			t.Errorf("with %s the status is %d", name, w.Code)
		}
	}
}
