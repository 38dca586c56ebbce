package node

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	mgmt "github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// subscribe declares a subscription of the stream s. more are names and values of further arguments.
func (c *txClient) subscribe(name string, more ...any) client.Queue {
	c.t.Helper()
	args := client.Table{"x-subscribe": c.prefix + "s"}
	for pair := range slices.Chunk(more, 2) {
		args[pair[0].(string)] = pair[1]
	}
	q, err := c.QueueDeclare(c.prefix+name, true, false, false, false, args)
	must(c.t, err)
	return q
}

// fill publishes numbered messages to a queue.
func (c *txClient) fill(queue string, numbers ...int) {
	c.t.Helper()
	for _, n := range numbers {
		c.send("ack", "", c.prefix+queue, false, numbered(n))
	}
}

// subscriptionCases run with a stream s. A message that must not come is published before one that must.
var subscriptionCases = map[string]func(c *txClient, op *mgmt.Client){
	"the start counts only at the creation": func(c *txClient, _ *mgmt.Client) {
		c.fill("s", 0, 1, 2)
		c.subscribe("next")
		c.subscribe("next", "x-stream-offset", "first")
		c.subscribe("second", "x-stream-offset", 1)
		c.subscribe("future", "x-stream-offset", 100)
		c.fill("s", 3)
		c.gets("next", "3")
		c.gets("second", "1", "2", "3")
		c.gets("future", "3")
	},
	"another selector filters the backlog anew": func(c *txClient, _ *mgmt.Client) {
		c.subscribe("q", "x-selector", "n < 2")
		c.fill("s", 0, 1, 2, 3, 4)
		c.gets("q", "0")
		c.subscribe("q", "x-selector", "n = 3")
		c.gets("q", "3")
		c.subscribe("q")
		c.gets("q", "4")
	},
	"a consumer's selector leaves the rest to others": func(c *txClient, _ *mgmt.Client) {
		c.subscribe("q")
		c.fill("s", 0, 1, 2, 3)
		odd, err := c.Consume(c.prefix+"q", "", true, false, false, false, client.Table{"x-selector": "n % 2 = 1"})
		must(c.t, err)
		if got := string((<-odd).Body) + string((<-odd).Body); got != "13" {
			c.t.Errorf("the consumer got %s", got)
		}
		c.gets("q", "0", "2")
	},
	"publishing is refused": func(c *txClient, _ *mgmt.Client) {
		c.subscribe("q")
		c.send("nack", "", c.prefix+"q", false, numbered(0))
		c.fill("s", 1)
		c.gets("q", "1")
	},
	"a dead letter goes back to its subscription alone": func(c *txClient, op *mgmt.Client) {
		c.declare("dead", nil)
		c.subscribe("q", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", c.prefix+"dead")
		c.subscribe("other")
		c.fill("s", 0)
		c.gets("other", "0")
		wait.Until(c.t, "a message to reject", func() bool {
			d, ok, err := c.Get(c.prefix+"q", false)
			return err != nil || ok && d.Reject(false) == nil
		})
		wait.Until(c.t, "a dead letter", func() bool {
			q, err := c.QueueDeclarePassive(c.prefix+"dead", true, false, false, false, nil)
			return err != nil || q.Messages == 1
		})
		move := map[string]any{"to": map[string]any{"origin": "queue"}}
		// The dead letter shows in its queue before the subscription has the confirm. Until then the move is refused.
		wait.Until(c.t, "the dead letter is moved", func() bool {
			var outcome struct{ Done int }
			must(c.t, op.Post(c.t.Context(), "/queues/%2F/"+c.prefix+"dead/move", move, &outcome))
			return outcome.Done == 1
		})
		c.fill("s", 1)
		c.gets("q", "0", "1")
		c.gets("other", "1")
	},
	"a dead letter does not return to its subscription through the stream": func(c *txClient, _ *mgmt.Client) {
		x := c.prefix + "dead"
		c.declare("dead", nil)
		must(c.t, c.ExchangeDeclare(x, "fanout", true, false, false, false, nil),
			c.QueueBind(c.prefix+"s", "", x, false, nil), c.QueueBind(c.prefix+"dead", "", x, false, nil))
		c.subscribe("q", "x-max-length", 0, "x-dead-letter-exchange", x)
		c.subscribe("other")
		for n := range 3 {
			c.fill("s", n)
			for string(c.next("dead").Body) != fmt.Sprint(n) {
				// Balancing may move the subscription's leader. A move that is not drained in time
				// repeats a dead letter.
			}
		}
		c.gets("other", "0", "1", "2")
	},
	"the declaration tells the backlog": func(c *txClient, _ *mgmt.Client) {
		c.fill("s", 0, 1, 2)
		if q := c.subscribe("q", "x-stream-offset", 1); q.Messages != 2 {
			c.t.Errorf("declare-ok has %d messages, want 2", q.Messages)
		}
	},
	"the stream's deletion is still on its way": func(c *txClient, _ *mgmt.Client) {
		_, err := c.QueueDelete(c.prefix+"s", false, false, true)
		must(c.t, err)
		_, err = c.QueueDeclare(c.prefix+"q", true, false, false, false, client.Table{"x-subscribe": c.prefix + "s"})
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != 404 {
			c.t.Errorf("got %v, want 404", err)
		}
	},
	"deleting the stream cancels the consumers": func(c *txClient, _ *mgmt.Client) {
		c.subscribe("q")
		c.fill("s", 0)
		deliveries, err := c.Consume(c.prefix+"q", "", false, false, false, false, nil)
		must(c.t, err)
		<-deliveries
		_, err = c.QueueDelete(c.prefix+"s", false, false, false)
		must(c.t, err)
		if d, ok := <-deliveries; ok {
			c.t.Errorf("the consumer got %s", d.Body)
		}
		c.declare("s", client.Table{"x-queue-type": "stream"})
		c.subscribe("q")
		c.fill("s", 1)
		c.gets("q", "1")
	},
}

func TestSubscriptionsOverAMQP(t *testing.T) { bubble.Run(t, testSubscriptionsOverAMQP) }

func testSubscriptionsOverAMQP(t *testing.T) {
	for i, n := range two(t) {
		for k, name := range slices.Sorted(maps.Keys(subscriptionCases)) {
			bubble.Case(t, fmt.Sprint(i, "/", name), func(t *testing.T) {
				c := newTxClient(t, dial(t, n), fmt.Sprint(i, "-", k, "-"))
				c.declare("s", client.Table{"x-queue-type": "stream"})
				subscriptionCases[name](c, operator(t, n))
			})
		}
	}
}

func TestSubscriptionRefusals(t *testing.T) { bubble.Run(t, testSubscriptionRefusals) }

func testSubscriptionRefusals(t *testing.T) {
	n := start(t, settings(t))
	c := newTxClient(t, dial(t, n), "")
	c.declare("s", client.Table{"x-queue-type": "stream"})
	c.declare("plain", nil)
	c.subscribe("sub")

	type call = func(*client.Channel) error
	declare := func(name string, args client.Table) call {
		return func(ch *client.Channel) error {
			_, err := ch.QueueDeclare(name, true, false, false, false, args)
			return err
		}
	}
	with := func(name string, value any) call {
		return declare("new", client.Table{"x-subscribe": "s", name: value})
	}
	for i, tc := range []struct {
		call call
		code int
		text string
	}{
		{declare("new", client.Table{"x-subscribe": "none"}), 404, "no stream 'none' in vhost '/'"},
		{declare("new", client.Table{"x-subscribe": "plain"}), 406, "queue 'plain' is not a stream"},
		{declare("new", client.Table{"x-subscribe": "sub"}), 406, "queue 'sub' is not a stream"},
		{declare("new", client.Table{"x-subscribe": 5}), 406, "invalid arg 'x-subscribe'"},
		{declare("new", client.Table{"x-selector": "n = 1"}), 406, "only a subscription has a selector"},
		{declare("new", client.Table{"x-keep-acked": "1d"}), 406, "invalid arg 'x-keep-acked'"},
		{with("x-queue-type", "stream"), 406, "invalid arg 'x-subscribe'"},
		{with("x-stream-offset", "frist"), 406, "invalid_stream_offset_arg"},
		{with("x-selector", "a ADN b"), 406, `column 3, at "ADN b"`},
		{with("x-max-priority", 3), 406, "no messages of its own"},
		{with("x-overflow", "reject-publish"), 406, "no messages of its own"},
		{with("x-keep-acked", "1h"), 406, "no messages of its own"},
		{with("x-message-deduplication", true), 406, "no messages of its own"},
		{declare("sub", nil), 406, "inequivalent arg 'x-subscribe'"},
		{declare("sub", client.Table{"x-subscribe": "other"}), 406, "received 'other' but current is 's'"},
		{declare("sub", client.Table{"x-subscribe": "s", "x-selector": "a b"}), 406, "column 3"},
		{declare("sub", client.Table{"x-subscribe": "s", "x-selector": "FALSE", "x-max-length": 1}), 406, "max-length"},
		{declare("plain", client.Table{"x-subscribe": "s"}), 406, "inequivalent arg 'x-subscribe'"},
		{func(ch *client.Channel) error {
			return ch.QueueBind("sub", "", "amq.fanout", false, nil)
		}, 406, "bind its stream instead"},
		{func(ch *client.Channel) error {
			_, err := ch.Consume("plain", "", true, false, false, false, client.Table{"x-selector": "a b"})
			return err
		}, 406, "column 3"},
		{func(ch *client.Channel) error {
			_, err := ch.QueueDelete("s", true, false, false)
			return err
		}, 406, "in use"},
	} {
		err := tc.call(dial(t, n))
		e, ok := errors.AsType[*client.Error](err)
		if !ok || e.Code != tc.code || !strings.Contains(e.Reason, tc.text) {
			t.Errorf("case %d: got %v, want %d with %q", i, err, tc.code, tc.text)
		}
	}
	c.declare("new", nil) // no refusal has left a trace
	c.fill("s", 0)
	c.gets("sub", "0")
}
