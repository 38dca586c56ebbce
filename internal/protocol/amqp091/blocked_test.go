package amqp091

import (
	"fmt"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A consumer that publishes on its own channel before each acknowledgement continues during an alarm: its publishes
// wait, its acknowledgements do not.
func TestBlockedPublisherConsumes(t *testing.T) {
	h := start(t, nil)
	watcher := h.channel()
	in, out := declare(t, watcher, "in", nil), declare(t, watcher, "out", nil)
	const messages = 10
	for i := range messages {
		publish(t, watcher, "", in, fmt.Sprint(i))
	}
	declare(t, watcher, "in", nil) // by now they have arrived
	conn := h.dial("guest")
	blockings := conn.NotifyBlocked(make(chan client.Blocking, 10))
	ch, other := openOn(t, conn), openOn(t, conn)
	must(t, ch.Qos(1, 0, false))
	h.broker.Alarms.SetMemory(true)
	deliveries, err := ch.Consume(in, "", false, false, false, false, nil)
	must(t, err)
	for range messages {
		d := next(t, "delivery", deliveries)
		publish(t, ch, "", out, string(d.Body))
		must(t, d.Ack(false))
	}
	next(t, "connection.blocked", blockings)
	q, err := other.QueueDeclare("", false, true, false, false, nil) // another channel is served, too
	must(t, err)
	wait.Until(t, "all is acknowledged", func() bool {
		q, err := watcher.QueueDeclarePassive(in, false, false, false, false, nil)
		return err == nil && q.Messages == 0
	})
	if m := take(t, watcher, out); m != "" {
		t.Errorf("%q was published during the alarm", m)
	}
	h.broker.Alarms.SetMemory(false)
	next(t, "connection.unblocked", blockings)
	_, err = ch.QueueDeclarePassive(q.Name, false, true, false, false, nil) // behind the publishes
	must(t, err)
	for i := range messages {
		if m := take(t, watcher, out); m != fmt.Sprint(i) {
			t.Errorf("after the alarm got %q, want %d", m, i)
		}
	}
	if n := h.env.HeldBytes(); n != 0 {
		t.Errorf("%d bytes are held after the alarm", n)
	}
}

// Methods other than acknowledgements keep their order behind a held publish.
func TestBlockedKeepsOrder(t *testing.T) {
	h := start(t, nil)
	q := declare(t, h.channel(), "q", nil)
	r := h.raw()
	r.open(1)
	h.broker.Alarms.SetMemory(true)
	r.publish(1, "", q, false, "m")
	r.send(1, &amqp.QueuePurge{Queue: q})
	r.flush()
	r.until(0, &amqp.ConnectionBlocked{})
	h.broker.Alarms.SetMemory(false)
	if ok := r.until(1, &amqp.QueuePurgeOk{}).(*amqp.QueuePurgeOk); ok.MessageCount != 1 {
		t.Errorf("%d messages were there to be purged, want the one published before", ok.MessageCount)
	}
}

// A client that keeps publishing although it is blocked is not read beyond a limit, and loses nothing.
func TestBlockedPublishesAreBounded(t *testing.T) {
	h := start(t, nil)
	ch := h.channel()
	q := declare(t, ch, "q", nil)
	h.broker.Alarms.SetMemory(true)
	r := h.raw()
	r.open(1)
	const messages, size = 200, 100 << 10
	sent := make(chan error, 1)
	go func() { // ends when the server reads again
		for range messages {
			r.publish(1, "", q, false, strings.Repeat("x", size))
			if err := r.tryFlush(); err != nil {
				sent <- err
				return
			}
		}
		sent <- nil
	}()
	wait.Until(t, "the limit is reached", func() bool { return h.env.HeldBytes() >= protocol.HeldMax })
	if n := h.env.HeldBytes(); n > protocol.HeldMax+512<<10 {
		t.Errorf("%d bytes are held", n)
	}
	h.broker.Alarms.SetMemory(false)
	must(t, <-sent)
	wait.Until(t, "all have arrived", func() bool {
		q, err := ch.QueueDeclarePassive(q, false, false, false, false, nil)
		return err == nil && q.Messages == messages
	})
}

// An acknowledgement in a transaction that waits for the end of an alarm is part of it.
func TestBlockedTransaction(t *testing.T) {
	h := start(t, nil)
	ch := h.channel()
	q := declare(t, ch, "q", nil)
	publish(t, ch, "", q, "before")
	declare(t, ch, "q", nil) // by now it has arrived
	r := h.raw()
	r.open(1)
	r.call(1, &amqp.TxSelect{}, &amqp.TxSelectOk{})
	got := r.call(1, &amqp.BasicGet{Queue: q}, &amqp.BasicGetOk{}).(*amqp.BasicGetOk)
	h.broker.Alarms.SetMemory(true)
	r.publish(1, "", q, false, "after")
	r.send(1, &amqp.BasicAck{DeliveryTag: got.DeliveryTag})
	r.send(1, &amqp.TxCommit{})
	r.flush()
	r.until(0, &amqp.ConnectionBlocked{})
	h.broker.Alarms.SetMemory(false)
	r.until(1, &amqp.TxCommitOk{})
	r.call(1, &amqp.ChannelClose{}, &amqp.ChannelCloseOk{}) // requeues unacknowledged deliveries
	if first, second := take(t, ch, q), take(t, ch, q); first != "after" || second != "" {
		t.Errorf("the queue has %q and %q, want only what was published in the transaction", first, second)
	}
}
