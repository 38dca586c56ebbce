package amqp091

import (
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/internal/test/wait"
)

// The broker's description of a connection matches the client's requests.
func TestClientInfo(t *testing.T) {
	h := start(t, nil)
	conn, err := client.DialConfig("amqp://guest:guest@"+h.addr+"/", client.Config{
		Heartbeat: 20 * time.Second, ChannelMax: 100, FrameSize: 8192,
		Properties: client.Table{"connection_name": "me"},
	})
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	openOn(t, conn)
	ch := openOn(t, conn)
	must(t, ch.Confirm(false), ch.Qos(7, 0, false), ch.Qos(9, 0, true))
	declare(t, ch, "q", nil)
	publish(t, ch, "", "q", "m")
	deliveries, err := ch.Consume("q", "tag", false, false, false, false, client.Table{"x-priority": int32(3)})
	must(t, err)
	next(t, "delivery", deliveries)

	all := h.broker.Clients.All()
	if len(all) != 1 {
		t.Fatalf("%d clients, want 1", len(all))
	}
	c := all[0].Connection()
	name, _ := c.Properties.Lookup("connection_name")
	if found, ok := h.broker.Clients.Named(c.Name); !ok || found != all[0] {
		t.Errorf("there is no client called %q", c.Name)
	}
	if c.Name != conn.LocalAddr().String()+" -> "+h.addr || c.User != "guest" || c.VHost != "/" ||
		c.Mechanism != "PLAIN" || c.State != "running" || c.Channels != 2 || c.ChannelMax != 100 ||
		c.FrameMax != 8192 || c.Heartbeat != 20*time.Second ||
		name != "me" || c.PeerHost != "127.0.0.1" || c.PeerPort == 0 || time.Since(c.ConnectedAt) > testTimeout {
		t.Errorf("%+v", c)
	}
	channels := all[0].Channels()
	if len(channels) != 2 || channels[0].Number != 1 || channels[0].Confirm || len(channels[0].Consumers) != 0 {
		t.Fatalf("%+v", channels)
	}
	got := channels[1]
	if got.Name() != c.Name+" (2)" || !got.Confirm || got.Prefetch != 7 || got.GlobalPrefetch != 9 ||
		got.Unacked != 1 ||
		len(got.Consumers) != 1 {
		t.Errorf("%+v", got)
	}
	cons := got.Consumers[0]
	priority, _ := cons.Arguments.Lookup("x-priority")
	if cons.Tag != "tag" || cons.Queue != "q" || !cons.AckRequired || cons.Prefetch != 7 || !cons.Active ||
		priority != int32(3) ||
		cons.ChannelName() != got.Name() {
		t.Errorf("%+v", cons)
	}
}

// Clients are listed while others connect.
func TestClientInfoMeanwhile(t *testing.T) {
	h := start(t, nil)
	done := make(chan error)
	go func() {
		for range 300 {
			r, err := h.connect(amqp.ConnectionTuneOk{ChannelMax: 2047, FrameMax: 131072})
			if err != nil {
				done <- err
				return
			}
			r.c.Close()
		}
		done <- nil
	}()
	for {
		select {
		case err := <-done:
			must(t, err)
			return
		default:
			for _, c := range h.broker.Clients.All() {
				c.Connection()
			}
		}
	}
}

// Close sends the reason to the client, and the connection is no longer listed.
func TestClientClose(t *testing.T) {
	h := start(t, nil)
	conn := h.dial("guest")
	closed := conn.NotifyClose(make(chan *client.Error, 1))
	h.broker.Clients.All()[0].Close("Closed via management plugin")
	refusedWith(t, next(t, "connection.close", closed), amqp.ConnectionForced,
		"CONNECTION_FORCED - Closed via management plugin")
	wait.Until(t, "the client is forgotten", func() bool { return len(h.broker.Clients.All()) == 0 })
}

// Of the consumers of a queue with a single active one, one is active.
func TestActiveConsumer(t *testing.T) {
	h := start(t, nil)
	first, second := h.channel(), h.channel()
	declare(t, first, "q", client.Table{"x-single-active-consumer": true})
	active := func() (tags string) {
		for _, c := range h.broker.Clients.All() {
			for _, ch := range c.Channels() {
				for _, cons := range ch.Consumers {
					if cons.Active {
						tags += cons.Tag
					}
				}
			}
		}
		return tags
	}
	_, err := first.Consume("q", "first", false, false, false, false, nil)
	must(t, err)
	_, err = second.Consume("q", "second", false, false, false, false, nil)
	must(t, err)
	if a := active(); a != "first" {
		t.Errorf("%q is active, want first", a)
	}
	must(t, first.Cancel("first", false))
	// cancel-ok does not wait for the change
	wait.Until(t, "the second is active", func() bool { return active() == "second" })
}

// A queue's capacity is the fraction of time for which a consumer was ready for a message.
func TestCapacity(t *testing.T) {
	h := start(t, nil)
	ch := h.channel()
	declare(t, ch, "q", nil)
	now := time.Now()
	capacity := func() float64 {
		now = now.Add(stats.Interval)
		h.broker.Totals.EndInterval(now, new(stats.Values))
		v, err := h.broker.VHost("/")
		must(t, err)
		q, err := v.Queue("q", nil)
		must(t, err)
		st := q.StatsSnapshot()
		l := q.Statistics(&st)
		return totals.Capacity(&l, &st)
	}
	if c := capacity(); c != 0 {
		t.Errorf("%v without a consumer", c)
	}
	must(t, ch.Qos(1, 0, false))
	_, err := ch.Consume("q", "tag", false, false, false, false, nil)
	must(t, err)
	wait.Until(t, "an idle consumer is all there", func() bool { return capacity() == 1 })
	publish(t, ch, "", "q", "m") // it has one, and takes no more
	wait.Until(t, "a consumer that has all it can take is not", func() bool { return capacity() == 0 })
}
