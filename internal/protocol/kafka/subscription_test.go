package kafka_test

import (
	"strings"
	"testing"
	"testing/synctest"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// storeIn stores records in a partition.
func (c *client) storeIn(p topic, partition int32, values ...string) {
	c.t.Helper()
	req := p.produce(values...)
	req.Topics[0].Partitions[0].Partition = partition
	c.expect(req, nil)
}

func TestSubscriptionToATopic(t *testing.T) { bubble.Run(t, testSubscriptionToATopic) }

func testSubscriptionToATopic(t *testing.T) {
	n := start(t)
	c, ch := dial(t, n), channel(t, n)
	p := c.create("t", 2)
	c.storeIn(p, 1, "before")
	declare(t, ch, "dead", nil)
	declare(t, ch, "q",
		amqp.Table{"x-subscribe": "t", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	next := consume(t, ch, "q", nil)
	expect := func(body, stream string) amqp.Delivery {
		t.Helper()
		d := next()
		equal(t, "the delivery", []any{string(d.Body), d.Headers["x-stream-partition"]}, []any{body, stream})
		return d
	}
	c.storeIn(p, 1, "old")
	must(t, expect("old", "t-1").Ack(false))
	c.expect(p.grow(3), nil)
	c.storeIn(p, 2, "rejected", "open")
	must(t, expect("rejected", "t-2").Reject(false))
	expect("open", "t-2")
	await(t, n, "queues/%2F/q", `"subscription":{"stream":"t","super_stream":true,"selector":null,"lag":1,"skipped":0}`)

	n.Stop()
	n.Start()
	next = consume(t, channel(t, n), "q", nil)
	must(t, expect("open", "t-2").Ack(false))
	wait.Until(t, "the dead letter is moved", func() bool {
		return strings.Contains(api(t, n, "POST", "queues/%2F/dead/move", `{"to": {"origin": "queue"}}`), `"done":1`)
	})
	expect("rejected", "t-2")

	saved := api(t, n, "GET", "definitions", "")
	dial(t, n).expect(p.delete(), nil)
	equal(t, "the subscription has stayed", strings.Contains(api(t, n, "GET", "queues", ""), `"name":"q"`), false)
	api(t, n, "POST", "definitions", saved)
	await(t, n, "queues/%2F/q", `"stream":"t-2"`)
}

func TestOrderByKeyInATopic(t *testing.T) { bubble.Run(t, testOrderByKeyInATopic) }

func testOrderByKeyInATopic(t *testing.T) {
	n := start(t)
	dial(t, n).create("t", 4)
	ch := channel(t, n)
	declare(t, ch, "q", amqp.Table{"x-subscribe": "t", "x-message-group": "routing_key"})
	for _, body := range []string{"a1", "a2", "b1", "c1"} {
		publish(t, ch, "t", body[:1], amqp.Publishing{Body: []byte(body)})
	}
	next, got := consume(t, ch, "q", nil), map[string]amqp.Delivery{}
	for range 3 {
		d := next()
		got[string(d.Body)] = d
	}
	synctest.Wait()
	await(t, n, "queues/%2F/q", `"messages_unacknowledged":3`)
	must(t, got["a1"].Ack(false))
	equal(t, "the next message of the key", string(next().Body), "a2")
}

func TestRefusedSubscriptionsToATopic(t *testing.T) { bubble.Run(t, testRefusedSubscriptionsToATopic) }

func testRefusedSubscriptionsToATopic(t *testing.T) {
	n := start(t)
	dial(t, n).create("t", 2)
	declare(t, channel(t, n), "secret", amqp.Table{"x-queue-type": "stream"})
	as := func(read string) *amqp.Channel {
		permit(t, n, "ann", ".*", ".*", read)
		conn, err := bubble.DialAMQP(t, strings.Replace(n.URL(), "guest:guest", "ann:ann", 1))
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		ch, err := conn.Channel()
		must(t, err)
		return ch
	}
	refused := func(err error, text string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Fatalf("got %v, want an error with %q", err, text)
		}
	}
	subscribe := func(ch *amqp.Channel, durable bool) error {
		_, err := ch.QueueDeclare("q", durable, false, false, false, amqp.Table{"x-subscribe": "t"})
		return err
	}
	refused(subscribe(as("^t"), false), "must be durable")
	refused(subscribe(as("^(t|t-0)$"), true), "access to queue 't-1'")
	refused(subscribe(as("^t-"), true), "access to queue 't'")
	must(t, subscribe(as("^t"), true))
	// The subscription would follow.
	refused(as("^t").QueueBind("secret", "2", "t", false, nil), "to configure and read stream 'secret'")
	must(t, as("^(t|secret)").QueueBind("secret", "2", "t", false, nil))
	await(t, n, "queues/%2F/q", `"stream":"secret"`)
	_, err := channel(t, n).QueueDelete("secret", false, false, false)
	refused(err, "the subscription 'q' reads it")
	ch := channel(t, n)
	must(t, ch.ExchangeDelete("t", false, false))
	_, err = ch.QueueDelete("secret", false, false, false)
	must(t, err)
	_, err = ch.QueueDeclarePassive("q", true, false, false, false, nil)
	refused(err, "NOT_FOUND")
}
