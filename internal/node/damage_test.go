package node

import (
	"bytes"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// A node starts despite a damaged message on disk, and keeps all other messages. The loss is reported with
// its queue until an operator dismisses it.
func TestDamagedMessage(t *testing.T) { bubble.Run(t, testDamagedMessage) }

func testDamagedMessage(t *testing.T) {
	cfg := settings(t)
	n, stop := begin(t, cfg)
	ch := dial(t, n)
	must(t, ch.Confirm(false))
	_, err := ch.QueueDeclare("orders", true, false, false, false, nil)
	must(t, err)
	for _, body := range []string{"first", "second", "third"} {
		m := client.Publishing{DeliveryMode: client.Persistent, Body: []byte(body)}
		c, err := ch.PublishWithDeferredConfirm("", "orders", false, false, m)
		must(t, err)
		if !c.Wait() {
			t.Fatal("not confirmed")
		}
	}
	stop()
	files, err := filepath.Glob(filepath.Join(cfg.DataDir, "messages", "*.log"))
	must(t, err)
	for _, name := range files {
		data, err := os.ReadFile(name)
		must(t, err)
		if i := bytes.Index(data, []byte("second")); i >= 0 {
			data[i] ^= 1
			data[4096] ^= 1 // damages the file's footer, so that its records are read one by one
			must(t, os.WriteFile(name, data, 0o600))
		}
	}
	n, stop = begin(t, cfg)
	ch = dial(t, n)
	for _, want := range []string{"first", "third"} {
		if d, ok, err := ch.Get("orders", true); err != nil || !ok || string(d.Body) != want {
			t.Errorf("got %q, %v, %v, want %q", d.Body, ok, err, want)
		}
	}
	if _, ok, err := ch.Get("orders", true); ok || err != nil {
		t.Errorf("there is more: %v, %v", ok, err)
	}
	if log := strings.Join(n.logs.Tail(100), "\n"); !regexp.MustCompile(
		`messages lost.* queue=orders vhost=/ .*messages=1`).MatchString(log) {
		t.Errorf("the log says:\n%s", log)
	}
	if got := n.incidents.Totals(); got.Lost != 1 {
		t.Errorf("the counters are %+v", got)
	}

	stop()
	n, _ = begin(t, cfg)
	const want = `[{"vhost":"/","queue":"orders","lost":1}]`
	if got := operate(t, n, "GET", "/api/damage/%2F/orders?columns=vhost,queue,lost"); got != want {
		t.Errorf("after a restart the API says %s, want %s", got, want)
	}
	operate(t, n, "DELETE", "/api/damage")
	if got := operate(t, n, "GET", "/api/damage"); got != "[]" {
		t.Errorf("after the dismissal the API says %s", got)
	}
}

// operate sends a request to a node's management API as an administrator, and returns the answer.
func operate(t *testing.T, n *Node, method, path string) string {
	t.Helper()
	return operateWith(t, n, method, path, "")
}

// operateWith is like operate, for a request with a body.
func operateWith(t *testing.T, n *Node, method, path, body string) string {
	t.Helper()
	r, w := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
	r.RemoteAddr = "127.0.0.1:1"
	r.SetBasicAuth("guest", "guest")
	n.API().ServeHTTP(w, r)
	if w.Code >= 300 {
		t.Fatalf("%s %s: %d %s", method, path, w.Code, w.Body)
	}
	return strings.TrimSpace(w.Body.String())
}
