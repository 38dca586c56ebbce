package mgmt_test

import (
	"bufio"
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A tail is an open response with a line for each message.
type tail struct {
	t     testing.TB
	lines *bufio.Scanner
	close func() error
}

// tail opens a tail, and waits until it is ready.
func (h *host) tail(user, path string) *tail {
	h.t.Helper()
	r, _ := http.NewRequestWithContext(h.t.Context(), "GET", h.url+path, nil)
	r.SetBasicAuth(user, user)
	client := *bubble.HTTP(h.t)
	client.Timeout = wait.Limit
	res, err := client.Do(r)
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { res.Body.Close() })
	l := &tail{h.t, bufio.NewScanner(res.Body), res.Body.Close}
	l.next(`"event":"ready"`)
	return l
}

// next checks that the next line has all the parts, apart from signs of life.
func (l *tail) next(parts ...string) {
	l.t.Helper()
	for l.lines.Scan() && l.lines.Text() == `{"event":"alive"}` {
	}
	for _, part := range parts {
		if !strings.Contains(l.lines.Text(), part) {
			l.t.Fatalf("no %s in the line %s (%v)", part, l.lines.Text(), l.lines.Err())
		}
	}
}

func (h *host) publishText(exchange, key, payload string) {
	h.t.Helper()
	h.must(200, "POST", "/api/exchanges/%2F/"+exchange+"/publish",
		fmt.Sprintf(`{"routing_key": %q, "payload": %q, "payload_encoding": "string", "properties": {}}`, key, payload))
}

// A tail shows what any node routes, and takes nothing away.
func TestTailInCluster(t *testing.T) { bubble.Run(t, testTailInCluster) }

func testTailInCluster(t *testing.T) {
	needs.Protocols(t, needs.Kafka, needs.MQTT)
	hosts := three(t, openPorts)
	a, b, c := hosts[0], hosts[1], hosts[2]
	a.must(201, "PUT", "/api/queues/%2F/orders", `{"durable": true}`)
	a.must(201, "PUT", "/api/topics/%2F/clicks", `{"partitions": 2}`)
	a.produce("clicks", "k", "too early")
	queue := a.tail("guest", "/api/queues/%2F/orders/tail?path=id=7")
	topic := b.tail("guest", "/api/topics/%2F/clicks/tail")
	exchange := a.tail("guest", "/api/exchanges/%2F/amq.topic/tail?pattern=*.two")
	devices := a.tail("guest", "/api/mqtt/tail/%2F?topic=site/%2B")

	b.publishText("amq.default", "orders", `{"id": 6}`)
	c.publishText("amq.default", "orders", `{"id": 7}`)
	queue.next(`{\"id\": 7}`)
	b.awaits("/api/queues/%2F/orders", `"messages_ready":2`)
	large := b.tail("guest", "/api/queues/%2F/orders/tail?truncate=3")
	dial(t, c.amqp).Publish("", "orders", false, false, amqp.Publishing{Body: bytes.Repeat([]byte("a"), 5<<20)})
	large.next(`"payload_bytes":5242880`, `"payload":"aaa"`)
	c.produce("clicks", "k", "in time")
	topic.next(`"offset":1`, `"key":"k"`, "in time")
	device, _, err := mqttclient.DialWith(bubble.Dialer(t), c.port("mqtt"), mqttclient.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer device.Close()
	for _, name := range []string{"other/one", "site/two"} {
		device.Publish(mqttclient.Publish{Topic: []byte(name), Payload: []byte("on"), Retain: true})
	}
	devices.next(`"topic":"site/two"`, `"retain":true`)
	exchange.next(`"routing_key":"site.two"`)

	a.tail("guest", "/api/queues/%2F/orders/tail") // the user's fourth on this node
	a.must(429, "GET", "/api/queues/%2F/orders/tail", "")
	exchange.close()
	c.node.Close()
	queue.next(`"event":"warning"`, "2@test")
}

// A tail needs the right to read, for as long as it lasts.
func TestTailNeedsTheRightToRead(t *testing.T) { bubble.Run(t, testTailNeedsTheRightToRead) }

func testTailNeedsTheRightToRead(t *testing.T) {
	needs.Protocols(t, needs.Kafka, needs.MQTT)
	h := start(t, openPorts)
	h.must(201, "PUT", "/api/queues/%2F/orders", `{"durable": true}`)
	h.must(201, "PUT", "/api/topics/%2F/clicks", `{}`)
	paths := []string{
		"/api/queues/%2F/orders/tail", "/api/topics/%2F/clicks/tail", "/api/exchanges/%2F/amq.topic/tail",
		"/api/mqtt/tail/%2F",
	}
	for what, revoke := range map[string]func(){
		"permission": func() { h.addReader(".*", ".*", "^$") },
		"vhost":      func() { h.must(204, "DELETE", "/api/permissions/%2F/reader", "") },
		"user":       func() { h.must(204, "DELETE", "/api/users/reader", "") },
	} {
		t.Log("revoking the", what)
		h.addReader(".*", ".*", ".*")
		var open []*tail
		for _, path := range paths {
			open = append(open, h.tail("reader", path))
		}
		revoke()
		h.publishText("amq.default", "orders", "secret")
		h.publishText("amq.topic", "a.b", "secret")
		h.produce("clicks", "k", "secret")
		for _, l := range open {
			l.next(`"event":"error"`)
			l.lines.Scan() // until the node has ended it
		}
	}
	h.addReader(".*", ".*", "^$")
	for _, path := range paths {
		h.forbids("GET " + path)
	}

	h.addReader(".*", ".*", ".*")
	h.must(201, "PUT", "/api/topic-permissions/%2F/reader",
		`{"exchange": "amq.topic", "write": "^own", "read": "^own"}`)
	h.forbids("GET /api/mqtt/tail/%2F?topic=%23", "GET /api/exchanges/%2F/amq.topic/tail?pattern=other.*",
		`POST /api/mqtt/publish/%2F {"topic": "other/a", "payload": "", "payload_encoding": "string", "retain": true}`)
	own := h.tail("reader", "/api/mqtt/tail/%2F?topic=own/%23")
	h.publishText("amq.topic", "other.a", "secret")
	h.publishText("amq.topic", "own.a", "open")
	own.next(`"payload":"open"`)
}

// A tail stays with its queue. Another queue that takes over the name may be one that the user must not read.
func TestTailFollowsARename(t *testing.T) { bubble.Run(t, testTailFollowsARename) }

func testTailFollowsARename(t *testing.T) {
	for _, arguments := range []string{`{}`, `{"x-partitions": 2}`} {
		h := start(t, nil)
		h.must(201, "PUT", "/api/queues/%2F/orders", `{"durable": true, "arguments": `+arguments+`}`)
		h.addReader(".*", ".*", ".*")
		l := h.tail("reader", "/api/queues/%2F/orders/tail")
		h.must(200, "PATCH", "/api/queues/%2F/orders", `{"name": "archive", "no_alias": true}`)
		h.addReader(".*", ".*", "^archive$")
		h.must(201, "PUT", "/api/queues/%2F/orders", `{"durable": true}`)
		h.publishText("amq.default", "orders", "secret")
		h.publishText("amq.default", "archive", "open")
		l.next(`"payload":"open"`)
		h.must(204, "DELETE", "/api/queues/%2F/archive", "")
		h.must(201, "PUT", "/api/queues/%2F/archive", `{"durable": true}`)
		l.next(`"event":"error"`)
	}
}

// A tail has the rights of a binding, so its wildcards do not reach the topics of a user with a longer name.
func TestTailKeepsOutOfLongerNames(t *testing.T) { bubble.Run(t, testTailKeepsOutOfLongerNames) }

func testTailKeepsOutOfLongerNames(t *testing.T) {
	needs.Protocols(t, needs.Kafka, needs.MQTT)
	h := start(t, openPorts)
	const own = `{"exchange": "amq.topic", "write": "^$", "read": "^devices\\.{username}\\."}`
	h.addReader(".*", ".*", ".*")
	h.must(201, "PUT", "/api/topic-permissions/%2F/reader", own)
	l := h.tail("reader", "/api/mqtt/tail/%2F?topic=devices/reader/%23")
	h.must(201, "PUT", "/api/users/reader.2", `{"password": "p", "tags": ""}`)
	h.must(201, "PUT", "/api/permissions/%2F/reader.2", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	h.must(201, "PUT", "/api/topic-permissions/%2F/reader.2", own)
	h.publishText("amq.topic", "devices.reader.2.power", "secret")
	l.next(`"event":"error"`)
	h.forbids("GET /api/mqtt/tail/%2F?topic=devices/reader/%23", "GET /api/mqtt/tail/%2F?topic=devices/reader.2/%23",
		"GET /api/exchanges/%2F/amq.topic/tail?pattern=devices.reader.%23")
}
