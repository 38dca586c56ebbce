package node

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mgmt/control"
	"github.com/warrenmq/warren/internal/test/bubble"
)

// operator returns a client with full access to n.
func operator(t *testing.T, n *Node) *client.Client {
	t.Helper()
	options := client.Options{Dir: n.cfg.DataDir}
	if n.machine.Shared { // a bubble has no Unix sockets, so the operator logs in
		l, err := n.machine.Network.Listen(net.ListenConfig{}, "127.0.0.1:0")
		must(t, err)
		server := control.Serve(l, n, n.log)
		t.Cleanup(func() { server.Close(t.Context()) })
		options = client.Options{URL: "http://guest:guest@" + l.Addr().String(), Dial: bubble.Dialer(t)}
	}
	c, err := client.New(options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestSuspendAndDrain(t *testing.T) { bubble.Run(t, testSuspendAndDrain) }

func testSuspendAndDrain(t *testing.T) {
	n := start(t, settings(t))
	op, uri := operator(t, n), "amqp://guest:guest@"+n.Addrs()[0].String()+"/"
	do := func(what string) {
		t.Helper()
		must(t, op.Post(t.Context(), "/warren/"+what, nil, nil))
	}
	there := dial(t, n)

	do("suspend-listeners")
	do("suspend-listeners")
	if _, err := bubble.DialAMQP(t, uri); err == nil {
		t.Error("a node accepts clients while its listeners are suspended")
	}
	if _, err := there.QueueDeclare("", false, false, true, false, nil); err != nil {
		t.Errorf("a client that was there lost its connection: %v", err)
	}
	do("resume-listeners")
	do("resume-listeners")
	there = dial(t, n)

	closed := there.NotifyClose(make(chan *amqp.Error, 1))
	do("drain")
	if e := <-closed; e == nil || e.Reason != "CONNECTION_FORCED - Node was put into maintenance mode" {
		t.Errorf("a drained node's client was told %v", e)
	}
	if _, err := bubble.DialAMQP(t, uri); err == nil || !n.Draining() {
		t.Error("a drained node accepts clients")
	}
	do("revive")
	dial(t, n)
	if n.Draining() {
		t.Error("a revived node is in maintenance")
	}
}

func TestShutdown(t *testing.T) { bubble.Run(t, testShutdown) }

func testShutdown(t *testing.T) {
	n := start(t, settings(t))
	op := operator(t, n)
	for range 2 {
		must(t, op.Post(t.Context(), "/warren/shutdown", nil, nil))
	}
	<-n.Ended()
}

func TestAlarmsByHand(t *testing.T) { bubble.Run(t, testAlarmsByHand) }

func testAlarmsByHand(t *testing.T) {
	n := start(t, settings(t))
	op := operator(t, n)
	for _, tt := range []struct {
		method, path, body string
		status             int // of the refusal, 0 if it is none
		memory, disk       bool
	}{
		{"PUT", "alarms/memory", "", 0, true, false},
		{"PUT", "alarms/disk", "", 0, true, true},
		{"DELETE", "alarms/memory", "", 0, false, true},
		{"DELETE", "alarms/disk", "", 0, false, false},
		{"PUT", "alarms/patience", "", 404, false, false},
		{"PUT", "memory-high-watermark", `{"relative":0.000000001}`, 0, true, false},
		{"PUT", "memory-high-watermark", `{"absolute":"200GB"}`, 0, false, false},
		{"PUT", "memory-high-watermark", `{"relative":1.5}`, 400, false, false},
		{"PUT", "memory-high-watermark", `{"absolute":"much"}`, 400, false, false},
		{"PUT", "memory-high-watermark", `{}`, 400, false, false},
		{"PUT", "disk-free-limit", `{"absolute":"1000000TB"}`, 0, false, true},
		{"PUT", "disk-free-limit", `{"relative":0}`, 0, false, false},
		{"PUT", "disk-free-limit", `{"relative":"x"}`, 400, false, false},
	} {
		request := client.Request{Method: tt.method, Path: "/warren/" + tt.path, In: strings.NewReader(tt.body)}
		err := op.Do(t.Context(), request)
		r := n.broker.Alarms.Resources()
		if client.Refused(err) != tt.status || err != nil && tt.status == 0 || r.MemoryAlarm != tt.memory ||
			r.DiskAlarm != tt.disk {
			t.Errorf("%s %s %s: %v, alarms %v %v; want %d, %v %v",
				tt.method, tt.path, tt.body, err, r.MemoryAlarm, r.DiskAlarm, tt.status, tt.memory, tt.disk)
		}
	}
}

func TestLogIsFollowed(t *testing.T) { bubble.Run(t, testLogIsFollowed) }

func testLogIsFollowed(t *testing.T) {
	n := start(t, settings(t))
	op := operator(t, n)
	n.log.Warn("one")
	var out bytes.Buffer
	must(t, op.Do(t.Context(), client.Request{Path: "/warren/log?lines=1", Out: &out}))
	if !strings.HasSuffix(out.String(), " one\n") || strings.Count(out.String(), "\n") != 1 {
		t.Errorf("the last line is %q", out.String())
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r, w := io.Pipe()
	ended := make(chan error, 1)
	go func() { // ends when the request is given up
		ended <- op.Do(ctx, client.Request{Path: "/warren/log?lines=1&follow=true", Out: w})
	}()
	line := make([]byte, 1000)
	for _, want := range []string{" one\n", " two\n"} {
		k, err := r.Read(line)
		if err != nil || !strings.HasSuffix(string(line[:k]), want) {
			t.Errorf("read %q, %v, want %q", line[:k], err, want)
		}
		n.log.Warn("two")
	}
	cancel()
	r.Close()
	<-ended
}

func TestWhoMayLogIn(t *testing.T) { bubble.Run(t, testWhoMayLogIn) }

func testWhoMayLogIn(t *testing.T) {
	n := start(t, settings(t))
	op := operator(t, n)
	for _, tt := range []struct {
		password string
		status   int
	}{{"guest", 0}, {"wrong", http.StatusForbidden}} {
		login := map[string]any{"username": "guest", "password": tt.password}
		err := op.Post(t.Context(), "/warren/authenticate", login, nil)
		if client.Refused(err) != tt.status {
			t.Errorf("password %s: %v, want %d", tt.password, err, tt.status)
		}
	}
	var now struct {
		Users []string `json:"loopback_users"`
	}
	for _, want := range [][]string{{"guest"}, {}, {"ann", "guest"}} {
		must(t, op.Put(t.Context(), "/warren/settings", map[string]any{"loopback_users": want}),
			op.Get(t.Context(), "/warren/settings", &now))
		if strings.Join(now.Users, " ") != strings.Join(want, " ") {
			t.Errorf("%v after setting %v", now.Users, want)
		}
	}
	err := op.Put(t.Context(), "/warren/settings", map[string]any{"loopback_users": "guest"})
	if client.Refused(err) != http.StatusBadRequest {
		t.Errorf("users that are no list: %v", err)
	}
}
