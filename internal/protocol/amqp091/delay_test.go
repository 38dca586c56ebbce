package amqp091

import (
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"
)

func TestDelayedMessages(t *testing.T) {
	h := start(t, nil)
	ch := h.channel()
	topic := client.Table{"x-delayed-type": "topic"}
	must(t, ch.ExchangeDeclare("later", "x-delayed-message", false, false, false, false, topic),
		ch.ExchangeDeclare("first", "fanout", false, false, false, false, nil),
		ch.ExchangeBind("later", "", "first", false, nil),
		ch.Confirm(false))
	q := declare(t, ch, "", nil)
	must(t, ch.QueueBind(q, "a.*", "later", false, nil))
	got, err := ch.Consume(q, "", true, false, false, false, nil)
	must(t, err)
	returns := ch.NotifyReturn(make(chan client.Return, 10))
	begin := time.Now()
	for _, m := range []struct {
		x, key, body string
		delay        any
	}{
		{"later", "a.b", "200", int32(200)},
		{"later", "a.b", "100", int64(100)},
		{"first", "a.b", "150", "150"},
		{"later", "a.b", "0", nil},
		{"later", "a.b", "past", int32(-7)},
		{"later", "b", "for nobody", int32(1)},
	} {
		p := client.Publishing{Body: []byte(m.body), Headers: client.Table{"CC": []any{"a.c"}}}
		if m.delay != nil {
			p.Headers["x-delay"] = m.delay
		}
		if m.key == "b" {
			delete(p.Headers, "CC")
		}
		c, err := ch.PublishWithDeferredConfirm(m.x, m.key, true, false, p)
		must(t, err)
		if !c.Wait() {
			t.Errorf("%s was refused", m.body)
		}
	}
	// Their order depends on how long publishing took. The tests of package queue check it with their own clock.
	want := map[string]any{"0": nil, "past": int32(-7), "100": int32(-100), "150": int32(-150), "200": int32(-200)}
	for len(want) > 0 {
		d := next(t, "a delivery", got)
		delay, ok := want[string(d.Body)]
		if !ok || d.Headers["x-delay"] != delay || d.RoutingKey != "a.b" {
			t.Errorf("got %q %v, want one of %v", d.Body, d.Headers, want)
		}
		delete(want, string(d.Body))
		if ms, ok := delay.(int32); ok && ms < -7 && time.Since(begin) < time.Duration(-ms)*time.Millisecond {
			t.Errorf("%q came after %v", d.Body, time.Since(begin))
		}
	}
	nothing(t, "basic.return", returns) // it is not known yet whether a delayed message will find a queue
}

func TestDelayedRefuses(t *testing.T) {
	h := start(t, nil)
	for _, tt := range []struct {
		delay any
		want  string
	}{
		{"5s", "invalid header 'x-delay': '5s' of type 'longstr' is no number of milliseconds up to 315360000000"},
		{true, "invalid header 'x-delay': 'true' of type 'bool'"},
		{int64(315360000001), "invalid header 'x-delay': '315360000001' of type 'long'"},
	} {
		ch := h.channel()
		direct := client.Table{"x-delayed-type": "direct"}
		must(t, ch.ExchangeDeclare("later", "x-delayed-message", false, false, false, false, direct))
		closed := ch.NotifyClose(make(chan *client.Error, 1))
		must(t, ch.Publish("later", "", false, false, client.Publishing{Headers: client.Table{"x-delay": tt.delay}}))
		if e := next(t, "channel.close", closed); e.Code != 406 || !strings.Contains(e.Reason, tt.want) {
			t.Errorf("a delay of %v: %v", tt.delay, e)
		}
	}
	if n, ok := mustVHost(t, h).Delayed("later"); n != 0 || !ok {
		t.Errorf("%d messages wait, %v", n, ok)
	}
}
