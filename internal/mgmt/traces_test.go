package mgmt_test

import (
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A tale is a traced message as shown by the API.
type tale struct {
	ID          string   `json:"id"`
	Exchange    string   `json:"exchange"`
	MessageID   string   `json:"message_id"`
	Payload     string   `json:"payload"`
	SilentNodes []string `json:"silent_nodes"`
	Queues      []struct {
		Name, State string
		Client      string `json:"user_provided_name"`
	} `json:"queues"`
	Steps []struct {
		What, Queue, Node, Connection, User string
		Queues                              []string
	} `json:"steps"`
}

// tales returns the messages found by a value with all details, oldest first.
func tales(h *host, value string) (all []tale) {
	h.t.Helper()
	a := h.must(200, "GET", "/api/traced-messages/%2F?value="+url.QueryEscape(value), "")
	found := parse[struct{ Messages []tale }](h.t, a.body)
	for _, m := range slices.Backward(found.Messages) {
		all = append(all, parse[tale](h.t, h.must(200, "GET", "/api/traced-messages/%2F/"+m.ID, "").body))
	}
	return all
}

// in returns the steps of the message in a queue, separated by spaces.
func (s *tale) in(queue string) string {
	var out []string
	for _, step := range s.Steps {
		if step.Queue == queue {
			out = append(out, step.What)
		}
	}
	return strings.Join(out, " ")
}

func (s *tale) states() map[string]string {
	out := map[string]string{}
	for _, q := range s.Queues {
		out[q.Name] = q.State
	}
	return out
}

func take(t *testing.T, from <-chan amqp.Delivery) amqp.Delivery {
	t.Helper()
	d, ok := <-from
	if !ok {
		t.Fatal("the consumer is gone")
	}
	return d
}

// TestTrace traces one message in two queues: in one it is requeued, rejected, dead-lettered and then moved by a
// shovel, in the other it expires.
func TestTrace(t *testing.T) { bubble.Run(t, testTrace) }

func testTrace(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/traces/%2F/orders", `{"exchanges": "^orders$", "queues": "^a", "max_payload_bytes": 3}`)
	h.must(204, "PUT", "/api/traces/%2F/orders",
		`{"vhost": "/", "name": "orders", "exchanges": "^orders$", "queues": "^a", "max_payload_bytes": 4}`)
	ch := dial(t, h.amqp)
	declareOrders(t, ch)
	publish := func(exchange, key, id string) {
		t.Helper()
		m := amqp.Publishing{MessageId: id, CorrelationId: "of " + id, DeliveryMode: 2,
			Headers: amqp.Table{"order": int32(42)}, Body: []byte("a body")}
		if err := ch.Publish(exchange, key, false, false, m); err != nil {
			t.Fatal(err)
		}
	}
	publish("orders", "", "m1")
	publish("", "another", "m2") // through an exchange that the trace does not include
	got, err := ch.Consume("a1", "tag", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, requeue := range []bool{true, false} {
		d := take(t, got)
		if err := d.Reject(requeue); err != nil {
			t.Fatal(err)
		}
	}
	h.must(201, "PUT", "/api/parameters/shovel/%2F/mover",
		`{"value": {"src-uri": "amqp://", "src-queue": "dead", "dest-uri": "amqp://", "dest-queue": "moved"}}`)

	want := map[string]string{"a1": "rejected", "a2": "expired", "dead": "forwarded"}
	wait.UntilNil(t, "the expected response", func() error {
		if s := tales(h, "m1"); len(s) != 1 || !reflect.DeepEqual(s[0].states(), want) {
			return fmt.Errorf("%+v, want one message that is %v", s, want)
		}
		return nil
	})
	s := tales(h, "42")[0]
	for queue, want := range map[string]string{
		"a1": "queued delivered requeued delivered rejected", "a2": "queued expired", "dead": "queued delivered acked",
	} {
		if got := s.in(queue); got != want {
			t.Errorf("in %s: %s, want %s", queue, got, want)
		}
	}
	first := s.Steps[0]
	slices.Sort(first.Queues)
	if first.What != "published" || !slices.Equal(first.Queues, []string{"a1", "a2"}) ||
		first.User != "guest" || first.Connection == "" {
		t.Errorf("it began with %+v", first)
	}
	if s.MessageID != "m1" || s.Exchange != "orders" || s.Payload != "a bo" ||
		s.Queues[len(s.Queues)-1].Client != "Shovel mover" {
		t.Errorf("the message is %+v", s)
	}
	if s := tales(h, "m2"); len(s) != 0 {
		t.Errorf("what no trace is about is followed: %+v", s)
	}

	h.must(204, "DELETE", "/api/traces/%2F/orders", "")
	h.must(404, "GET", "/api/traced-messages/%2F/"+s.ID, "")
	traceAll(t, h, ch, publish)
}

// declareOrders declares the exchange and the queues of TestTrace.
func declareOrders(t *testing.T, ch *amqp.Channel) {
	for name, args := range map[string]amqp.Table{
		"a1":      {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"},
		"a2":      {"x-message-ttl": 1},
		"dead":    nil,
		"moved":   nil,
		"another": nil,
	} {
		if _, err := ch.QueueDeclare(name, true, false, false, false, args); err != nil {
			t.Fatal(err)
		}
	}
	err := ch.ExchangeDeclare("orders", "fanout", true, false, false, false, nil)
	for _, q := range []string{"a1", "a2"} {
		if err == nil {
			err = ch.QueueBind(q, "", "orders", false, nil)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// traceAll traces all messages: one is purged, one is refused, and one is received with basic.get and deleted with its
// queue.
func traceAll(t *testing.T, h *host, ch *amqp.Channel, publish func(exchange, key, id string)) {
	h.must(201, "PUT", "/api/traces/%2F/all", `{}`)
	small := amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"}
	if _, err := ch.QueueDeclare("small", false, false, false, false, small); err != nil {
		t.Fatal(err)
	}
	publish("", "small", "m3")
	publish("", "small", "m4")
	publish("", "another", "m5")
	publish("", "nowhere", "m6")
	if _, err := ch.QueuePurge("small", false); err != nil {
		t.Fatal(err)
	}
	h.must(200, "POST", "/api/queues/%2F/another/get",
		`{"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}`)
	if _, err := ch.QueueDelete("another", false, false, false); err != nil {
		t.Fatal(err)
	}
	for id, want := range map[string]string{"m3": "queued purged", "m4": "refused", "m5": "queued deleted", "m6": ""} {
		s := tales(h, id)
		if len(s) != 1 {
			t.Fatalf("%d messages with the id %s", len(s), id)
		}
		if got := s[0].in("small") + s[0].in("another"); got != want {
			t.Errorf("%s: %s, want %s", id, got, want)
		}
	}
}

// TestTraceGoesOnAfterRestart checks that a message published before a restart is still traced after it.
func TestTraceGoesOnAfterRestart(t *testing.T) { bubble.Run(t, testTraceGoesOnAfterRestart) }

func testTraceGoesOnAfterRestart(t *testing.T) {
	dir := t.TempDir()
	same := func(c *config.Config) { c.DataDir = dir }
	h := start(t, same)
	h.must(201, "PUT", "/api/traces/%2F/all", `{}`)
	ch := dial(t, h.amqp)
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	d, err := ch.PublishWithDeferredConfirm("", "q", false, false, amqp.Publishing{MessageId: "m", DeliveryMode: 2})
	if err != nil || !d.Wait() {
		t.Fatalf("not confirmed: %v", err)
	}
	h.node.Close()
	h = start(t, same)
	if got, ok, err := dial(t, h.amqp).Get("q", true); err != nil || !ok || got.MessageId != "m" {
		t.Fatalf("got %v %v", got.MessageId, err)
	}
	if s := tales(h, "m"); len(s) != 1 || s[0].states()["q"] != "delivered" {
		t.Errorf("after the restart: %+v", s)
	}
}

// TestTracedText checks that a text that is truncated within a character is still shown as text.
func TestTracedText(t *testing.T) { bubble.Run(t, testTracedText) }

func testTracedText(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/traces/%2F/all", `{"max_payload_bytes": 4}`)
	h.must(200, "POST", "/api/exchanges/%2F/amq.direct/publish",
		`{"routing_key": "k", "payload": "caf\u00e9", "payload_encoding": "string", "properties": {"message_id": "m"}}`)
	if got := tales(h, "m")[0].Payload; got != "caf" {
		t.Errorf("the body begins with %q, want caf", got)
	}
}

// TestWhoMayTrace checks that traced messages are only visible to users with access to the vhost, and that only
// administrators can define traces.
func TestWhoMayTrace(t *testing.T) { bubble.Run(t, testWhoMayTrace) }

func testWhoMayTrace(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/traces/%2F/all", `{"max_payload_bytes": 10}`)
	h.must(201, "PUT", "/api/operator-policies/%2F/op", `{"pattern": "^q", "definition": {"max-length": 1}}`)
	for _, tags := range []string{"management", "policymaker", "monitoring"} {
		h.must(201, "PUT", "/api/users/"+tags, fmt.Sprintf(`{"password": %q, "tags": %q}`, tags, tags))
		h.must(201, "PUT", "/api/permissions/%2F/"+tags, `{"configure": "", "write": "", "read": ""}`)
	}
	h.must(201, "PUT", "/api/users/stranger", `{"password": "stranger", "tags": "monitoring"}`)
	h.must(200, "POST", "/api/exchanges/%2F/amq.direct/publish",
		`{"routing_key": "k", "payload": "secret", "payload_encoding": "string", "properties": {"message_id": "m"}}`)
	id := tales(h, "m")[0].ID
	for _, tt := range []struct {
		user, method, path string
		want               int
	}{
		{"monitoring", "GET", "/api/traces/%2F", 200},
		{"monitoring", "GET", "/api/traces/%2F/all", 200},
		{"monitoring", "GET", "/api/traced-messages/%2F", 200},
		{"monitoring", "PUT", "/api/traces/%2F/b", 401}, {"monitoring", "DELETE", "/api/traces/%2F/all", 401},
		{"policymaker", "GET", "/api/traces/%2F", 401}, {"policymaker", "PUT", "/api/traces/%2F/b", 401},
		{"policymaker", "DELETE", "/api/parameters/trace/%2F/all", 404},
		{"policymaker", "DELETE", "/api/parameters/operator_policy/%2F/op", 404},
		{"management", "GET", "/api/traces", 401}, {"management", "GET", "/api/traced-messages/%2F", 401},
		{"stranger", "GET", "/api/traces/%2F", 401},
		{"stranger", "GET", "/api/traced-messages/%2F/" + id, 401},
		{"stranger", "GET", "/api/traces", 200},
	} {
		if a := h.as(tt.user, tt.method, tt.path, ""); a.status != tt.want {
			t.Errorf("%s %s %s: %d, want %d", tt.user, tt.method, tt.path, a.status, tt.want)
		}
	}
	if a := h.as("stranger", "GET", "/api/traces", ""); a.body != "[]" {
		t.Errorf("a stranger sees %s", a.body)
	}
	if a := h.as("monitoring", "GET", "/api/traced-messages/%2F/"+id, ""); strings.Contains(a.body, "secret") {
		t.Errorf("who is no administrator sees the body: %s", a.body)
	}
	if a := h.do("GET", "/api/traced-messages/%2F/"+id, ""); !strings.Contains(a.body, "secret") {
		t.Errorf("an administrator does not see the body: %s", a.body)
	}
	h.must(400, "PUT", "/api/traces/%2F/b", `{"rate": 2}`)
	h.must(400, "PUT", "/api/parameters/trace/%2F/b", `{"value": {}}`)
	if a := h.do("GET", "/api/definitions", ""); strings.Contains(a.body, "max_payload_bytes") {
		t.Error("a trace is among the definitions, which RabbitMQ would refuse")
	}
}

// TestTraceOfMoved checks the places of a message that was moved through the API.
func TestTraceOfMoved(t *testing.T) { bubble.Run(t, testTraceOfMoved) }

func testTraceOfMoved(t *testing.T) {
	s := newStreamRig(t, "from", "to")
	s.must(201, "PUT", "/api/traces/%2F/all", `{}`)
	s.declare("small", amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	for _, tt := range []struct {
		to   string
		want map[string]string
	}{
		{`{"queue": "to"}`, map[string]string{"from": "moved", "to": "ready"}},
		{`{"exchange": "", "routing_key": "to"}`, map[string]string{"from": "moved", "to": "ready"}},
		{`{"exchange": "", "routing_key": "from"}`, map[string]string{"from": "ready"}},
		{`{"queue": "small"}`, map[string]string{"from": "ready", "small": "refused"}},
	} {
		s.publish("", "from", "m", nil)
		s.must(200, "POST", "/api/queues/%2F/from/move", `{"to": `+tt.to+`}`)
		s.want(tt.to, tales(s.host, "")[0].states(), tt.want)
		s.drain("from")
		s.must(204, "DELETE", "/api/traces/%2F/all", "")
		s.must(201, "PUT", "/api/traces/%2F/all", `{}`)
	}
}

// TestTraceInCluster traces a message published on one node to a queue of the second and consumed on the third. Each
// node must return all steps, and name the nodes that do not answer.
func TestTraceInCluster(t *testing.T) { bubble.Run(t, testTraceInCluster) }

func testTraceInCluster(t *testing.T) {
	hosts := three(t)
	hosts[1].must(201, "PUT", "/api/traces/%2F/all", `{}`)
	if _, err := dial(t, hosts[1].amqp).QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	ch := dial(t, hosts[0].amqp)
	if err := ch.Publish("", "q", false, false, amqp.Publishing{MessageId: "m", DeliveryMode: 2}); err != nil {
		t.Fatal(err)
	}
	got, err := dial(t, hosts[2].amqp).Consume("q", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := take(t, got).Ack(false); err != nil {
		t.Fatal(err)
	}
	for i, h := range hosts {
		wait.UntilNil(t, "the expected response", func() error {
			s := tales(h, "m")
			if len(s) != 1 || s[0].states()["q"] != "acked" {
				return fmt.Errorf("node %d tells %+v", i, s)
			}
			where := map[string]string{}
			for _, step := range s[0].Steps {
				where[step.What] = step.Node
			}
			want := map[string]string{
				"published": "0@test", "queued": "1@test", "delivered": "2@test", "acked": "1@test",
			}
			if !reflect.DeepEqual(where, want) || len(s[0].SilentNodes) != 0 {
				return fmt.Errorf("node %d tells %+v, want %v", i, s, want)
			}
			return nil
		})
	}
	hosts[2].node.Close()
	wait.UntilNil(t, "the expected response", func() error {
		if s := tales(hosts[0], "m"); len(s) != 1 || !slices.Equal(s[0].SilentNodes, []string{"2@test"}) {
			return fmt.Errorf("with a node gone: %+v", s)
		}
		return nil
	})
}
