package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/broker"
	mgmt "github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/test/bubble"
)

// selectBig declares the exchange x, and binds the queue q to it with the key k for the messages whose header n is big.
func (c *txClient) selectBig(typ string, args client.Table) (x string) {
	c.t.Helper()
	x = c.prefix + "x"
	must(c.t, c.ExchangeDeclare(x, typ, true, false, false, false, args))
	must(c.t, c.QueueBind(c.prefix+"q", "k", x, false, client.Table{"x-selector": "n > 5 AND exchange = '" + x + "'"}))
	return x
}

// numbered returns a message with n as its header and its body. more are names and values of further headers.
func numbered(n int, more ...any) client.Publishing {
	p := client.Publishing{Body: fmt.Append(nil, n), Headers: client.Table{"n": n}}
	for pair := range slices.Chunk(more, 2) {
		p.Headers[pair[0].(string)] = pair[1]
	}
	return p
}

// gets checks the next messages of a queue. The tests send one that must not pass before one that must.
func (c *txClient) gets(queue string, bodies ...string) {
	c.t.Helper()
	for _, want := range bodies {
		if got := string(c.next(queue).Body); got != want {
			c.t.Fatalf("queue %s has %s, want %s", queue, got, want)
		}
	}
}

// selectorCases has each way by which a message comes to a binding.
var selectorCases = map[string]func(c *txClient, op *mgmt.Client){
	"published": func(c *txClient, _ *mgmt.Client) {
		x := c.selectBig("direct", nil)
		for range 2 { // no answer may be cached for the address
			c.send("312 NO_ROUTE ack", x, "k", true, numbered(1))
			c.send("ack", x, "k", true, numbered(9))
		}
		c.gets("q", "9", "9")
	},
	"CC and BCC": func(c *txClient, _ *mgmt.Client) {
		x := c.selectBig("topic", nil)
		for i, name := range []string{"CC", "BCC"} {
			c.send("ack", x, "other", false, numbered(1, name, []any{"k"}))
			c.send("ack", x, "other", false, numbered(8+i, name, []any{"k"}))
		}
		c.gets("q", "8", "9")
	},
	"dead letters": func(c *txClient, _ *mgmt.Client) {
		c.declare("dying", client.Table{
			"x-message-ttl": 0, "x-dead-letter-exchange": c.selectBig("direct", nil), "x-dead-letter-routing-key": "k",
		})
		c.send("ack", "", c.prefix+"dying", false, numbered(1))
		c.send("ack", "", c.prefix+"dying", false, numbered(9))
		c.gets("q", "9")
	},
	"delayed": func(c *txClient, _ *mgmt.Client) {
		x := c.selectBig("x-delayed-message", client.Table{"x-delayed-type": "fanout"})
		c.send("ack", x, "", false, numbered(1, "x-delay", 1))
		c.send("ack", x, "", false, numbered(9, "x-delay", 2))
		c.gets("q", "9")
	},
	"transactional": func(c *txClient, _ *mgmt.Client) {
		x, id := c.selectBig("fanout", nil), c.prefix+"T"
		c.send("312 NO_ROUTE ack", x, "", true, numbered(1, "x-transaction-id", id, "x-transaction", "prepare"))
		c.send("ack", x, "", false, numbered(2, "x-transaction-id", id, "x-transaction", "prepare"))
		c.send("ack", x, "", true, numbered(9, "x-transaction-id", id, "x-transaction", "prepare"))
		c.send("ack", "", broker.Transactions, false, c.message("T", "x-transaction", "commit"))
		c.gets("q", "9")
	},
	"moved": func(c *txClient, op *mgmt.Client) {
		x := c.selectBig("fanout", nil)
		c.declare("parked", nil)
		c.send("ack", "", c.prefix+"parked", false, numbered(1))
		c.send("ack", "", c.prefix+"parked", false, numbered(9))
		move := map[string]any{"to": map[string]any{"exchange": x}}
		must(c.t, op.Post(c.t.Context(), "/queues/%2F/"+c.prefix+"parked/move", move, nil))
		c.gets("q", "9")
	},
}

// The cases run on both nodes of a cluster.
func TestSelectingBindings(t *testing.T) { bubble.Run(t, testSelectingBindings) }

func testSelectingBindings(t *testing.T) {
	for i, n := range two(t) {
		for k, name := range slices.Sorted(maps.Keys(selectorCases)) {
			bubble.Case(t, fmt.Sprint(i, "/", name), func(t *testing.T) {
				c := newTxClient(t, dial(t, n), fmt.Sprint(i, "-", k, "-"))
				c.declare("q", nil)
				selectorCases[name](c, operator(t, n))
			})
		}
	}
}

// A wrong selector is refused over AMQP, over HTTP and in an import. A right one survives a restart, and an export and
// import.
func TestSelectorsAreCheckedAndKept(t *testing.T) { bubble.Run(t, testSelectorsAreCheckedAndKept) }

func testSelectorsAreCheckedAndKept(t *testing.T) {
	cfg := settings(t)
	n, stop := begin(t, cfg)
	c, op := newTxClient(t, dial(t, n), ""), operator(t, n)
	c.declare("q", nil)
	c.selectBig("direct", nil)

	const why = `invalid arg 'x-selector' for binding: column 4, at the end: expected a name`
	wrong := client.Table{"x-selector": "n >"}
	for name, bind := range map[string]func(*client.Channel) error{
		"queue":    func(ch *client.Channel) error { return ch.QueueBind("q", "", "x", false, wrong) },
		"exchange": func(ch *client.Channel) error { return ch.ExchangeBind("amq.topic", "", "x", false, wrong) },
		"pipelined": func(ch *client.Channel) error {
			closed := ch.NotifyClose(make(chan *client.Error, 1))
			for _, args := range []client.Table{nil, wrong, nil} {
				ch.QueueBind("q", "other", "x", true, args)
			}
			ch.ExchangeDeclarePassive("none", "direct", false, false, false, false, nil) // closes it in any case
			return <-closed
		},
	} {
		var e *client.Error
		if err := bind(dial(t, n)); !errors.As(err, &e) || e.Code != 406 || !strings.Contains(e.Reason, why) {
			t.Errorf("%s: %v", name, err)
		}
	}
	binding := map[string]any{
		"vhost": "/", "source": "x", "destination": "q", "destination_type": "queue", "arguments": wrong,
	}
	for path, body := range map[string]any{
		"/bindings/%2F/e/x/q/q":    binding,
		"/definitions?strict=true": map[string]any{"bindings": []any{binding}},
	} {
		var e *mgmt.Refusal
		err := op.Post(t.Context(), path, body, nil)
		if !errors.As(err, &e) || e.Status != 400 || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v", path, err)
		}
	}

	var export json.RawMessage
	must(t, op.Get(t.Context(), "/definitions", &export))
	stop()
	restarted, _ := begin(t, cfg)
	fresh := start(t, settings(t))
	must(t, operator(t, fresh).Post(t.Context(), "/definitions", export, nil))
	for _, n := range []*Node{restarted, fresh} {
		c := newTxClient(t, dial(t, n), "")
		c.send("312 NO_ROUTE ack", "x", "k", true, numbered(1))
		c.send("ack", "x", "k", true, numbered(9))
	}
}
