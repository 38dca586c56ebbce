package amqp091

import (
	"maps"
	"strconv"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// A repeater publishes messages with ids, and takes them from queues.
type repeater struct {
	*testing.T
	h  *host
	ch *client.Channel
}

func newRepeater(t *testing.T) *repeater {
	newBuffer := func(size int) store.Buffer { return amqp.NewBuffer(size) }
	log, _, err := store.Open(storetest.New(1), "messages", store.Options{SegmentSize: 1 << 20, NewBuffer: newBuffer})
	must(t, err)
	t.Cleanup(func() { log.Close() })
	var b *broker.Broker
	h := start(t, func(o *options) {
		b = broker.New(broker.Options{Users: o.Users, Log: o.Options.Log, Messages: logs.New(log, 1<<20)})
		_, err := b.AddVHost("/")
		must(t, err)
		o.Broker = b
	})
	h.broker = b
	r := &repeater{t, h, h.channel()}
	must(t, r.ch.Confirm(false))
	return r
}

// publish publishes a message, and waits for its confirm unless the channel is transactional.
func (r *repeater) publish(exchange, key, body string, headers client.Table) {
	r.Helper()
	c, err := r.ch.PublishWithDeferredConfirm(exchange, key, false, false,
		client.Publishing{Body: []byte(body), Headers: headers})
	must(r, err)
	if c != nil && !c.Wait() {
		r.Errorf("message %s is not confirmed", body)
	}
}

// send publishes a message for each name, which is its sequence number or else its id.
func (r *repeater) send(exchange, key, names string) {
	r.Helper()
	for name := range strings.FieldsSeq(names) {
		headers := client.Table{amqp.DeduplicationHeader: name}
		if n, err := strconv.Atoi(name); err == nil {
			headers = client.Table{amqp.ProducerHeader: "p", amqp.SequenceHeader: n}
		}
		r.publish(exchange, key, name, headers)
	}
}

// want takes all messages from a queue.
func (r *repeater) want(queue, want string) {
	r.Helper()
	var got []string
	for body := take(r, r.ch, queue); body != ""; body = take(r, r.ch, queue) {
		got = append(got, body)
	}
	if strings.Join(got, " ") != want {
		r.Errorf("queue %s has %v, want %q", queue, got, want)
	}
}

func (r *repeater) exchange(name string, args client.Table) error {
	return r.h.channel().ExchangeDeclare(name, "x-message-deduplication", false, false, false, false, args)
}

func (r *repeater) bind(queue, exchange string, args client.Table) {
	r.Helper()
	must(r, r.ch.QueueBind(declare(r, r.ch, queue, args), queue, exchange, false, nil))
}

// A user cannot use up the sequence numbers of another user, on any way to a queue.
func TestProducersBelongToUsers(t *testing.T) {
	const annAsStoredBefore = "\x00user:SZFeDX1LQC4wF9AQvBwOgw" // see amqp.ParseLegacyAnnotations
	delayed := client.Table{"x-delayed-type": "fanout"}
	for name, way := range map[string]struct {
		kind    string
		args    client.Table
		headers client.Table
	}{
		"directly":      {kind: "fanout"},
		"with BCC":      {"fanout", nil, client.Table{"BCC": []any{annAsStoredBefore, "k"}}},
		"deduplicated":  {"x-message-deduplication", client.Table{"x-cache-size": 9}, nil},
		"delayed":       {"x-delayed-message", delayed, client.Table{"x-delay": 1}},
		"transactional": {"fanout", nil, client.Table{"x-transaction": "prepare"}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRepeater(t)
			must(t, r.ch.ExchangeDeclare("x", way.kind, false, false, false, false, way.args))
			r.bind("q", "x", nil)
			got, err := r.h.channel().Consume("q", "", true, false, false, false, nil)
			must(t, err)
			for _, user := range []string{"bob", "ann"} {
				r.h.user(user, auth.Permission{Write: ".*"})
				r.ch = openOn(t, r.h.dial(user))
				must(t, r.ch.Confirm(false))
				for i, n := range []string{"1", "1", "2"} {
					id := strconv.Itoa(i)
					headers := client.Table{amqp.ProducerHeader: "p", amqp.SequenceHeader: n}
					headers[amqp.TransactionHeader] = id
					maps.Copy(headers, way.headers)
					r.publish("x", "", user+n, headers)
					if headers["x-transaction"] != nil {
						commit := client.Table{amqp.TransactionHeader: id, "x-transaction": "commit"}
						r.publish("", "amq.transactions", "", commit)
					}
				}
				for _, want := range []string{user + "1", user + "2"} {
					if d := next(t, want, got); string(d.Body) != want {
						t.Fatalf("got %s, want %s", d.Body, want)
					}
				}
			}
		})
	}
}

// Each case runs with a window at the queue, and with one at the exchange.
func TestDeduplicationWindow(t *testing.T) {
	for name, f := range map[string]func(r *repeater, atQueue bool){
		"duplicates are confirmed and counted, and do not renew their ids": func(r *repeater, atQueue bool) {
			r.send("x", "", "a b c a d a")
			r.want("q", "a b c d a")
			_, n, _ := mustVHost(r, r.h).Deduplicated("x")
			if atQueue {
				q, err := mustVHost(r, r.h).Queue("q", nil)
				must(r, err)
				n = q.StatsSnapshot().Counters.Duplicates
			}
			if n != 1 {
				r.Errorf("%d duplicates are counted", n)
			}
		},
		"an id is text": func(r *repeater, _ bool) {
			for i, id := range []any{int32(5), "5", 5.0, []byte("5"), "", "", client.Table{}, client.Table{}} {
				r.publish("x", "", strconv.Itoa(i), client.Table{amqp.DeduplicationHeader: id})
			}
			r.want("q", "0 4 5 6 7")
		},
		"a transaction leaves out only the duplicates": func(r *repeater, _ bool) {
			r.send("x", "", "a 1")
			r.ch = r.h.channel()
			must(r, r.ch.Tx())
			r.send("x", "", "c 3")
			must(r, r.ch.TxRollback())
			r.send("x", "", "b a b c 2 1 2 3")
			must(r, r.ch.TxCommit())
			r.want("q", "a 1 b c 2 3")
		},
		"and so does one of transactional messages": func(r *repeater, _ bool) {
			r.send("x", "", "a")
			for _, tx := range [][2]string{{"rollback", "c"}, {"commit", "b a b c"}} {
				for id := range strings.FieldsSeq(tx[1]) {
					r.publish("x", "", id, client.Table{
						amqp.DeduplicationHeader: id, amqp.TransactionHeader: tx[0], "x-transaction": "prepare",
					})
				}
				decision := client.Table{amqp.TransactionHeader: tx[0], "x-transaction": tx[0]}
				r.publish("", "amq.transactions", "", decision)
			}
			got, err := r.ch.Consume("q", "", true, false, false, false, nil)
			must(r, err)
			for _, want := range []string{"a", "b", "c"} {
				if d := next(r, want, got); string(d.Body) != want {
					r.Errorf("got %s, want %s", d.Body, want)
				}
			}
		},
		"a message for no queue does not count": func(r *repeater, _ bool) {
			must(r, r.ch.QueueUnbind("q", "q", "x", nil))
			r.send("x", "", "a")
			must(r, r.ch.ExchangeBind("amq.direct", "", "x", false, nil))
			r.send("x", "", "a")
			must(r, r.ch.QueueBind("q", "q", "x", false, nil))
			r.send("x", "", "a a")
			r.want("q", "a")
		},
		"a dead letter passes, and its id counts": func(r *repeater, _ bool) {
			r.send("x", "", "a 1")
			for range 2 {
				d, _, err := r.ch.Get("q", false)
				must(r, err, d.Reject(false))
			}
			got, err := r.ch.Consume("q", "c", true, false, false, false, nil)
			must(r, err)
			next(r, "a dead letter", got)
			next(r, "a dead letter", got)
			must(r, r.ch.Cancel("c", false))
			r.send("x", "", "a 1")
			r.want("q", "")
		},
		"a client or shovel may bring a message back": func(r *repeater, _ bool) {
			r.send("x", "", "a 1")
			for _, mark := range []string{"x-death", "x-death", amqp.SkipHeader, amqp.SkipHeader} {
				d, _, err := r.ch.Get("q", true)
				must(r, err)
				delete(d.Headers, "x-death")
				d.Headers[mark] = []any{}
				done, err := r.ch.PublishWithDeferredConfirm("x", "", false, false,
					client.Publishing{Headers: d.Headers, Body: d.Body})
				must(r, err)
				done.Wait()
			}
			r.want("q", "a 1")
		},
		"a queue's ids end with it": func(r *repeater, atQueue bool) {
			r.send("x", "", "a 1")
			_, err := r.ch.QueueDelete("q", false, false, false)
			must(r, err)
			r.bind("q", "x", client.Table{"x-message-deduplication": atQueue, "x-deduplication-window-size": 3})
			r.send("x", "", "a 1")
			r.want("q", map[bool]string{true: "a 1", false: "1"}[atQueue])
		},
	} {
		for _, atQueue := range []bool{true, false} {
			t.Run(name+"/at the queue "+strconv.FormatBool(atQueue), func(t *testing.T) {
				r := newRepeater(t)
				if atQueue {
					must(t, r.ch.ExchangeDeclare("x", "fanout", false, false, false, false, nil))
				} else {
					must(t, r.exchange("x", client.Table{"x-cache-size": 3}))
				}
				r.bind("q", "x", client.Table{"x-message-deduplication": atQueue, "x-deduplication-window-size": 3,
					"x-dead-letter-exchange": "x"})
				f(r, atQueue)
			})
		}
	}
}

func TestDeduplicationRefusals(t *testing.T) {
	r := newRepeater(t)
	const number = "' must be an integer greater than 0"
	for _, c := range []struct {
		args client.Table
		text string
	}{
		{nil, "Missing or invalid argument, 'x-cache-size" + number},
		{client.Table{"x-cache-size": 0}, "Missing or invalid argument, 'x-cache-size" + number},
		{client.Table{"x-cache-size": "1", "x-cache-ttl": "soon"},
			"Missing or invalid argument, 'x-cache-ttl" + number},
		{client.Table{"x-cache-size": 1, "x-cache-persistence": "tape"},
			`Invalid argument <<"tape">>, 'x-cache-persistence' must be either 'disk' or 'memory'`},
	} {
		refusedWith(t, r.exchange("x", c.args), amqp.PreconditionFailed, "PRECONDITION_FAILED - "+c.text)
	}
	for _, args := range []client.Table{{"x-message-deduplication": "yes"}, {"x-deduplication-window-size": 0},
		{"x-deduplication-window-ttl": -1}, {"x-message-deduplication": true, "x-queue-type": "stream"}} {
		if _, err := r.h.channel().QueueDeclare("q", true, false, false, false, args); err == nil {
			t.Fatalf("a queue is declared with %v", args)
		}
	}
}

// Each case publishes a message twice, takes all messages, and does both again.
func TestOwnNamesSwallowNothing(t *testing.T) {
	type table = client.Table
	const on = "x-message-deduplication"
	id := table{amqp.DeduplicationHeader: "a"}
	r := newRepeater(t)
	for name, c := range map[string]struct {
		args, headers table
		first, second string
	}{
		"the plugin's size":           {table{on: true, "x-cache-size": 100}, id, "m", "m"},
		"the plugin's time":           {table{on: true, "x-cache-ttl": 60_000}, id, "m", "m"},
		"these are not validated":     {table{"x-cache-size": "0", "x-cache-ttl": -1}, id, "m m", "m m"},
		"a window's size":             {table{"x-deduplication-window-size": 100}, id, "m", ""},
		"a window's time":             {table{"x-deduplication-window-ttl": 60_000}, id, "m", ""},
		"a window that is off":        {table{on: false, "x-deduplication-window-size": 100}, id, "m m", "m m"},
		"a producer alone":            {nil, table{amqp.ProducerHeader: "p"}, "m m", "m m"},
		"a sequence alone":            {nil, table{amqp.SequenceHeader: 1}, "m m", "m m"},
		"a sequence that is no count": {nil, table{amqp.ProducerHeader: "p", amqp.SequenceHeader: "a-1"}, "m m", "m m"},
		"headers of other features": {nil, table{"x-delay": "soon", "x-cache-ttl": "x", "x-selector": "(",
			"JMSXGroupID": 1, "x-stream-offset": "x", "x-check-after": "x", "x-delivery-count": "x"}, "m m", "m m"},
	} {
		declare(t, r.ch, name, c.args)
		for _, want := range []string{c.first, c.second} {
			r.publish("", name, "m", c.headers)
			r.publish("", name, "m", c.headers)
			r.want(name, want)
		}
	}
}

func TestPolicysDeliveryLimitDiscardsNothingInClassicQueues(t *testing.T) {
	r := newRepeater(t)
	must(t, mustVHost(t, r.h).SetPolicy(policy.Policy{Name: "p", Pattern: ".",
		Definition: map[string]any{"delivery-limit": int64(0)}}, false))
	for name, c := range map[string]struct {
		args client.Table
		want string
	}{
		"classic":      {nil, "m"},
		"dead letters": {client.Table{"x-dead-letter-exchange": "amq.fanout"}, ""},
		"argument":     {client.Table{"x-delivery-limit": 5}, ""},
	} {
		r.publish("", declare(t, r.ch, name, c.args), "m", nil)
		d, _, err := r.ch.Get(name, false)
		must(t, err)
		must(t, d.Reject(true))
		r.want(name, c.want)
	}
}

// Definitions from a RabbitMQ with the plugin may have numbers and booleans as strings, and policies that override
// them.
func TestDeduplicationDefinitions(t *testing.T) {
	r := newRepeater(t)
	doc, err := definitions.Parse([]byte(`{
		"exchanges": [{"vhost": "/", "name": "x", "type": "x-message-deduplication", "durable": true,
			"arguments": {"x-cache-size": "2", "x-cache-ttl": "3600000", "x-cache-persistence": "memory"}}],
		"queues": [{"vhost": "/", "name": "bound", "durable": true}, {"vhost": "/", "name": "ruled", "durable": true},
			{"vhost": "/", "name": "own", "durable": true, "arguments": {"x-message-deduplication": "true"}}],
		"bindings": [{"vhost": "/", "source": "x", "destination": "bound", "destination_type": "queue",
			"routing_key": ""}],
		"policies": [{"vhost": "/", "name": "p", "pattern": "^(x|ruled)$", "apply-to": "all", "definition":
			{"x-message-deduplication": true, "x-cache-size": 1, "x-cache-ttl": 60000,
				"x-cache-persistence": "disk"}}]}`))
	must(t, err)
	_, err = transfer.Import(r.h.broker, doc, "", true)
	must(t, err)
	all := func(bound, ruled, own string) {
		t.Helper()
		r.send("x", "", "a a b a")
		r.send("", "ruled", "a a b a")
		r.send("", "own", "a a b a")
		r.want("bound", bound)
		r.want("ruled", ruled)
		r.want("own", own)
	}
	all("a b a", "a b", "a b")
	must(t, mustVHost(t, r.h).SetPolicy(policy.Policy{Name: "p", Pattern: "^own$",
		Definition: map[string]any{"x-message-deduplication": false}}, false))
	all("b", "a a b a", "a a b a")
}
