package mgmt_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

// A host is a node with its management API, on ports of its own.
type host struct {
	t    testing.TB
	node *node.Node
	url  string // of the API, without a slash at the end
	amqp string
}

// start starts a node that runs until the test ends. change may adapt its settings.
func start(t testing.TB, change func(*config.Config)) *host {
	t.Helper()
	cfg := config.Default()
	cfg.DataDir = t.TempDir()
	cfg.Listeners = []config.Listener{{Name: "test", Addr: "127.0.0.1:0"}}
	cfg.Management.IP, cfg.Management.Port = "127.0.0.1", "0"
	cfg.Prometheus.Port, cfg.Health.Port = "", ""
	if change != nil {
		change(cfg)
	}
	n, err := node.Start(context.Background(), bubble.Machine(t), cfg, logging.New())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	h := &host{t: t, node: n, amqp: "amqp://guest:guest@" + n.Addrs()[0].String() + "/"}
	if addr := n.ManagementAddr(); addr != nil {
		h.url = "http://" + addr.String() + cfg.API.PathPrefix
	}
	return h
}

// An answer is a response.
type answer struct {
	status int
	header http.Header
	body   string
}

// as sends a request as user, whose password is the same as the name. body may be "".
func (h *host) as(user, method, path, body string) answer {
	h.t.Helper()
	return send(h.t, h.url, user, method, path, body, nil)
}

// do sends a request as the administrator.
func (h *host) do(method, path, body string) answer {
	h.t.Helper()
	return h.as("guest", method, path, body)
}

// must sends a request whose response must have that status.
func (h *host) must(status int, method, path, body string) answer {
	h.t.Helper()
	a := h.do(method, path, body)
	if a.status != status {
		h.t.Fatalf("%s %s %s: %d %s, want %d", method, path, body, a.status, a.body, status)
	}
	return a
}

func send(t testing.TB, url, user, method, path, body string, header http.Header) answer {
	t.Helper()
	r, err := http.NewRequestWithContext(context.Background(), method, url+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	maps.Copy(r.Header, header)
	if user != "" {
		r.SetBasicAuth(user, user)
	}
	if body != "" && r.Header.Get("Content-Type") == "" {
		r.Header.Set("Content-Type", "application/json")
	}
	res, err := bubble.HTTP(t).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer{res.StatusCode, res.Header, string(b)}
}

// parse decodes JSON into v, and fails the test if there is anything after it.
func parse[T any](t testing.TB, text string) (v T) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader([]byte(text)))
	if err := d.Decode(&v); err != nil || d.More() {
		t.Fatalf("not one JSON value (%v): %s", err, text)
	}
	return v
}

func dial(t testing.TB, url string) *amqp.Channel {
	t.Helper()
	c, err := bubble.DialAMQP(t, url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	if err != nil {
		t.Fatal(err)
	}
	return ch
}
