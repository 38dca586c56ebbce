package amqp091

import (
	"log/slog"
	"net"
	"net/netip"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/long"
)

// A record collects a server's log lines, without times, and with all pids and ports replaced by fixed numbers.
type record struct {
	log   *logging.Log
	mu    sync.Mutex
	lines []string
	more  chan struct{}
}

var numbers = regexp.MustCompile(`(<0\.)\d+(\.0>)|(127\.0\.0\.1:)\d+`)

func newRecord() *record {
	r := &record{log: logging.New(), more: make(chan struct{}, 1)}
	r.log.Attach(slog.LevelInfo, logging.Plain, func(l logging.Line) {
		r.mu.Lock()
		defer r.mu.Unlock()
		for line := range strings.Lines(string(l.Text)) {
			line = strings.TrimSpace(line)
			r.lines = append(r.lines, numbers.ReplaceAllString(line[strings.IndexByte(line, '['):], "$1${3}1$2"))
		}
		select {
		case r.more <- struct{}{}:
		default:
		}
	})
	return r
}

// until returns the lines so far once one of them holds text, and forgets them.
func (r *record) until(t *testing.T, text string) string {
	t.Helper()
	late := time.After(testTimeout)
	for {
		r.mu.Lock()
		all := strings.Join(r.lines, "\n")
		if strings.Contains(all, text) {
			r.lines = nil
			r.mu.Unlock()
			return all
		}
		r.mu.Unlock()
		select {
		case <-r.more:
		case <-late:
			t.Fatalf("%q is not logged, but\n%s", text, all)
		}
	}
}

// The lines match those of RabbitMQ 3.13.7 for the same clients, except that its "Channel error" has the channel's pid.
func TestLog(t *testing.T) {
	const (
		accepting = "[info] <0.1.0> accepting AMQP connection <0.1.0> (127.0.0.1:1 -> 127.0.0.1:1)\n"
		granted   = "[info] <0.1.0> connection <0.1.0> (127.0.0.1:1 -> 127.0.0.1:1): " +
			"user 'guest' authenticated and granted access to vhost '/'\n"
		closing = "closing AMQP connection <0.1.0> (127.0.0.1:1 -> 127.0.0.1:1, vhost: '/', user: 'guest')"
	)
	r := newRecord()
	h := start(t, func(o *options) {
		o.Options.Log = r.log.Logger()
		o.Proxies.Trusted = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")} // which may have a header, or not
	})
	url := func(login string) string { return "amqp://" + login + "@" + h.addr + "/" }
	for _, tt := range []struct {
		name string
		do   func()
		want string
	}{
		{"a client with a name", func() {
			named := client.Table{"connection_name": "bill\ning"}
			c, err := client.DialConfig(url("guest:guest"), client.Config{Properties: named})
			must(t, err)
			must(t, c.Close())
		}, accepting + "[info] <0.1.0> connection <0.1.0> (127.0.0.1:1 -> 127.0.0.1:1) " +
			"has a client-provided name: bill?ing\n" +
			"[info] <0.1.0> connection <0.1.0> (127.0.0.1:1 -> 127.0.0.1:1 - bill?ing): " +
			"user 'guest' authenticated and granted access to vhost '/'\n" +
			"[info] <0.1.0> closing AMQP connection <0.1.0> " +
			"(127.0.0.1:1 -> 127.0.0.1:1 - bill?ing, vhost: '/', user: 'guest')"},
		{"one that goes without a word", func() { h.raw().c.Close() },
			accepting + granted + "[warning] <0.1.0> " + closing + ":\n" +
				"[warning] <0.1.0> client unexpectedly closed TCP connection"},
		{"a wrong password", func() { h.refused("guest", "x") },
			accepting + "[error] <0.1.0> Error on AMQP connection <0.1.0> " +
				"(127.0.0.1:1 -> 127.0.0.1:1, state: starting):\n" +
				"[error] <0.1.0> PLAIN login refused: user 'guest' - invalid credentials\n" +
				"[info] <0.1.0> closing AMQP connection <0.1.0> (127.0.0.1:1 -> 127.0.0.1:1)"},
		{"a vhost that is not there", func() { client.Dial(url("guest:guest") + "nope") },
			accepting + "[error] <0.1.0> Error on AMQP connection <0.1.0> " +
				"(127.0.0.1:1 -> 127.0.0.1:1, user: 'guest', state: opening):\n" +
				"[error] <0.1.0> vhost nope not found\n" +
				"[info] <0.1.0> closing AMQP connection <0.1.0> " +
				"(127.0.0.1:1 -> 127.0.0.1:1, vhost: 'none', user: 'guest')"},
		{"a channel error", func() {
			c, err := client.Dial(url("guest:guest"))
			must(t, err)
			ch, err := c.Channel()
			must(t, err)
			ch.QueueDeclarePassive("nope", false, false, false, false, nil)
			must(t, c.Close())
		}, accepting + granted + "[error] <0.1.0> Channel error on connection <0.1.0> " +
			"(127.0.0.1:1 -> 127.0.0.1:1, vhost: '/', user: 'guest'), channel 1:\n" +
			"[error] <0.1.0> operation queue.declare caused a channel exception not_found: " +
			"no queue 'nope' in vhost '/'\n[info] <0.1.0> " + closing},
		{"another declaration", func() {
			c, err := client.Dial(url("guest:guest"))
			must(t, err)
			ch, err := c.Channel()
			must(t, err)
			ch.ExchangeDeclare("x", "direct", false, false, false, false, nil)
			ch.ExchangeDeclare("x", "topic", false, false, false, false, nil)
			must(t, c.Close())
		}, accepting + granted + "[error] <0.1.0> Channel error on connection <0.1.0> " +
			"(127.0.0.1:1 -> 127.0.0.1:1, vhost: '/', user: 'guest'), channel 1:\n" +
			"[error] <0.1.0> operation exchange.declare caused a channel exception precondition_failed: " +
			"inequivalent arg 'type' for exchange 'x' in vhost '/': received 'topic' but current is 'direct'\n" +
			"[error] <0.1.0> This connection declared the 'received' value, but a declaration cannot change an " +
			"existing exchange. Declare the 'current' value, or use another name.\n[info] <0.1.0> " + closing},
		{"a connection error", func() {
			c := h.raw()
			c.open(1)
			c.send(1, &amqp.ChannelOpen{})
			c.flush()
			c.tryMethod()
			c.send(0, &amqp.ConnectionCloseOk{})
			c.flush()
		}, accepting + granted + "[error] <0.1.0> Error on AMQP connection <0.1.0> " +
			"(127.0.0.1:1 -> 127.0.0.1:1, vhost: '/', user: 'guest', state: running), channel 1:\n" +
			"[error] <0.1.0>  operation channel.open caused a connection exception channel_error: " +
			"\"second 'channel.open' seen\"\n[info] <0.1.0> " + closing},
		{"another protocol", func() {
			c, err := net.Dial("tcp", h.addr)
			must(t, err)
			defer c.Close()
			c.Write([]byte("GET / HTTP/1.1\r\n\r\n"))
			c.Read(make([]byte, 8))
		}, accepting + "[error] <0.1.0> closing AMQP connection <0.1.0> (127.0.0.1:1 -> 127.0.0.1:1):\n" +
			"[error] <0.1.0> {bad_header,<<...>>} the client uses HTTP"},
	} {
		tt.do()
		last := tt.want[strings.LastIndexByte(tt.want, '\n')+1:]
		if got := r.until(t, last); got != tt.want {
			t.Errorf("%s:\n%s\nwant\n%s", tt.name, got, tt.want)
		}
	}
	for linger := range 2 { // a port check is not logged; HAProxy ends it with a reset
		c, err := net.Dial("tcp", h.addr)
		must(t, err)
		c.(*net.TCPConn).SetLinger(linger)
		c.Close()
	}
	h.close()
	if len(r.lines) > 0 {
		t.Errorf("a look at the port is logged:\n%s", strings.Join(r.lines, "\n"))
	}
}

// refused tries to log in as a client that supports connection.close at login, and waits for it.
func (h *host) refused(user, password string) {
	h.t.Helper()
	c, err := net.Dial("tcp", h.addr)
	must(h.t, err)
	defer c.Close()
	r := &raw{t: h.t, c: c, out: []byte(amqp.ProtocolHeader)}
	r.send(0, &amqp.ConnectionStartOk{Mechanism: "PLAIN", Response: "\x00" + user + "\x00" + password, Locale: "en_US",
		ClientProperties: amqp.Table{{Name: "capabilities",
			Value: amqp.Table{{Name: "authentication_failure_close", Value: true}}}}})
	r.flush()
	r.until(0, &amqp.ConnectionClose{})
}

// A client that is refused again and again is logged a few times.
func TestRepeatedErrorsAreSuppressed(t *testing.T) {
	long.SkipIfShort(t)
	r := newRecord()
	h := start(t, func(o *options) { o.Options.Log = r.log.Logger() })
	for range 20 {
		h.refused("app", "wrong")
	}
	h.close()
	got := strings.Join(r.lines, "\n")
	refused, accepted := strings.Count(got, "login refused"), strings.Count(got, "accepting")
	if refused != 3 || accepted != 3 {
		t.Errorf("%d connections are introduced for %d refusals:\n%s", accepted, refused, got)
	}
}
