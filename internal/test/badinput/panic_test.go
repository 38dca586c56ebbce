package badinput

import (
	"flag"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/mutant"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/rocketmqclient"
	"github.com/warrenmq/warren/internal/test/streamclient"
	"github.com/warrenmq/warren/internal/test/wait"
)

var mutated = flag.Bool("mutated", false, "the program has the bugs of TestPanics")

// trigger is the input at which the bugs panic.
const trigger = "PANIC"

// TestPanics builds a node with a bug in each parser, and one in the code that a queue runs. It runs the tests below in
// that build.
func TestPanics(t *testing.T) {
	needs.AllProtocols(t)
	sources := mutant.Sources{}
	for _, bug := range []struct{ file, after, input string }{
		{"protocol/amqp091/frames.go", "frame(f amqp.Frame) error {", "f.Payload"},
		{"protocol/amqp1/conn.go", "frame(f amqp10.Frame) error {", "f.Body"},
		{"protocol/rabbitstream/commands.go", "handle(frame []byte) {", "frame"},
		{"protocol/mqtt/conn.go", "handle(p packet.Packet, raw []byte) error {", "raw"},
		{"protocol/stomp/frame.go", "parseHead(head []byte) error {", "head"},
		{"protocol/kafka/request.go", "r.flexible = req.IsFlexible()", "r.Rest"},
		{"protocol/rocketmq/conn.go", "handle(r *command) {", `r.text("topic")`},
		{"transport/proxy.go", "parseProxyHeader(b []byte) (remote, local net.Addr, err error) {", "b"},
		{"mgmt/rest/server.go", "execute(r *Request) (err error) {", "r.path"},
		{"protocol/deliveries.go", "Deliver(qc *queue.Consumer, batch []queue.Delivery) {", "batch[0].Message.Body"},
	} {
		sources.Replace(t, "../../"+bug.file, bug.after, fmt.Sprintf(
			"%s\nfor s := string(%s); len(s) >= %d; s = s[1:] { if s[:%[3]d] == %q { panic(s) } }",
			bug.after, bug.input, len(trigger), trigger))
	}
	run := sources.Build(t)
	if failure := run("-mutated", "-test.run", "^TestBugInParser$"); failure != "" {
		t.Error(failure)
	}
	for _, publisher := range []string{"reader", "request"} {
		failure := run("-mutated", "-test.run", "^TestBugInQueue$/"+publisher)
		if !strings.Contains(failure, "panic: "+trigger) || !strings.Contains(failure, "queue.(*Queue).submit") {
			t.Errorf("a panic in a queue that a %s runs does not end the node:\n%s", publisher, failure)
		}
	}
}

// startMutated starts a node with the queue "work".
func startMutated(t *testing.T) *broker {
	if !*mutated {
		t.Skip("TestPanics runs it")
	}
	b := start(t, "warren.proxy_protocol.trusted.1 = 127.0.0.1")
	b.api("PUT", "queues/%2F/work", "{}")
	return b
}

func (b *broker) publish(exchange, body string) {
	b.api("POST", "exchanges/%2F/"+exchange+"/publish",
		`{"properties": {}, "routing_key": "work", "payload_encoding": "string", "payload": "`+body+`"}`)
}

// await reads from c until it has sent text.
func (b *broker) await(c io.Reader, text string) {
	b.t.Helper()
	var read strings.Builder
	for !strings.Contains(read.String(), text) {
		if _, err := io.CopyN(&read, c, 1); err != nil {
			b.t.Fatalf("%v after %q", err, &read)
		}
	}
}

func TestBugInParser(t *testing.T) {
	b, h := startMutated(t), hello{"guest", "guest", "client"}
	b.publish("amq.default", "delivered")
	b.api("PUT", "queues/%2F/log", `{"durable": true, "arguments": {"x-queue-type": "stream"}}`)
	mqttSubscribe := mqttclient.Packet(mqttclient.TypeSubscribe, []byte("\x00\x01\x00\x00\x04work\x01"))
	mqttSubscribe[0] |= 2
	source := amqp10.Encode(&amqp10.Source{Address: "/queues/work"})
	describe := func(group string) string { return h.requests(&kmsg.DescribeGroupsRequest{Groups: []string{group}}) }
	kafkaClient := h.kafka() + describe("described") // its answer shows that the user's turn is free
	b.await(b.send("kafka.", kafkaClient), "described")
	idle := func() string {
		// The other branches include the test's own idle HTTP sockets.
		return b.metrics(`warren_budget_used_bytes{budget="tenants"}`) + b.metrics("rabbitmq_connections ") +
			b.api("GET", "queues?columns=name,consumers,messages_ready,messages_unacknowledged", "")
	}
	for _, tt := range []struct{ name, label, prefix, before, answer, bad string }{
		{"PROXY header", "amqp091", "", "", "", "PROXY " + trigger + "\r\n"},
		{"before the login", "stomp", "stomp.", "", "", hello{trigger, "", ""}.stomp()},
		{"AMQP 0-9-1", "amqp091", "", h.amqp091() + methods(1, &amqp.ChannelOpen{},
			&amqp.QueueDeclare{Queue: "own", Exclusive: true}, &amqp.BasicConsume{Queue: "work"}), "delivered",
			// The first declaration waits in a batch, with its charge.
			methods(1, &amqp.QueueDeclare{Queue: "next", Exclusive: true}, &amqp.QueueDeclare{Queue: trigger})},
		{"AMQP 1.0", "amqp10", "", h.amqp10() + performatives(&amqp10.Begin{IncomingWindow: 9},
			&amqp10.Attach{Name: "link", Role: true, Source: source},
			&amqp10.Flow{IncomingWindow: 9, Handle: amqp10.Some[uint32](0), LinkCredit: amqp10.Some[uint32](1)}),
			"delivered", performatives(&amqp10.Attach{Name: trigger})},
		{"streams", "stream", "stream.", h.stream() + string(streamclient.Subscribe(0, "log",
			wire.Offset{Type: wire.AtOffset}, 1).Properties(nil).End()), "\x80\x07\x00\x01\x00\x00\x00\x01\x00\x01",
			string(streamclient.Request(wire.Delete).Text(trigger).End())},
		{"MQTT", "mqtt", "mqtt.", h.mqtt() + string(mqttSubscribe), "\x90\x04\x00\x01\x00\x01",
			string(mqttclient.Packet(mqttclient.TypePublish, []byte(trigger)))},
		{"STOMP", "stomp", "stomp.", h.stomp() + "SUBSCRIBE\nid:1\nack:client\ndestination:/amq/queue/work\n\n\x00" +
			"BEGIN\ntransaction:t\n\n\x00SUBSCRIBE\nid:2\ndestination:/topic/own\nreceipt:subscribed\n\n\x00",
			"subscribed", trigger + "\n\n\x00"},
		{"Kafka", "kafka", "kafka.", kafkaClient, "described", describe(trigger)},
		{"Kafka again", "kafka", "kafka.", kafkaClient, "described", describe(trigger)},
		{"RocketMQ", "rocketmq", "rocketmq.", string(rocketmqclient.Pull("g", "log", 0, 0, 0).Frame()),
			"nextBeginOffset", string(rocketmqclient.Route(trigger).Frame())},
		{"HTTP", "http", "management.", "", "",
			"GET /api/users/" + trigger + " HTTP/1.1\r\nHost: h\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n\r\n"},
	} {
		t.Log(tt.name)
		counter := `warren_connection_panics_total{protocol="` + tt.label + `"}`
		before, panics, lines := idle(), b.metrics(counter), strings.Count(b.logged(), "please report it")
		c := b.send(tt.prefix, tt.before)
		b.await(c, tt.answer)
		io.WriteString(c, tt.bad)
		b.awaitClose(c)
		wait.UntilNil(t, tt.name, func() error {
			switch now := idle(); {
			case now != before:
				return fmt.Errorf("the node has\n%s\nwant\n%s", now, before)
			case b.metrics(counter) == panics:
				return fmt.Errorf("the panic is not counted:\n%s", b.metrics("warren_connection_panics_total"))
			case strings.Count(b.logged(), "please report it") != lines+1:
				return fmt.Errorf("the panic is not logged:\n%s", b.logged())
			}
			return nil
		})
	}
	if strings.Contains(b.logged(), trigger) {
		t.Errorf("the log quotes the input:\n%s", b.logged())
	}
}

func TestBugInQueue(t *testing.T) {
	b, h := startMutated(t), hello{"guest", "guest", "client"}
	b.await(b.send("stomp.", h.stomp()+"SUBSCRIBE\nid:1\ndestination:/amq/queue/work\nreceipt:done\n\n\x00"), "done")
	t.Run("reader", func(*testing.T) {
		b.awaitClose(b.send("stomp.", h.stomp()+"SEND\ndestination:/amq/queue/work\n\n"+trigger+"\x00"))
	})
	t.Run("request", func(*testing.T) { b.publish("amq.default", trigger) })
}
