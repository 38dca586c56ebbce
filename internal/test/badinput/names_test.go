package badinput

import (
	"crypto/tls"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/test/providers"
	"github.com/warrenmq/warren/internal/test/wait"
)

// watchEvents returns a function that takes the events since its last call, as JSON.
func (b *broker) watchEvents() (events func() string) {
	b.api("PUT", "queues/%2F/events", "{}")
	b.api("POST", "bindings/%2F/e/amq.rabbitmq.event/q/events", `{"routing_key": "#"}`)
	return func() (all string) {
		b.api("PUT", "users/last-event", `{"password": "p", "tags": ""}`)
		wait.Until(b.t, "the last event", func() bool {
			all += b.api("POST", "queues/%2F/events/get",
				`{"count": 10000, "ackmode": "ack_requeue_false", "encoding": "auto"}`)
			return strings.Contains(all, "last-event")
		})
		b.api("DELETE", "users/last-event", "")
		return all
	}
}

// Each protocol gets its handshake with a wrong password, and with a secret in each place in turn.
func TestInputBeforeLoginIsNotQuoted(t *testing.T) {
	b := start(t, fmt.Sprintf(`warren.proxy_protocol.trusted.1 = 127.0.0.1
listeners.ssl.default = 127.0.0.1:0
management.ssl.ip = 127.0.0.1
management.ssl.port = 0
ssl_options.certfile = %s
ssl_options.keyfile = %s
anonymous_login_user = none
web_mqtt.allow_origins.1 = https://own`,
		providers.Certificate("server_cert.pem"), providers.Certificate("server_key.pem")))
	events := b.watchEvents()
	const secret = "ZZZZZ"
	clients := 0
	try := func(prefix, input string) {
		if prefix != "management." && !strings.HasPrefix(input, "PROXY") {
			clients++ // the log leaves out the repeated errors of an address
			input = fmt.Sprintf("PROXY TCP4 10.0.%d.%d 10.0.0.1 1 2\r\n", clients/20/256, clients/20%256) + input
		}
		c := b.send(prefix, input+"\n") // a PROXY header without its end would wait for the timeout
		c.CloseWrite()
		b.awaitClose(c)
	}
	for prefix, handshakes := range map[string][]func(hello) string{
		"":        {func(h hello) string { return h.amqp091() }, hello.amqp10},
		"stream.": {hello.stream}, "mqtt.": {hello.mqtt}, "stomp.": {hello.stomp}, "kafka.": {hello.kafka},
		"rocketmq.": {hello.rocketMQ},
		"web_mqtt.": {func(hello) string {
			return "GET /ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
				"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n" +
				"Origin: https://own\r\nSec-WebSocket-Protocol: mqtt\r\n\r\n"
		}, func(hello) string { return "PROXY TCP4 10.1.0.1 10.0.0.1 1 2\r\n" }},
	} {
		for _, handshake := range handshakes {
			try(prefix, handshake(hello{"vhost:" + secret, secret, secret}))
			try(prefix, handshake(hello{"guest", secret, secret}))
			for at := range len(handshake(hello{"000000", "wrong", "client"})) {
				input := handshake(hello{fmt.Sprintf("%06d", clients), "wrong", "client"}) // a new user is not delayed
				try(prefix, input[:at]+secret+input[min(at+len(secret), len(input)):])
			}
		}
	}
	try("management.", "GET /api/overview HTTP/1.1\r\nHost: h\r\nAuthorization: Basic WlpaWlo6WlpaWlo=\r\n\r\n")
	for _, l := range b.Listeners() {
		if l.Certificates != nil {
			config := &tls.Config{ServerName: secret, NextProtos: []string{secret}}
			if c, err := tls.Dial("tcp", l.Addr.String(), config); err == nil {
				c.Close()
			}
		}
	}
	all := events()
	b.Close()
	quotes := regexp.MustCompile(`.{0,200}((?i)zzz|90,90,90|5a ?5a ?5a).{0,50}`) // also as numbers
	for _, line := range quotes.FindAllString(b.logged()+all, 20) {
		t.Error(line)
	}
	for _, want := range []string{"user 'guest' - invalid credentials", "user '(unknown)' - invalid credentials"} {
		if !strings.Contains(b.logged(), want) || !strings.Contains(all, want) {
			t.Errorf("the log or the events lack %q", want)
		}
	}
}

func TestNamesAreBounded(t *testing.T) {
	b := start(t, "initial_frame_max = 60000")
	events := b.watchEvents()
	long := strings.Repeat("x", 20_000)
	h := hello{"guest", "guest", long}
	b.await(b.send("", h.amqp091(amqp.Field{Name: "many", Value: make(amqp.Array, 20_000)})+methods(1,
		&amqp.ChannelOpen{}, &amqp.QueueDeclare{Queue: "\xff"}, &amqp.QueueDeclare{Queue: "\xfe"},
		&amqp.BasicConsume{ConsumerTag: "tag", Arguments: amqp.Table{{Name: "a", Value: long}}})), "tag")
	b.await(b.send("", h.amqp10()+performatives(&amqp10.Begin{IncomingWindow: 9},
		&amqp10.Attach{Name: long + "end", InitialDeliveryCount: amqp10.Some[uint32](0),
			Target: amqp10.Encode(&amqp10.Target{Address: "/exchanges/amq.direct"})})), "end")
	b.api("PUT", "vhosts/"+url.PathEscape(strings.Repeat("v", 255)), "{}")
	seen := map[string]string{
		"connections": b.api("GET", "connections", ""), "consumers": b.api("GET", "consumers", ""),
		"events": events(), "log": b.logged(),
	}
	for _, name := range regexp.MustCompile(`"name":"(127[^"]*)"`).FindAllStringSubmatch(seen["connections"], -1) {
		seen["sessions"] += b.api("GET", "connections/"+url.PathEscape(name[1])+"/sessions", "")
	}
	for where, text := range seen {
		if !strings.Contains(text, long[:200]) || strings.Contains(text, long[:5000]) ||
			strings.Count(text, "undefined") > 1000 {
			t.Errorf("%s: %d bytes, which begin with %.200s", where, len(text), text)
		}
	}
	page := b.request("GET", "prometheus.", "/metrics/per-object", "")
	series := regexp.MustCompile(`rabbitmq_queue_messages\{.*queue="\?~.*\}`).FindAllString(page, -1)
	if !utf8.ValidString(page) || len(series) != 2 || series[0] == series[1] {
		t.Errorf("the metrics are not UTF-8, or the queues have the series %q", series)
	}
}

func TestRefusedRequestsDoNotFillTheLog(t *testing.T) {
	b := start(t, "")
	for range 5 {
		b.awaitClose(b.send("management.", "GET /api/overview HTTP/1.0\r\nAuthorization: Bearer wrong\r\n\r\n"))
	}
	if n := strings.Count(b.logged(), "HTTP access denied"); n != 1 {
		t.Errorf("five equal refusals give %d lines", n)
	}
}
