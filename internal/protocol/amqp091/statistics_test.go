package amqp091

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/internal/test/wait"
)

// want checks some of an object's numbers, sums included.
func want(t testing.TB, what string, l stats.Snapshot, fields map[stats.Field]int64) {
	t.Helper()
	for f, n := range fields {
		if got := l.Get(f); got != n {
			t.Errorf("%s: field %d is %d, want %d", what, f, got, n)
		}
	}
}

// Client activity is counted where RabbitMQ counts it, and the totals still include closed channels, deleted queues and
// closed connections.
func TestCounts(t *testing.T) {
	h := start(t, nil)
	conn := h.dial("guest")
	ch := openOn(t, conn)
	must(t, ch.Confirm(false))
	returned := ch.NotifyReturn(make(chan client.Return, 10))
	declare(t, ch, "q", nil)
	declare(t, ch, "q", nil)
	must(t, ch.QueueBind("q", "k", "amq.topic", false, nil))
	for range 5 {
		publish(t, ch, "amq.topic", "k", "m")
	}
	publish(t, ch, "amq.topic", "nowhere", "dropped")
	must(t, ch.Publish("", "nowhere", true, false, client.Publishing{}))
	next(t, "return", returned)
	deliveries, err := ch.Consume("q", "tag", false, false, false, false, nil)
	must(t, err)
	for range 3 {
		must(t, next(t, "delivery", deliveries).Ack(false))
	}
	next(t, "delivery", deliveries) // two are left unacknowledged
	next(t, "delivery", deliveries)
	declare(t, ch, "empty", nil)
	if m := take(t, ch, "empty"); m != "" {
		t.Fatal("the queue is not empty")
	}

	v, err := h.broker.VHost("/")
	must(t, err)
	q, err := v.Queue("q", nil)
	must(t, err)
	wait.Until(t, "the acks and confirms have arrived", func() bool {
		return q.Statistics(new(q.StatsSnapshot())).Values[stats.Ack] == 3 &&
			h.broker.Totals.Snapshot().Values[stats.Confirm] == 7
	})
	want(t, "queue", q.Statistics(new(q.StatsSnapshot())), map[stats.Field]int64{
		stats.Publish: 5, stats.Deliver: 5, stats.DeliverGet: 5, stats.Unacked: 2, stats.Messages: 2,
		stats.Consumers: 1, stats.Redeliver: 0,
	})
	want(t, "exchange", v.Totals.OfExchange("amq.topic"),
		map[stats.Field]int64{stats.PublishIn: 6, stats.PublishOut: 5})
	want(t, "default exchange", v.Totals.OfExchange(""),
		map[stats.Field]int64{stats.PublishIn: 1, stats.PublishOut: 0})
	want(t, "another exchange", v.Totals.OfExchange("amq.fanout"), map[stats.Field]int64{stats.PublishIn: 0})
	channel := h.broker.Clients.All()[0].Channels()[0]
	want(t, "channel", channel.Statistics, map[stats.Field]int64{
		stats.Publish: 7, stats.Confirm: 7, stats.DropUnroutable: 1, stats.ReturnUnroutable: 1, stats.Deliver: 5,
		stats.Ack: 3, stats.GetEmpty: 1,
	})
	totals := map[stats.Field]int64{
		stats.Publish: 7, stats.Expecting: 7, stats.Confirm: 7, stats.DropUnroutable: 1, stats.ReturnUnroutable: 1,
		stats.Deliver: 5, stats.Ack: 3, stats.GetEmpty: 1, stats.PublishIn: 7, stats.PublishOut: 5,
	}
	also := func(more map[stats.Field]int64) map[stats.Field]int64 {
		maps.Copy(more, totals)
		return more
	}
	want(t, "vhost", v.Totals.Snapshot(), also(map[stats.Field]int64{
		stats.Unacked: 2, stats.Consumers: 1, stats.Publishers: 1,
	}))
	// Bytes are counted a moment after they were written.
	wait.Until(t, "the vhost has read and written as many bytes as its connection", func() bool {
		c, vh := h.broker.Clients.All()[0].Connection().Statistics.Values, v.Totals.Snapshot().Values
		return vh[stats.ReadBytes] == c[stats.ReadBytes] && c[stats.ReadBytes] >= 500 &&
			vh[stats.WrittenBytes] == c[stats.WrittenBytes] && c[stats.WrittenBytes] >= 500
	})

	must(t, ch.Close())
	_, err = openOn(t, conn).QueueDelete("q", false, false, false)
	must(t, err)
	must(t, conn.Close())
	wait.Until(t, "the connection is gone", func() bool { return h.transport.Connections() == 0 })
	want(t, "vhost afterwards", v.Totals.Snapshot(), also(map[stats.Field]int64{
		stats.Unacked: 0, stats.Ready: 0, stats.Consumers: 0, stats.Publishers: 0,
	}))
	want(t, "node", h.broker.Totals.Snapshot(), also(map[stats.Field]int64{
		stats.ConnectionsCreated: 1, stats.ConnectionsClosed: 1, stats.ChannelsCreated: 2, stats.ChannelsClosed: 2,
		stats.QueuesDeclared: 3, stats.QueuesCreated: 2, stats.QueuesDeleted: 1,
	}))
	if _, n, _ := h.broker.Totals.ConfirmTimes.Read(); n == 0 {
		t.Error("no confirm was timed")
	}
	if sizes, n, sum := h.broker.Totals.MessageSizes.Read(); n != 7 || sizes[0] != 7 || sum != int64(5+len("dropped")) {
		t.Errorf("%d bodies of %d bytes, %d of them small", n, sum, sizes[0])
	}
}

// Transactions count when they are committed.
func TestCountsOfTransactions(t *testing.T) {
	h := start(t, nil)
	ch := h.channel()
	declare(t, ch, "q", nil)
	must(t, ch.Tx())
	publish(t, ch, "", "q", "gone")
	wait.Until(t, "the publish is in the transaction", func() bool {
		return h.broker.Clients.All()[0].Channels()[0].UncommittedMessages == 1 &&
			h.broker.Totals.Snapshot().Values[stats.Uncommitted] == 1
	})
	must(t, ch.TxRollback())
	publish(t, ch, "", "q", "m")
	must(t, ch.TxCommit())
	d, ok, err := ch.Get("q", false)
	must(t, err)
	if !ok {
		t.Fatal("the queue is empty")
	}
	must(t, d.Ack(false), ch.TxCommit())
	v := h.broker.Totals.Snapshot().Values
	if v[stats.Uncommitted] != 0 || v[stats.UncommittedAcks] != 0 ||
		!slices.Contains(h.broker.Totals.Logins(), totals.Logins{Protocol: "amqp091", All: 1}) {
		t.Errorf("%d messages and %d acks are still uncommitted; logins: %v",
			v[stats.Uncommitted], v[stats.UncommittedAcks], h.broker.Totals.Logins())
	}
	want(t, "channel", h.broker.Clients.All()[0].Channels()[0].Statistics, map[stats.Field]int64{
		stats.Publish: 1, stats.Get: 1, stats.Ack: 1,
	})
}

// Rates are those of the last whole interval, everywhere.
func TestRates(t *testing.T) {
	h := start(t, nil)
	ch := h.channel()
	declare(t, ch, "q", nil)
	now := time.Now().Add(stats.Interval)
	turn := func() {
		h.broker.Totals.EndInterval(now, new(stats.Values))
		now = now.Add(stats.Interval)
	}
	turn()
	for range 10 {
		publish(t, ch, "", "q", "m")
	}
	declare(t, ch, "q", nil) // by now they are in the queue
	wait.Until(t, "the publishes are counted", func() bool {
		return h.broker.Totals.Snapshot().Values[stats.Publish] == 10
	})
	turn()
	v, err := h.broker.VHost("/")
	must(t, err)
	q, err := v.Queue("q", nil)
	must(t, err)
	for what, l := range map[string]stats.Snapshot{"node": h.broker.Totals.Snapshot(), "vhost": v.Totals.Snapshot(),
		"queue":      q.Statistics(new(q.StatsSnapshot())),
		"channel":    h.broker.Clients.All()[0].Channels()[0].Statistics,
		"connection": h.broker.Clients.All()[0].Connection().Statistics} {
		if r := l.Rate(stats.Publish); r != 2 {
			t.Errorf("%s: %v publishes a second, want 2", what, r)
		}
		last := stats.Range{Age: stats.Interval, Incr: stats.Interval}
		if s := fmt.Sprint(stats.Sum(l.Samples(last), stats.Publish)); s != "{2 2 5}" {
			t.Errorf("%s: %s", what, s)
		}
	}
	x := v.Totals.OfExchange("")
	if in, out := x.Rate(stats.PublishIn), x.Rate(stats.PublishOut); in != 2 || out != 2 {
		t.Errorf("exchange: %v in, %v out", in, out)
	}
	turn()
	l := q.Statistics(new(q.StatsSnapshot()))
	if since := stats.TickAt(now.Add(-3 * stats.Interval)).Time(); !l.Since().Equal(since) {
		t.Errorf("the queue was active at %v, want %v", l.Since(), since)
	}
	if l.Rate(stats.Publish) != 0 || l.Values[stats.Ready] != 10 {
		t.Errorf("%v publishes a second of a queue that has become quiet, %d ready",
			l.Rate(stats.Publish), l.Values[stats.Ready])
	}
}
