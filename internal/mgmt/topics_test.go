package mgmt_test

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/kafkarequest"
	"github.com/warrenmq/warren/internal/test/needs"
	rmq "github.com/warrenmq/warren/internal/test/rocketmqclient"
	"github.com/warrenmq/warren/internal/test/wait"
)

// openPorts gives a node ports for Kafka and MQTT.
func openPorts(cfg *config.Config) {
	for _, protocol := range []string{"kafka", "mqtt"} {
		cfg.PortsOf(protocol).Listeners = []config.Listener{{Name: "test", Addr: freeport.Addr()}}
	}
}

func (h *host) port(protocol string) string {
	return h.node.Settings().PortsOf(protocol).Listeners[0].Addr
}

// awaits waits until a path has all the parts.
func (h *host) awaits(path string, parts ...string) {
	h.t.Helper()
	wait.UntilNil(h.t, path, func() error {
		a := h.do("GET", path, "")
		if i := slices.IndexFunc(parts, func(p string) bool { return !strings.Contains(a.body, p) }); i >= 0 {
			return fmt.Errorf("no %s in %d %s", parts[i], a.status, a.body)
		}
		return nil
	})
}

// addReader adds the user reader, whose permissions are patterns for configuring, writing and reading.
func (h *host) addReader(configure, write, read string) {
	h.t.Helper()
	h.do("PUT", "/api/users/reader", `{"password": "reader", "tags": "management"}`)
	h.do("PUT", "/api/permissions/%2F/reader",
		fmt.Sprintf(`{"configure":%q,"write":%q,"read":%q}`, configure, write, read))
}

// forbids checks that the user reader is refused each request, which is a method, a path and perhaps a body.
func (h *host) forbids(requests ...string) {
	h.t.Helper()
	for _, request := range requests {
		f := append(strings.SplitN(request, " ", 3), "")
		a := h.as("reader", f[0], f[1], f[2])
		if a.status/100 != 4 || !regexp.MustCompile(`(?i)access|not_authorised`).MatchString(a.body) {
			h.t.Errorf("%s: %d %s", request, a.status, a.body)
		}
	}
}

func (h *host) produce(topic, key, payload string) {
	h.t.Helper()
	h.must(200, "POST", "/api/topics/%2F/"+topic+"/publish",
		fmt.Sprintf(`{"key": %q, "payload": %q, "payload_encoding": "base64", "properties": {}}`,
			key, base64.StdEncoding.EncodeToString([]byte(payload))))
}

func TestTopicAsAWhole(t *testing.T) { bubble.Run(t, testTopicAsAWhole) }

func testTopicAsAWhole(t *testing.T) {
	needs.Protocols(t, needs.Kafka, needs.MQTT)
	hosts := three(t, openPorts)
	a, b, c := hosts[0], hosts[1], hosts[2]
	const path = "/api/topics/%2F/clicks"
	for _, body := range []string{
		`{"partitions": 0}`, `{"replicas": 4}`, `{"config": {"retention.ms": "soon"}}`,
		`{"config": {"none": 1}}`, `{"a": 1}`,
	} {
		a.must(400, "PUT", path, body)
	}
	a.must(201, "PUT", path, `{"partitions": 3, "config": {"retention.ms": 60000000}}`)
	a.must(409, "PUT", path, `{}`)
	for i := range 9 {
		b.produce("clicks", fmt.Sprint("user-", i), "click")
	}
	c.awaits(path, `"partitions":3`, `"partitions_online":3`, `"messages":9`, `"retention_ms":60000000`)
	c.awaits("/api/queues?hide_parts=true", "[]")
	c.awaits("/api/topology/%2F", `"nodes":[{"kind":"exchange","name":"clicks"`, `"edges":[]`)

	b.must(400, "PATCH", path, `{"partitions": 2}`)
	b.must(204, "PATCH", path, `{"partitions": 4, "config": {"retention.ms": null, "retention.bytes": 5000000}}`)
	a.awaits(path, `"partitions":4`, `"retention_bytes":5000000`)
	if got := kafkarequest.Dial(t, c.port("kafka")).Setting("clicks", "retention.bytes"); got != "5000000" {
		t.Errorf("Kafka's clients see retention.bytes=%s", got)
	}

	a.addReader("^$", "^$", "^$")
	a.forbids("PUT /api/topics/%2F/other {}", "PATCH "+path+` {"partitions": 5}`, "DELETE "+path,
		"GET "+path+"/messages", "GET "+path+"/tail",
		"POST "+path+`/publish {"payload": "", "payload_encoding": "string", "properties": {}}`)

	c.must(204, "DELETE", path, "")
	a.awaits("/api/queues", "[]")
	a.must(404, "GET", "/api/exchanges/%2F/clicks", "")
	a.must(201, "PUT", path, `{}`)
}

func TestSearchTopic(t *testing.T) { bubble.Run(t, testSearchTopic) }

func testSearchTopic(t *testing.T) {
	needs.Protocols(t, needs.Kafka, needs.MQTT)
	hosts := three(t, openPorts)
	hosts[0].must(201, "PUT", "/api/topics/%2F/clicks", `{"partitions": 3}`)
	for i := range 12 {
		hosts[0].produce("clicks", fmt.Sprint("user-", i%4), fmt.Sprintf(`{"n": %d, "user": {"id": %d}}`, i, i%3))
		time.Sleep(time.Minute)
	}
	hosts[0].produce("clicks", "binary", "\u0008\u0007") // field 1 of Protobuf
	type page struct {
		Messages []struct {
			Payload string
			Decoded struct{ JSON string }
		}
		Next string
	}
	for query, want := range map[string]string{
		"":                            `{"1":7} 11 10 9 8 7 6 5 4 3 2 1 0`,
		"key=user-1":                  "9 5 1",
		"path=user.id=2":              "11 8 5 2",
		"path=user.id=2&key=user-1":   "5",
		"path=1=7":                    `{"1":7}`,
		"from=330s&until=150s":        "9 8 7",
		`filter={"body":"\"n\": 10"}`: "10",
		"key=nobody":                  "",
	} {
		var got []string
		for next, more := "", true; more; more = next != "" {
			q := url.Values{"count": {"2"}, "next": {next}}
			for pair := range strings.SplitSeq(query, "&") {
				if name, value, ok := strings.Cut(pair, "="); ok {
					q.Set(name, value)
				}
			}
			p := parse[page](t, hosts[2].must(200, "GET", "/api/topics/%2F/clicks/messages?"+q.Encode(), "").body)
			for _, m := range p.Messages {
				n, _, _ := strings.Cut(strings.TrimPrefix(m.Payload, `{"n": `), ",")
				got = append(got, cmp.Or(m.Decoded.JSON, n))
			}
			next = p.Next
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s finds %v, want %s", query, got, want)
		}
	}
	for _, query := range []string{"path=a[", "partition=3", "next=x", "from=soon", "count=0", "kye=a"} {
		hosts[1].must(400, "GET", "/api/topics/%2F/clicks/messages?"+query, "")
	}
}

func TestGroupsOfAllKinds(t *testing.T) { bubble.Run(t, testGroupsOfAllKinds) }

func testGroupsOfAllKinds(t *testing.T) {
	needs.Protocols(t, needs.Kafka, needs.MQTT)
	h := start(t, openPorts)
	k := kafkarequest.Dial(t, h.port("kafka"))
	k.CreateTopic("orders", 2)
	producer := k.NewProducer()
	k.Produce("orders", 0, producer, 0, "a", "b")
	time.Sleep(2 * time.Hour)
	k = kafkarequest.Dial(t, h.port("kafka")) // an idle connection is closed
	k.Produce("orders", 0, producer, 2, "c", "d", "e")
	k.Commit("billing", "orders", 0, 1)
	h.must(201, "PUT", "/api/queues/%2F/audit",
		`{"durable": true, "arguments": {"x-subscribe": "orders-0", "x-stream-offset": "next"}}`)
	h.awaits("/api/groups?columns=name,kind,lag",
		`[{"name":"audit","kind":"subscription","lag":0},{"name":"billing","kind":"kafka","lag":4}]`)
	const billing = "/api/groups/%2F/kafka/billing"
	if age := parse[map[string]any](t, h.must(200, "GET", billing, "").body)["lag_seconds"]; age.(float64) < 7200 {
		t.Errorf("the lag is %v seconds", age)
	}

	reset := func(status int, path, body, want string) {
		t.Helper()
		if a := h.must(status, "POST", path+"/reset", body); !strings.Contains(a.body, want) {
			t.Errorf("%s: %s, want %s", body, a.body, want)
		}
	}
	committed := func(want int64) {
		t.Helper()
		if got := k.Committed("billing", "orders", 0); got != want {
			t.Errorf("the offset is %d, want %d", got, want)
		}
	}
	reset(200, billing, `{"to": "next", "dry_run": true}`, `"repeated":0,"skipped":4`)
	h.must(400, "POST", billing+"/reset?dry_run=true", `{"to": "next"}`)
	reset(400, billing, `{"to": "soon"}`, "to must be")
	reset(400, billing, `{"to": "first", "topic": "other"}`, "no position")
	h.addReader("^$", "^$", "^$")
	if a := h.as("reader", "POST", billing+"/reset", `{"to": "first"}`); a.status/100 != 4 {
		t.Errorf("a user without permissions resets the group: %d %s", a.status, a.body)
	}
	h.forbids(`POST /api/groups/%2F/subscription/audit/reset {"to": "first"}`)
	committed(1)
	reset(200, billing, `{"to": "1h"}`, `"offset":1,"new_offset":2`)
	committed(2)
	reset(200, "/api/groups/%2F/subscription/audit", `{"to": "1h"}`, `"repeated":3`)
	h.awaits("/api/groups/%2F/subscription/audit", `"lag":3`)
	k.Join("billing", "orders", 0, 1)
	reset(409, billing, `{"to": "first"}`, "members")
	h.must(409, "DELETE", billing, "")
	h.must(400, "DELETE", "/api/groups/%2F/subscription/audit", "")
	k.Commit("gone", "orders", 0, 1)
	h.must(204, "DELETE", "/api/groups/%2F/kafka/gone", "")
	h.must(404, "DELETE", "/api/groups/%2F/kafka/gone", "")
	committed(2)

	k.Fetch("orders", 0, 2)
	h.awaits("/api/topics/%2F/orders", `"publish":5`, `"deliver_get":`)
	type traffic struct {
		Publish int
		Sent    int `json:"deliver_get"`
	}
	wait.Until(t, "the overview counts Kafka's traffic", func() bool {
		overview := parse[struct{ Protocols map[string]traffic }](t, h.do("GET", "/api/overview", "").body)
		return overview.Protocols["kafka"].Publish == 5 && overview.Protocols["kafka"].Sent >= 2
	})
}

func TestRocketMQGroups(t *testing.T) { bubble.Run(t, testRocketMQGroups) }

func testRocketMQGroups(t *testing.T) {
	needs.Protocols(t, needs.RocketMQ)
	hosts := three(t, func(cfg *config.Config) {
		cfg.PortsOf("rocketmq").Listeners = []config.Listener{{Name: "test", Addr: freeport.Addr()}}
	})
	const billing, toFirst = "/api/groups/%2F/rocketmq/billing", `{"to": "first"}`
	h, c := hosts[0], rmq.Dial(t, hosts[1].port("rocketmq"))
	c.Must(t, rmq.CreateTopic("orders", 2))
	for range 3 {
		c.Must(t, rmq.Send("orders", 0, "order", nil))
	}
	c.Must(t, rmq.Join("worker", "billing", rmq.Subscription{Topic: "orders"}))
	c.Must(t, rmq.SendBack("billing", c.Must(t, rmq.Pull("billing", "orders", 0, 0, 0)).Messages()[0], -1))
	c.Must(t, rmq.Commit("billing", "orders", 0, 1))
	for _, h := range hosts {
		h.awaits(billing, `"members":1,"topics":["orders"],"lag":2`, `"client":"worker"`,
			`"dead_letter_topic":"%DLQ%billing","dead_letters":1`)
		h.must(409, "POST", billing+"/reset", toFirst)
		h.must(409, "DELETE", billing, "")
	}
	h.awaits("/api/groups/%2F?topic=orders", `"kind":"rocketmq"`)
	h.awaits("/api/stream/lag", `"kind":"rocketmq_group"`)
	c.Must(t, rmq.Leave("worker", "billing"))

	h.addReader(".*", ".*", "^orders")
	for _, h := range hosts {
		for _, path := range []string{"/api/groups", "/api/stream/lag", billing} {
			if a := h.as("reader", "GET", path, ""); strings.Contains(a.body, "billing") {
				t.Errorf("%s shows a group that the user may not use: %s", path, a.body)
			}
		}
	}
	h.addReader("^$", "^$", "^billing$")
	h.forbids("DELETE "+billing, "POST "+billing+"/reset "+toFirst)
	h.must(200, "POST", billing+"/reset", toFirst)
	if got := c.Must(t, rmq.QueryOffset("billing", "orders", 0)).Fields["offset"]; got != "0" {
		t.Errorf("the offset is %q after the reset", got)
	}
	h.addReader("^billing$", "^$", "^billing$")
	if a := h.as("reader", "DELETE", billing, ""); a.status != 204 {
		t.Errorf("the deletion has %d %s", a.status, a.body)
	}
	h.must(404, "DELETE", billing, "")
	h.must(200, "GET", "/api/topics/%2F/%25DLQ%25billing", "")
}
