package amqp091

import (
	"maps"
	"reflect"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions"
)

// The firehose describes a message in the same way as RabbitMQ 3.13.7.
func TestFirehose(t *testing.T) {
	h := start(t, nil)
	trace := func(on bool) {
		t.Helper()
		_, err := h.broker.PutVHost("/", &definitions.Metadata{Tracing: on}, "")
		must(t, err)
	}
	ch := h.channel()
	traced, q, other := declare(t, ch, "", nil), declare(t, ch, "tq", nil), declare(t, ch, "tq2", nil)
	must(t, ch.QueueBind(traced, "#", "amq.rabbitmq.trace", false, nil), ch.QueueBind(q, "k", "amq.topic", false, nil),
		ch.QueueBind(other, "#", "amq.topic", false, nil))
	publish := func(mode uint8) {
		t.Helper()
		must(t, ch.Publish("amq.topic", "k", false, false, client.Publishing{
			Headers: client.Table{"a": int32(1), "CC": []any{"cc1"}, "BCC": []any{"b1"}}, ContentType: "text/plain",
			DeliveryMode: mode, Priority: 3, CorrelationId: "c", ReplyTo: "r", Expiration: "60000", MessageId: "m",
			Timestamp: time.Unix(1700000000, 0), Type: "ty", UserId: "guest", AppId: "app", Body: []byte("hello")}))
		take(t, ch, other) // the publish is through
	}
	publish(1) // remembers the route
	trace(true)
	publish(2)
	take(t, ch, q)
	trace(false)
	publish(1)
	trace(true)
	if d, ok, err := ch.Get(q, false); err != nil || !ok {
		t.Fatal("nothing to get:", err)
	} else {
		must(t, d.Nack(false, true))
	}
	consumed, err := ch.Consume(q, "", true, false, false, false, nil)
	must(t, err)
	next(t, "a delivery", consumed)
	next(t, "a delivery", consumed)

	properties := client.Table{
		"content_type": "text/plain", "delivery_mode": int32(2), "priority": int32(3), "correlation_id": "c",
		"reply_to": "r", "expiration": "60000", "message_id": "m", "timestamp": int32(1700000000), "type": "ty",
		"user_id": "guest", "app_id": "app",
		"headers": client.Table{"a": int32(1), "CC": []any{"cc1"}},
	}
	want := func(more string, v any) client.Table {
		return client.Table{
			"exchange_name": "amq.topic", "routing_keys": []any{"k", "cc1", "b1"},
			"node": "warren@test", "vhost": "/", "user": "guest",
			"channel": int32(1), "properties": properties, more: v,
		}
	}
	transient := client.Table{}
	maps.Copy(transient, properties)
	transient["delivery_mode"] = int32(1)
	for _, tt := range []struct {
		key     string
		headers client.Table
		mode    int32
	}{
		{"publish.amq.topic", want("routed_queues", []any{"tq", "tq2"}), 2},
		{"deliver.tq2", want("redelivered", int32(0)), 2},
		{"deliver.tq", want("redelivered", int32(0)), 1}, // of the first publish
		{"deliver.tq", want("redelivered", int32(0)), 2},
		{"deliver.tq", want("redelivered", int32(1)), 2},
		{"deliver.tq", want("redelivered", int32(0)), 1}, // of the last publish, which was not traced itself
	} {
		d, ok, err := ch.Get(traced, true)
		must(t, err)
		if !ok {
			t.Fatalf("no %s came", tt.key)
		}
		if tt.mode == 1 {
			tt.headers["properties"] = transient
		}
		if conn, _ := d.Headers["connection"].(string); conn == "" {
			t.Errorf("%s: no connection", d.RoutingKey)
		}
		delete(d.Headers, "connection")
		if d.RoutingKey != tt.key || string(d.Body) != "hello" || !reflect.DeepEqual(d.Headers, tt.headers) {
			t.Errorf("got %s %q\n%v, want %s\n%v", d.RoutingKey, d.Body, d.Headers, tt.key, tt.headers)
		}
	}
	if _, ok, _ := ch.Get(traced, true); ok {
		t.Error("more was traced: what is delivered from the firehose must not be")
	}
}

// A direct reply comes from no queue, and the firehose does not report its delivery.
func TestFirehoseAndDirectReplies(t *testing.T) {
	h := start(t, nil)
	_, err := h.broker.PutVHost("/", &definitions.Metadata{Tracing: true}, "")
	must(t, err)
	asker, server, q, requests, replies := h.rpc()
	must(t, asker.Publish("", q, false, false, client.Publishing{ReplyTo: "amq.rabbitmq.reply-to"}))
	publish(t, server, "", next(t, "request", requests).ReplyTo, "answer")
	if a := next(t, "reply", replies); string(a.Body) != "answer" {
		t.Errorf("got %q", a.Body)
	}
}

// The firehose names the right channel for publishes that connection.close has overtaken.
func TestFirehoseAfterClose(t *testing.T) {
	h := start(t, nil)
	_, err := h.broker.PutVHost("/", &definitions.Metadata{Tracing: true}, "")
	must(t, err)
	ch := h.channel()
	traced := declare(t, ch, "", nil)
	must(t, ch.QueueBind(traced, "publish.#", "amq.rabbitmq.trace", false, nil))
	records, err := ch.Consume(traced, "", true, false, false, false, nil)
	must(t, err)

	r := h.raw()
	r.open(1)
	r.open(2)
	r.send(0, &amqp.ConnectionClose{ReplyCode: 200})
	r.publish(2, "", "q", false, "first")
	r.publish(1, "", "q", false, "second")
	r.flush()
	for _, want := range []int32{2, 1} {
		if got := next(t, "a record", records).Headers["channel"]; got != want {
			t.Errorf("published on channel %v, want %d", got, want)
		}
	}
}
