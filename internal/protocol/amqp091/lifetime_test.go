package amqp091

import (
	"fmt"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/test/wait"
)

func missing(t *testing.T, conn *client.Connection, queue string) {
	t.Helper()
	_, err := openOn(t, conn).QueueDeclarePassive(queue, false, false, false, false, nil)
	refusedWith(t, err, amqp.NotFound, "NOT_FOUND - no queue '"+queue+"' in vhost '/'")
}

// A consumer is notified when its queue is deleted.
func TestConsumerCancelNotification(t *testing.T) {
	h := start(t, nil)
	ch, other := h.channel(), h.channel()
	q := declare(t, ch, "q", nil)
	cancelled := ch.NotifyCancel(make(chan string, 1))
	deliveries, err := ch.Consume(q, "tag", false, false, false, false, nil)
	must(t, err)
	publish(t, other, "", q, "m")
	d := next(t, "delivery", deliveries)
	_, err = other.QueueDelete(q, false, false, false)
	must(t, err)
	if tag := next(t, "basic.cancel", cancelled); tag != "tag" {
		t.Errorf("cancelled is %q", tag)
	}
	must(t, d.Ack(false)) // the message is gone, which is no error
	declare(t, ch, "q", nil)
	_, err = ch.Consume(q, "tag", false, false, false, false, nil) // the tag is free again
	must(t, err)
}

func TestExclusiveQueue(t *testing.T) {
	h := start(t, nil)
	owner, other := h.dial("guest"), h.dial("guest")
	ch := openOn(t, owner)
	_, err := ch.QueueDeclare("q", true, false, true, false, nil)
	must(t, err)
	must(t, ch.QueueBind("q", "", "amq.fanout", false, nil))
	locked := "RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'q' in vhost '/'. " +
		"It could be originally declared on " +
		"another connection or the exclusive property value does not match that of the original declaration."
	for name, do := range map[string]func(ch *client.Channel) error{
		"declare": func(ch *client.Channel) error {
			_, err := ch.QueueDeclare("q", true, false, true, false, nil)
			return err
		},
		"passive": func(ch *client.Channel) error {
			_, err := ch.QueueDeclarePassive("q", false, false, false, false, nil)
			return err
		},
		"bind":   func(ch *client.Channel) error { return ch.QueueBind("q", "", "amq.fanout", false, nil) },
		"unbind": func(ch *client.Channel) error { return ch.QueueUnbind("q", "", "amq.fanout", nil) },
		"purge":  func(ch *client.Channel) error { _, err := ch.QueuePurge("q", false); return err },
		"delete": func(ch *client.Channel) error { _, err := ch.QueueDelete("q", false, false, false); return err },
		"get":    func(ch *client.Channel) error { _, _, err := ch.Get("q", true); return err },
		"consume": func(ch *client.Channel) error {
			_, err := ch.Consume("q", "", true, false, false, false, nil)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) { refusedWith(t, do(openOn(t, other)), amqp.ResourceLocked, locked) })
	}
	must(t, openOn(t, other).QueueUnbind("q", "none", "amq.fanout", nil)) // no error, as for any missing binding
	refusedWith(t, openOn(t, other).QueueBind("q", "", "none", false, nil), amqp.NotFound,
		"NOT_FOUND - no exchange 'none' in vhost '/'")
	publish(t, openOn(t, other), "", "q", "m") // everybody may publish
	openOn(t, other).Close()                   // by now it has arrived
	must(t, ch.Close())                        // the queue goes with the connection, not with the channel
	ch = openOn(t, owner)
	for m := ""; m != "m"; m = take(t, ch, "q") {
	}
	must(t, owner.Close())
	missing(t, other, "q")
}

// A connection that is dropped rather than closed loses its exclusive queues, and its unacknowledged messages are
// requeued in their original order.
func TestConnectionLost(t *testing.T) {
	h := start(t, nil)
	watcher := h.dial("guest")
	ch := openOn(t, watcher)
	q := declare(t, ch, "q", nil)
	r := h.raw()
	r.open(1)
	r.call(1, &amqp.QueueDeclare{Queue: "own", Exclusive: true}, &amqp.QueueDeclareOk{})
	for _, m := range []string{"1", "2", "3"} {
		publish(t, ch, "", q, m)
	}
	r.call(1, &amqp.BasicConsume{Queue: q, ConsumerTag: "t"}, &amqp.BasicConsumeOk{})
	for range 3 {
		r.until(1, &amqp.BasicDeliver{})
	}
	r.c.Close()
	for _, want := range []string{"1", "2", "3"} {
		var d client.Delivery
		for ok := false; !ok; {
			var err error
			d, ok, err = ch.Get(q, true)
			must(t, err)
		}
		if string(d.Body) != want || !d.Redelivered {
			t.Errorf("got %q, redelivered %v, want %q", d.Body, d.Redelivered, want)
		}
	}
	wait.Until(t, "the exclusive queue is gone", func() bool {
		_, err := openOn(t, watcher).QueueDeclarePassive("own", false, false, false, false, nil)
		e, _ := err.(*client.Error)
		return e != nil && e.Code == int(amqp.NotFound)
	})
}

// When a connection ends, its unacknowledged messages are requeued only once, however many of its channels consume from
// the queue.
func TestConnectionGivesBackOnce(t *testing.T) {
	h := start(t, nil)
	ch := h.channel()
	q := declare(t, ch, "q", client.Table{"x-delivery-limit": int32(1)})
	c := h.dial("guest")
	first, err := openOn(t, c).Consume(q, "", false, false, false, false, nil)
	must(t, err)
	for range 9 {
		_, err := openOn(t, c).Consume(q, "", false, false, false, false, nil)
		must(t, err)
	}
	publish(t, ch, "", q, "m")
	next(t, "a delivery", first)
	must(t, c.Close())
	if d, ok, err := ch.Get(q, true); !ok || err != nil || d.Headers["x-delivery-count"] != int64(1) {
		t.Errorf("%v %v, headers %v", ok, err, d.Headers)
	}
}

// The deletion of an auto-delete queue cascades to the auto-delete exchanges that led to it.
func TestAutoDeleteChain(t *testing.T) {
	for name, end := range map[string]func(conn *client.Connection, ch *client.Channel) error{
		"cancel":     func(_ *client.Connection, ch *client.Channel) error { return ch.Cancel("tag", false) },
		"channel":    func(_ *client.Connection, ch *client.Channel) error { return ch.Close() },
		"connection": func(conn *client.Connection, _ *client.Channel) error { return conn.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			h := start(t, nil)
			conn, watcher := h.dial("guest"), h.dial("guest")
			ch := openOn(t, conn)
			_, err := ch.QueueDeclare("q", false, true, false, false, nil)
			must(t, err,
				ch.ExchangeDeclare("first", "fanout", false, true, false, false, nil),
				ch.ExchangeDeclare("second", "fanout", false, true, false, false, nil),
				ch.ExchangeBind("second", "", "first", false, nil),
				ch.QueueBind("q", "", "second", false, nil))
			_, err = ch.Consume("q", "tag", true, false, false, false, nil)
			must(t, err, end(conn, ch))
			missing(t, watcher, "q")
			for _, x := range []string{"first", "second"} {
				err := openOn(t, watcher).ExchangeDeclarePassive(x, "fanout", false, true, false, false, nil)
				refusedWith(t, err, amqp.NotFound, "NOT_FOUND - no exchange '"+x+"' in vhost '/'")
			}
		})
	}
}

// A connection that creates and loses many exclusive queues does not keep references to them all.
func TestExclusiveQueuesAreForgotten(t *testing.T) {
	h := start(t, nil)
	ch := h.channel()
	for range 1000 {
		q, err := ch.QueueDeclare("", false, true, true, false, nil)
		must(t, err)
		_, err = ch.Consume(q.Name, "tag", true, false, false, false, nil)
		must(t, err, ch.Cancel("tag", false))
	}
	if n := len(h.broker.Clients.All()[0].ExclusiveQueues()); n > 200 {
		t.Errorf("%d exclusive queues are remembered", n)
	}
}

// timesOut consumes from q and never acknowledges.
func (r *raw) timesOut(q string, after int) {
	r.t.Helper()
	r.call(1, &amqp.BasicConsume{Queue: q}, &amqp.BasicConsumeOk{})
	r.until(1, &amqp.BasicDeliver{}) // which the client library may drop if the close follows at once
	end := r.until(1, &amqp.ChannelClose{}).(*amqp.ChannelClose)
	refusedWith(r.t, &client.Error{Code: int(end.ReplyCode), Reason: end.ReplyText}, amqp.PreconditionFailed,
		fmt.Sprintf("PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. "+
			"Timeout value used: %d ms. This timeout value can be configured, see consumers doc guide to learn more",
			after))
}

// A delivery that is not acknowledged in time closes its channel and is requeued.
func TestConsumerTimeout(t *testing.T) {
	h := start(t, func(o *options) { o.ConsumerTimeout = 500 * time.Millisecond })
	ch, r := h.channel(), h.raw()
	q := declare(t, ch, "q", nil)
	publish(t, ch, "", q, "m")
	r.open(1)
	r.timesOut(q, 500)
	if m := take(t, ch, q); m != "m" {
		t.Errorf("got %q", m)
	}
}

// A queue may have its own timeout, by argument or policy; the shorter one applies, and 0 means no limit.
func TestConsumerTimeoutOfAQueue(t *testing.T) {
	h := start(t, func(o *options) { o.ConsumerTimeout = time.Millisecond })
	v := mustVHost(t, h)
	must(t, v.SetPolicy(policy.Policy{Name: "ever", Pattern: "^ever",
		Definition: map[string]any{"consumer-timeout": int64(0)}}, false),
		v.SetPolicy(policy.Policy{Name: "soon", Pattern: "^soon",
			Definition: map[string]any{"consumer-timeout": int64(900)}}, false))
	patient, hasty := h.channel(), h.raw()
	hasty.open(1)
	declare(t, patient, "ever", nil)
	publish(t, patient, "", "ever", "m")
	publish(t, patient, "", "ever", "m")
	must(t, patient.Qos(1, 0, false))
	deliveries, err := patient.Consume("ever", "", false, false, false, false, nil)
	must(t, err)
	next(t, "delivery", deliveries)
	hasty.call(1, &amqp.BasicConsume{Queue: "ever"}, &amqp.BasicConsumeOk{})
	hasty.until(1, &amqp.BasicDeliver{})
	declare(t, patient, "soon", client.Table{"x-consumer-timeout": int32(800)})
	publish(t, patient, "", "soon", "m")
	hasty.timesOut("soon", 800)
	if _, err := patient.QueueDeclarePassive("ever", false, false, false, false, nil); err != nil {
		t.Errorf("the channel whose delivery was there before: %v", err)
	}
}

// A consumer may have its own timeout, which overrides the queue's.
func TestConsumerTimeoutOfAConsumer(t *testing.T) {
	h := start(t, func(o *options) { o.ConsumerTimeout = time.Millisecond })
	ch, r := h.channel(), h.raw()
	declare(t, ch, "ever", client.Table{"x-consumer-timeout": int32(0)})
	declare(t, ch, "soon", client.Table{"x-consumer-timeout": int32(900)})
	for _, q := range []string{"soon", "ever"} {
		publish(t, ch, "", q, "m")
	}
	r.open(1)
	r.open(2)
	never := amqp.Table{{Name: "x-consumer-timeout", Value: int32(0)}}
	r.call(2, &amqp.BasicConsume{Queue: "soon", Arguments: never}, &amqp.BasicConsumeOk{})
	r.until(2, &amqp.BasicDeliver{})
	soon := amqp.Table{{Name: "x-consumer-timeout", Value: int64(700)}}
	r.call(1, &amqp.BasicConsume{Queue: "ever", Arguments: soon}, &amqp.BasicConsumeOk{})
	r.until(1, &amqp.BasicDeliver{})
	end := r.until(1, &amqp.ChannelClose{}).(*amqp.ChannelClose)
	if !strings.Contains(end.ReplyText, "Timeout value used: 700 ms") {
		t.Error(end.ReplyText)
	}
	r.call(2, &amqp.QueueDeclare{Queue: "soon", Passive: true}, &amqp.QueueDeclareOk{}) // its delivery came earlier
}

// A shared prefetch still applies after it was set again, and after recover and transactions.
func TestSharedPrefetch(t *testing.T) {
	h := start(t, nil)
	ch, pub := h.channel(), h.channel()
	q := declare(t, ch, "q", nil)
	for range 20 {
		publish(t, pub, "", q, "m")
	}
	must(t, pub.Tx()) // all publishes have arrived
	must(t, ch.Qos(2, 0, true))
	var tags []uint64
	deliveries, err := ch.Consume(q, "", false, false, false, false, nil)
	must(t, err)
	expect := func(step string, n int) {
		t.Helper()
		for range n {
			tags = append(tags, next(t, step, deliveries).DeliveryTag)
		}
		must(t, ch.Flow(true)) // a round trip, after which all deliveries have arrived
		nothing(t, step, deliveries)
	}
	expect("two at first", 2)
	must(t, ch.Ack(tags[0], false))
	expect("one for an acknowledgement", 1)
	must(t, ch.Tx(), ch.Ack(tags[1], false))
	expect("none before the commit", 0)
	must(t, ch.Qos(2, 0, true), ch.TxCommit())
	expect("one for the commit", 1)
	must(t, ch.Qos(4, 0, true))
	expect("two for a higher limit", 2)
	must(t, ch.Ack(0, true), ch.TxCommit())
	expect("all four places are free again", 4)
}

// The event for a consumer whose queue is deleted is made by the queue's runner, while the channel's reader may add
// consumers with other timeouts. The race detector checks that both use the lock.
func TestCancelWhileTimeoutsAreAdded(t *testing.T) {
	h := start(t, nil)
	ch, other := h.channel(), h.channel()
	events, idle := declare(t, other, "", nil), declare(t, other, "idle", nil)
	must(t, other.QueueBind(events, "consumer.deleted", broker.EventExchange, false, nil))
	timeout := int32(3_600_000)
	consume := func(q string) {
		timeout++
		_, err := ch.Consume(q, "", false, false, false, true, client.Table{"x-consumer-timeout": timeout})
		must(t, err)
	}
	for range 200 {
		consume(declare(t, ch, "doomed", nil))
		declare(t, ch, idle, nil) // the consumer exists now
		_, err := other.QueueDelete("doomed", false, false, true)
		must(t, err)
		for range 5 {
			consume(idle)
		}
		declare(t, other, idle, nil) // the queue is gone now
	}
}
