package node

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"
)

// A node starts despite a damaged message on disk, logs its queue, and keeps all other messages.
func TestDamagedMessage(t *testing.T) {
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
	n, _ = begin(t, cfg)
	log := strings.Join(n.logs.Tail(100), "\n")
	if !strings.Contains(log, "damaged message log") ||
		!strings.Contains(log, "messages=1 of=\"queue 'orders' in vhost '/'\"") {
		t.Errorf("the log says:\n%s", log)
	}
	ch = dial(t, n)
	for _, want := range []string{"first", "third"} {
		if d, ok, err := ch.Get("orders", true); err != nil || !ok || string(d.Body) != want {
			t.Errorf("got %q, %v, %v, want %q", d.Body, ok, err, want)
		}
	}
	if _, ok, err := ch.Get("orders", true); ok || err != nil {
		t.Errorf("there is more: %v, %v", ok, err)
	}
}
