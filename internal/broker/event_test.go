package broker

import (
	"log/slog"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/queue"
)

func TestEvent(t *testing.T) {
	b := New(Options{Log: slog.New(slog.DiscardHandler), EventVHost: "/"})
	fields := func() amqp.Table { return amqp.Table{{Name: "name", Value: "u"}} }
	unread := func() amqp.Table {
		t.Error("an event was made that nobody reads")
		return nil
	}
	b.Events.Emit("user.created", unread) // without the vhost
	v, err := b.AddVHost("/")
	if err != nil {
		t.Fatal(err)
	}
	b.Events.Emit("user.created", unread)
	if n := testing.AllocsPerRun(100, func() { b.Events.Emit("user.created", unread) }); n != 0 {
		t.Errorf("an event that nobody reads allocates %v times", n)
	}
	q := declare(t, v, "q")
	if err := v.Bind(exchange.Binding{Source: EventExchange, Destination: "q", Key: "user.#"}, nil); err != nil {
		t.Fatal(err)
	}
	b.Events.Emit("user.created", fields)
	b.Events.Emit("vhost.created", fields)
	var g lastGot
	if ok, err := q.Get(&g, true); err != nil || !ok {
		t.Fatal("no event came:", err)
	}
	name, _ := g.p.Headers.Lookup("name")
	ms, _ := g.p.Headers.Lookup("timestamp_in_ms")
	if g.key != "user.created" || g.exchange != EventExchange || g.left != 0 || g.p.DeliveryMode != 2 || name != "u" ||
		ms.(int64)/1000 != int64(g.p.Timestamp) {
		t.Errorf("got %+v", g)
	}
}

// lastGot is a session that keeps the last response to basic.get.
type lastGot struct {
	got
	exchange, key string
	p             amqp.Properties
	left          int
}

func (g *lastGot) Got(d queue.Delivery, _ bool, left int) {
	g.exchange, g.key, g.left = string(d.Message.Exchange()), string(d.Message.RoutingKey()), left
	g.p, _ = amqp.ParseProperties(d.Message.Header)
}
