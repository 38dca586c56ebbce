package node

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
)

// The application is stopped and started through the operator's socket. Clients see a restart, at the same port.
func TestStopAndStartApp(t *testing.T) {
	cfg := settings(t)
	n := start(t, cfg)
	op := operator(t, n)
	was := n.Addrs()[0].String()
	ch := dial(t, n)
	for _, q := range []struct {
		name    string
		durable bool
	}{{"durable", true}, {"transient", false}} {
		if _, err := ch.QueueDeclare(q.name, q.durable, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	for _, m := range []amqp.Publishing{{Body: []byte("kept"), DeliveryMode: amqp.Persistent}, {Body: []byte("lost")}} {
		sent, err := ch.PublishWithDeferredConfirm("", "durable", false, false, m)
		if err != nil || !sent.Wait() {
			t.Fatal("not confirmed", err)
		}
	}
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))

	for range 2 { // the second time there is nothing to do
		if err := op.Post(t.Context(), "/warren/stop-app", nil, nil); err != nil {
			t.Fatal(err)
		}
	}
	if e := <-closed; e == nil || e.Code != amqp.ConnectionForced {
		t.Errorf("the client was told %v", e)
	}
	if err := op.Get(t.Context(), "/overview", nil); client.Refused(err) != http.StatusServiceUnavailable {
		t.Errorf("a stopped application's API says %v", err)
	}
	n.restart(member.ErrOutdated) // as if detected just before the stop
	n.restarts.Wait()
	if n.API() != nil {
		t.Error("an application that its operator has stopped runs again")
	}
	if _, err := Start(t.Context(), machine.OS, cfg, n.logs); err == nil {
		t.Error("another node could take the data directory")
	}
	for range 2 {
		if err := op.Post(t.Context(), "/warren/start-app", nil, nil); err != nil {
			t.Fatal(err)
		}
	}

	if got := n.Addrs()[0].String(); got != was {
		t.Errorf("the port was %s, now it is %s", was, got)
	}
	ch = dial(t, n)
	if d, ok, err := ch.Get("durable", true); err != nil || !ok || string(d.Body) != "kept" || d.MessageCount != 0 {
		t.Errorf("got %q, %v, %v; %d are left", d.Body, ok, err, d.MessageCount)
	}
	if _, err := ch.QueueDeclarePassive("transient", false, false, false, false, nil); err == nil {
		t.Error("a transient queue is still there")
	}
}

// calls reports whether a goroutine is in a function.
func calls(function string) bool {
	stacks := make([]byte, 4<<20)
	return bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte(function))
}

// A request that has to wait until the application is stopped does not prevent the stop.
func TestStopWhileReloading(t *testing.T) {
	n := start(t, settings(t))
	op := operator(t, n)
	n.change.Lock() // as StopApp does
	asked := make(chan error, 1)
	go func() { asked <- op.Post(t.Context(), "/warren/reload", nil, nil) }()
	for !calls("node.(*Node).Reload") {
		time.Sleep(time.Millisecond)
	}
	n.stopApp()
	n.change.Unlock()
	if err := <-asked; client.Refused(err) != http.StatusServiceUnavailable {
		t.Errorf("who asked was told %v", err)
	}
}

// The management API answers no request before all parts of the node exist.
func TestManagementComesLast(t *testing.T) {
	cfg := settings(t)
	api := freeport.Addr()
	cfg.Management.IP, cfg.Management.Port, _ = net.SplitHostPort(api)
	cfg.Prometheus.IP, cfg.Prometheus.Port = "127.0.0.1", "0"
	answers := func(within time.Duration) bool {
		r, err := (&http.Client{Timeout: within}).Get("http://" + api + "/api/overview")
		return err == nil && r.Body.Close() == nil
	}
	logs, looked := logging.New(), false
	detach := logs.Attach(slog.LevelInfo, logging.Plain, func(l logging.Line) {
		if strings.Contains(string(l.Text), "accepting prometheus requests") {
			looked = true
			if answers(100 * time.Millisecond) {
				t.Error("it answers while other parts are still made")
			}
		}
	})
	n, err := Start(t.Context(), machine.OS, cfg, logs)
	detach()
	must(t, err)
	defer n.Close()
	if !looked || !answers(0) {
		t.Error("nobody has looked, or it does not answer at all")
	}
}

// Waiting for a disk that hangs does not prevent the node from stopping.
func TestStopDoesNotWaitForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answer := make(chan struct{})
		defer close(answer)
		if err := inTime(func() { <-answer }); err == nil {
			t.Error("the disk hangs, and there is no error")
		}
		if err := inTime(func() { <-time.After(stopTimeout / 2) }); err != nil {
			t.Error("it took half the time:", err)
		}
	})
}

// An invalid shovel in the settings is reported, and neither the node nor the other shovels depend on it.
func TestInvalidStaticShovel(t *testing.T) { bubble.Run(t, testInvalidStaticShovel) }

func testInvalidStaticShovel(t *testing.T) {
	cfg := settings(t)
	cfg.Shovels = []config.Shovel{
		{Name: "bad", Definition: `{"src-uri": "amqp://", "src-queue": "a", "dest-uri": "PLACEHOLDER"}`},
		{Name: "good",
			Definition: `{"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}`},
	}
	logs := logging.New()
	var reported atomic.Bool
	running := make(chan struct{})
	started := sync.OnceFunc(func() { close(running) })
	defer logs.Attach(slog.LevelInfo, logging.Plain, func(l logging.Line) {
		switch text := string(l.Text); {
		case strings.Contains(text, "invalid shovel") && strings.Contains(text, "bad"):
			reported.Store(true)
		case strings.Contains(text, "link running"):
			started()
		}
	})()
	n, err := Start(t.Context(), bubble.Machine(t), cfg, logs)
	must(t, err)
	defer n.Close()
	if !reported.Load() {
		t.Error("the invalid shovel is not in the log")
	}
	select {
	case <-running:
	case <-time.After(3 * time.Minute):
		t.Error("no shovel runs")
	}
	if all := n.Shovels(); len(all) != 1 || all[0].Name != "good" {
		t.Errorf("the shovels are %+v, want only the valid one", all)
	}
}

// A start on a full disk deletes the reserve, in the same process too. It is made again when there is room.
func TestReserveReturns(t *testing.T) { bubble.Run(t, testReserveReturns) }

func testReserveReturns(t *testing.T) {
	n := start(t, settings(t))
	if _, err := os.Stat(n.reserve()); err != nil {
		t.Skip("needs more free disk space, for the reserve file")
	}
	if err := errors.Join(n.StopApp(), os.Remove(n.reserve()), n.StartApp()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(n.reserve()); err != nil {
		t.Error(err)
	}
}
