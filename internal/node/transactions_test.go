package node

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// A txClient is a channel with confirms, whose queues and transactions have names that begin with prefix.
type txClient struct {
	*client.Channel
	t       *testing.T
	prefix  string
	returns chan client.Return
}

func newTxClient(t *testing.T, ch *client.Channel, prefix string) *txClient {
	must(t, ch.Confirm(false))
	return &txClient{ch, t, prefix, ch.NotifyReturn(make(chan client.Return, 16))}
}

// as returns a client of a user whose name begins with prefix too. It creates or replaces the user.
func (c *txClient) as(n *Node, user, tags string) *txClient {
	op, user := operator(c.t, n), c.prefix+user
	must(c.t, op.Put(c.t.Context(), "/users/"+user, map[string]string{"password": "secret", "tags": tags}),
		op.Put(c.t.Context(), "/permissions/%2F/"+user, map[string]string{"configure": "", "write": ".*", "read": ""}))
	conn, err := bubble.DialAMQP(c.t, "amqp://"+user+":secret@"+n.Addrs()[0].String()+"/")
	must(c.t, err)
	c.t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	must(c.t, err)
	return newTxClient(c.t, ch, c.prefix)
}

func (c *txClient) declare(name string, args client.Table) {
	c.t.Helper()
	_, err := c.QueueDeclare(c.prefix+name, true, false, false, false, args)
	must(c.t, err)
}

// send publishes a message and checks the answer: "ack" or "nack", after the code and the end of the text of a return.
func (c *txClient) send(want, exchange, key string, mandatory bool, p client.Publishing) {
	c.t.Helper()
	confirm, err := c.PublishWithDeferredConfirm(exchange, key, mandatory, false, p)
	must(c.t, err)
	got := map[bool]string{true: "ack", false: "nack"}[confirm.Wait()]
	if len(c.returns) > 0 { // the client passes on a return before it reads the confirm
		r := <-c.returns
		got = fmt.Sprint(r.ReplyCode, " ", r.ReplyText[strings.LastIndex(r.ReplyText, "' ")+1:], " ", got)
		if string(r.Body) != string(p.Body) || len(r.Headers) != len(p.Headers) || r.RoutingKey != key {
			c.t.Errorf("%+v was returned for %+v", r, p)
		}
	}
	got = strings.Join(strings.Fields(got), " ")
	if got != want || c.IsClosed() {
		c.t.Fatalf("%s %v: got %q, want %q; closed: %v", key, p.Headers, got, want, c.IsClosed())
	}
}

// message returns a message whose transaction is the first letter of its body. more are names and values of headers.
func (c *txClient) message(body string, more ...any) client.Publishing {
	p := client.Publishing{Body: []byte(body), Headers: client.Table{
		"x-transaction-id": c.prefix + body[:1], "x-transaction": "prepare",
	}}
	for pair := range slices.Chunk(more, 2) {
		p.Headers[pair[0].(string)] = pair[1]
	}
	return p
}

func (c *txClient) prepare(queue, body string, more ...any) {
	c.t.Helper()
	c.send("ack", "", c.prefix+queue, false, c.message(body, more...))
}

func (c *txClient) decide(id, verdict, want string) {
	c.t.Helper()
	c.send(want, "", broker.Transactions, false, c.message(id, "x-transaction", verdict))
}

// next waits for the next message of a queue.
func (c *txClient) next(queue string) (d client.Delivery) {
	c.t.Helper()
	wait.Until(c.t, "a message in "+queue, func() (ok bool) {
		var err error
		d, ok, err = c.Get(c.prefix+queue, true)
		must(c.t, err)
		return ok
	})
	return d
}

// has takes all messages from a queue and compares their bodies. A transaction that is committed last marks the end.
func (c *txClient) has(queue, want string) {
	c.t.Helper()
	end := fmt.Sprint(c.prefix, "end", c.GetNextPublishSeqNo())
	c.prepare(queue, "$", "x-transaction-id", end)
	c.send("ack", "", broker.Transactions, false, c.message("$", "x-transaction-id", end, "x-transaction", "commit"))
	var got []string
	for d := c.next(queue); string(d.Body) != "$"; d = c.next(queue) {
		got = append(got, string(d.Body))
	}
	if strings.Join(got, " ") != want {
		c.t.Errorf("queue %s has %v, want %s", queue, got, want)
	}
}

const (
	wasCommitted  = "406 is already committed nack"
	wasRolledBack = "406 is already rolled back nack"
	wasGivenUp    = "406 was given up, and its messages were dead-lettered nack"
	isUnknown     = "406 is unknown: it has no messages, is another user's, or was decided too long ago nack"
	notDecider    = "406 is another user's, and its header x-transaction-decider does not name this user nack"
)

// txCases run with a queue q. The tests of package queue check times, with their own clock.
var txCases = map[string]func(c *txClient, n *Node){
	"together over all queues, in the order of the commits": func(c *txClient, _ *Node) {
		c.declare("quorum", client.Table{"x-queue-type": "quorum"})
		for _, body := range []string{"A1", "B1", "C1", "A2"} {
			c.prepare("q", body)
			c.prepare("quorum", body)
		}
		c.has("q", "")
		c.decide("B", "commit", "ack")
		c.decide("C", "rollback", "ack")
		c.decide("A", "commit", "ack")
		c.has("q", "B1 A1 A2")
		c.has("quorum", "B1 A1 A2")
	},
	"for a subscription, which takes no messages": func(c *txClient, n *Node) {
		c.prepare("view", "A1")
		c.declare("stream", client.Table{"x-queue-type": "stream"})
		c.declare("view", client.Table{"x-subscribe": c.prefix + "stream"})
		c.send("nack", "", c.prefix+"view", false, c.message("A2"))
		c.decide("A", "commit", "ack")
		c.has("q", "")
		wait.Until(c.t, "the end of the transaction", func() bool {
			return n.broker.VHosts()[0].TransactionStats().Releasing == 0
		})
	},
	"without prepare a message is ordinary": func(c *txClient, _ *Node) {
		all := []client.Table{
			{"x-transaction-id": "traced"},
			{"x-transaction-id": "", "x-check-after": "never"},
			{"x-transaction-id": "a", "x-transaction": "commit"},
			{"x-transaction-id": "a", "x-transaction": "PREPARE"},
			{"x-transaction-id": client.Table{}, "x-transaction": true},
			{"x-transaction": "prepare"},
		}
		for _, headers := range all {
			c.send("ack", "", c.prefix+"q", true, client.Publishing{Headers: headers, ReplyTo: "replies"})
			if d := c.next("q"); !reflect.DeepEqual(d.Headers, headers) {
				c.t.Errorf("%v has become %v", headers, d.Headers)
			}
		}
	},
	"each user has ids of their own": func(c *txClient, n *Node) {
		ann, bob := c.as(n, "ann", ""), c.as(n, strings.Repeat("bob", 80), "")
		bob.prepare("q", "A0", "x-check-after", 1, "x-check-limit", 1)
		ann.prepare("q", "A1")
		bob.decide("A", "rollback", "ack")
		ann.prepare("q", "A2")
		ann.prepare("q", "B1", "x-transaction-decider", c.prefix+"cat")
		ann.prepare("q", "C1")
		bob.decide("B", "rollback", isUnknown)
		ann.decide("A", "commit", "ack")
		cat := c.as(n, "cat", "administrator")
		c.as(n, "cat", "") // the first connection loses the tag too
		for _, tt := range []struct {
			who      *txClient
			id, want string
		}{{bob, "B", notDecider}, {cat, "C", notDecider}, {cat, "B", "ack"}, {c, "C", "ack"}} {
			tt.who.send(tt.want, "", broker.Transactions, false,
				c.message(tt.id, "x-transaction", "commit", "x-transaction-owner", c.prefix+"ann"))
		}
		c.has("q", "A1 A2 B1 C1")
	},
	"repeated and contradicted": func(c *txClient, _ *Node) {
		c.prepare("q", "A1")
		c.prepare("q", "B1")
		for range 3 {
			c.decide("A", "commit", "ack")
			c.decide("B", "rollback", "ack")
		}
		c.decide("A", "rollback", wasCommitted)
		c.decide("B", "commit", wasRolledBack)
		c.decide("C", "commit", isUnknown)
		c.decide("C", "rollback", isUnknown)
		c.send(wasCommitted, "", c.prefix+"q", false, c.message("A2"))
		c.has("q", "A1")
	},
	"a check is answered while the publisher still works": func(c *txClient, _ *Node) {
		c.declare("checks", nil)
		p := c.message("A1", "x-check-after", 1, "x-check-limit", 1000)
		p.ReplyTo = c.prefix + "checks"
		c.send("ack", "", c.prefix+"q", false, p)
		check := c.next("checks")
		if check.Headers["x-transaction-id"] != c.prefix+"A" || check.Headers["x-check-count"] != int64(1) {
			c.t.Errorf("the check has %v", check.Headers)
		}
		check.Headers["x-transaction"] = "commit"
		c.send("ack", "", broker.Transactions, false, client.Publishing{Headers: check.Headers})
		c.decide("A", "commit", "ack")
		c.has("q", "A1")
	},
	"given up, and moved back": func(c *txClient, n *Node) {
		c.declare("checks", nil)
		c.declare("dead", nil)
		c.declare("mortal", client.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": c.prefix + "dead"})
		p := c.message("A1", "x-check-after", 1, "x-check-limit", 2)
		p.ReplyTo = c.prefix + "checks"
		c.prepare("q", "A0", "x-check-after", 1, "x-check-limit", 2) // its queue drops it
		c.send("ack", "", c.prefix+"mortal", false, p)
		for c.next("checks").Headers["x-check-count"] != int64(2) { // one may come twice
		}
		wait.Until(c.t, "a dead letter", func() bool {
			q, err := c.QueueDeclarePassive(c.prefix+"dead", true, false, false, false, nil)
			return err != nil || q.Messages == 1
		})
		c.decide("A", "commit", wasGivenUp)
		c.has("q", "")
		c.has("mortal", "")
		move := json.RawMessage(`{"filter": {"reason": "undecided"}, "to": {"origin": "exchange"}}`)
		must(c.t, operator(c.t, n).Post(c.t.Context(), "/queues/%2F/"+c.prefix+"dead/move", move, nil))
		c.has("mortal", "A1")
	},
	"delayed": func(c *txClient, _ *Node) {
		x := c.prefix + "later"
		must(c.t, c.ExchangeDeclare(x, "x-delayed-message", true, false, false, false,
			client.Table{"x-delayed-type": "fanout"}), c.QueueBind(c.prefix+"q", "", x, false, nil))
		c.send("ack", x, "", true, c.message("A1", "x-delay", 50))
		c.has("q", "")
		begin := time.Now()
		c.decide("A", "commit", "ack")
		if d := c.next("q"); string(d.Body) != "A1" || time.Since(begin) < 50*time.Millisecond {
			c.t.Errorf("%s came %v after the commit", d.Body, time.Since(begin))
		}
	},
	"deduplicated": func(c *txClient, _ *Node) {
		x := c.prefix + "once"
		must(c.t, c.ExchangeDeclare(x, "x-message-deduplication", true, false, false, false,
			client.Table{"x-cache-size": 10}), c.QueueBind(c.prefix+"q", "", x, false, nil))
		for _, body := range []string{"A1", "B1", "B2", "B1"} {
			c.send("ack", x, "", true, c.message(body, "x-deduplication-header", body[1:]))
		}
		c.send("ack", x, "", true, c.message("B3"))
		c.decide("A", "rollback", "ack")
		c.decide("B", "commit", "ack")
		for _, want := range []string{"B1", "B2", "B3"} {
			if d := c.next("q"); string(d.Body) != want {
				c.t.Errorf("got %s, want %s", d.Body, want)
			}
		}
	},
	"to a stream": func(c *txClient, _ *Node) {
		c.declare("stream", client.Table{"x-queue-type": "stream"})
		c.prepare("stream", "A1")
		c.prepare("stream", "B1")
		c.decide("B", "commit", "ack")
		must(c.t, c.Qos(10, 0, false))
		list, err := c.Consume(c.prefix+"stream", "", false, false, false, false, client.Table{"x-stream-offset": 0})
		must(c.t, err)
		if d := <-list; string(d.Body) != "B1" {
			c.t.Errorf("got %s", d.Body)
		}
	},
	"routed at the commit": func(c *txClient, _ *Node) {
		c.declare("gone", nil)
		c.declare("full", client.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
		c.send("312 NO_ROUTE ack", "", c.prefix+"new", true, c.message("A0"))
		c.prepare("new", "A1")
		c.prepare("gone", "A2")
		c.prepare("full", "A3")
		c.declare("new", nil)
		_, err := c.QueueDelete(c.prefix+"gone", false, false, false)
		must(c.t, err)
		c.decide("A", "commit", "ack")
		c.has("new", "A1")
		c.has("full", "A3")
	},
	"published again, as by a shovel": func(c *txClient, _ *Node) {
		c.prepare("q", "A1")
		c.decide("A", "commit", "ack")
		d := c.next("q")
		c.send("ack", "", c.prefix+"q", false, client.Publishing{Headers: d.Headers, Body: d.Body})
		c.prepare("q", "B1", "x-transaction-released", c.prefix+"A")
		c.has("q", "A1")
	},
	"ordinary messages behind a committed one": func(c *txClient, _ *Node) {
		for id := range strings.FieldsSeq("A B C D E") {
			c.prepare("q", id)
			c.decide(id, "commit", "ack")
			c.send("ack", "", c.prefix+"q", false, client.Publishing{Body: []byte("-")})
		}
		var got []string
		for range 10 {
			got = append(got, strings.Trim(string(c.next("q").Body), "-"))
		}
		if all := strings.Join(got, ""); all != "ABCDE" {
			c.t.Errorf("got %s", all)
		}
	},
	"without confirms, and on a channel that closes": func(c *txClient, n *Node) {
		ch := dial(c.t, n)
		returns := ch.NotifyReturn(make(chan client.Return, 2))
		commit := c.message("A", "x-transaction", "commit")
		must(c.t, ch.Publish("", broker.Transactions, false, false, commit))
		if r := <-returns; r.ReplyCode != 406 {
			c.t.Errorf("got %+v", r)
		}
		must(c.t, ch.Publish("", c.prefix+"q", false, false, c.message("A1")),
			ch.Publish("", broker.Transactions, false, false, commit),
			ch.Publish("", broker.Transactions, false, false, c.message("A", "x-transaction", "rollback")), ch.Close())
		c.has("q", "A1") // first, because a refusal has its reason only when the commit is stored
		c.decide("A", "rollback", wasCommitted)
	},
	"in tx mode": func(c *txClient, n *Node) {
		ch := dial(c.t, n)
		returns := ch.NotifyReturn(make(chan client.Return, 1))
		must(c.t, ch.Tx(), ch.Publish("", c.prefix+"q", false, false, c.message("A1")), ch.TxRollback(),
			ch.Publish("", c.prefix+"q", false, false, c.message("A2")),
			ch.Publish("", broker.Transactions, false, false, c.message("A", "x-transaction", "commit")), ch.TxCommit(),
			ch.Publish("", broker.Transactions, false, false, c.message("A", "x-transaction", "rollback")))
		if err := ch.TxCommit(); err == nil || !strings.Contains((<-returns).ReplyText, "already committed") {
			c.t.Errorf("a contradiction: %v", err)
		}
		c.has("q", "A2")
	},
	"decided during an alarm": func(c *txClient, n *Node) {
		c.prepare("q", "A1")
		c.prepare("q", "B1")
		n.broker.Alarms.SetMemory(true)
		defer n.broker.Alarms.SetMemory(false)
		c.decide("A", "rollback", "ack")
		c.decide("B", "commit", "ack")
		if d := c.next("q"); string(d.Body) != "B1" {
			c.t.Errorf("got %s", d.Body)
		}
	},
	"by HTTP": func(c *txClient, n *Node) {
		publish := func(key, verdict string) error {
			headers := map[string]any{"x-transaction-id": c.prefix + "A", "x-transaction": verdict}
			return operator(c.t, n).Post(c.t.Context(), "/exchanges/%2F/amq.default/publish", map[string]any{
				"routing_key": key, "payload": "A1", "payload_encoding": "string",
				"properties": map[string]any{"headers": headers},
			}, nil)
		}
		must(c.t, publish(c.prefix+"q", "prepare"))
		c.has("q", "")
		must(c.t, publish(broker.Transactions, "commit"))
		if err := publish(broker.Transactions, "rollback"); !strings.Contains(fmt.Sprint(err), "already committed") {
			c.t.Errorf("a contradiction: %v", err)
		}
		c.has("q", "A1")
	},
}

// The cases run on a single node, and on both nodes of a cluster: one of these leads the transactions.
func TestTransactionalMessages(t *testing.T) { bubble.Run(t, testTransactionalMessages) }

func testTransactionalMessages(t *testing.T) {
	for i, n := range append(two(t), start(t, settings(t))) {
		for k, name := range slices.Sorted(maps.Keys(txCases)) {
			bubble.Case(t, []string{"first/", "second/", "single/"}[i]+name, func(t *testing.T) {
				c := newTxClient(t, dial(t, n), fmt.Sprint(i, "-", k, "-"))
				c.declare("q", nil)
				txCases[name](c, n)
			})
		}
	}
}

func TestTransactionHeadersRefused(t *testing.T) { bubble.Run(t, testTransactionHeadersRefused) }

func testTransactionHeadersRefused(t *testing.T) {
	n := start(t, settings(t))
	c := newTxClient(t, dial(t, n), "")
	const decision = broker.Transactions
	large := c.message("A"+strings.Repeat(".", system.DecisionMax), "x-transaction", "commit")
	for _, tt := range []struct {
		key  string
		p    client.Publishing
		want string
	}{
		{"q", c.message("A", "x-transaction-id", ""), "invalid header 'x-transaction-id'"},
		{"q", c.message("A", "x-transaction-id", strings.Repeat("x", 129)), "1 to 128 bytes"},
		{"q", c.message("A", "x-check-after", 0), "invalid header 'x-check-after'"},
		{"q", c.message("A", "x-check-limit", "x"), "invalid header 'x-check-limit'"},
		{"q", c.message("A", "x-transaction-decider", ""), "invalid header 'x-transaction-decider'"},
		{"q", c.message("A", "BCC", slices.Repeat([]any{strings.Repeat("k", 255)}, 256)), "invalid header 'BCC'"},
		{decision, c.message("A"), "'commit' or 'rollback'"},
		{decision, large, "it needs no body"},
		{decision, client.Publishing{Headers: client.Table{"x-transaction": "commit"}}, "needs the header"},
		{decision, client.Publishing{Headers: client.Table{"CC": []any{"q"}}}, "needs the header"}, // would pass alarms
	} {
		ch := dial(t, n)
		closed := ch.NotifyClose(make(chan *client.Error, 1))
		ch.Publish("", tt.key, false, false, tt.p) // the channel may be closed before the last frame
		if e := <-closed; e.Code != 406 || !strings.Contains(e.Reason, tt.want) {
			t.Errorf("want %q: %v", tt.want, e)
		}
	}
}

// A decision in tx mode is blocked by an alarm, because it would stay in memory until tx.commit.
func TestDecisionInTxModeIsBlocked(t *testing.T) { bubble.Run(t, testDecisionInTxModeIsBlocked) }

func testDecisionInTxModeIsBlocked(t *testing.T) {
	n := start(t, settings(t))
	conn, err := bubble.DialAMQP(t, "amqp://guest:guest@"+n.Addrs()[0].String()+"/")
	must(t, err)
	defer conn.Close()
	blocked := conn.NotifyBlocked(make(chan client.Blocking, 2))
	ch, err := conn.Channel()
	must(t, err, ch.Tx())
	n.broker.Alarms.SetMemory(true)
	defer n.broker.Alarms.SetMemory(false)
	headers := client.Table{"x-transaction-id": "A", "x-transaction": "commit"}
	must(t, ch.Publish("", broker.Transactions, false, false, client.Publishing{Headers: headers}))
	<-blocked
}

// A user who never decides is refused, while others continue. The transactions time out and are dead-lettered.
func TestUndecidedTransactionsAreBounded(t *testing.T) {
	bubble.Run(t, testUndecidedTransactionsAreBounded)
}

func testUndecidedTransactionsAreBounded(t *testing.T) {
	cfg := settings(t)
	cfg.MemoryHighWatermarkAbsolute, cfg.Budgets.Transactions = 8<<30, 0.00001
	n, stop := begin(t, cfg)
	c := newTxClient(t, dial(t, n), "")
	c.declare("dead", nil)
	c.declare("q", client.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	greedy := c.as(n, "greedy", "")
	go func() { // ends with the channel
		for range greedy.returns {
		}
	}()
	for i := range 2000 { // a vhost may always use 1 MiB
		must(t, greedy.Publish("", "q", false, false, c.message("A", "x-transaction-id", i)))
	}
	stats := func() queue.TransactionStats { return n.broker.VHosts()[0].TransactionStats() }
	wait.Until(t, "all are answered", func() bool { return stats().Undecided+int(stats().Refused) == 2000 })
	taken := stats().Undecided
	if taken == 0 || taken > 1000 {
		t.Fatalf("%d transactions wait", taken)
	}
	c.has("q", "")
	stop()
	cfg.TransactionTimeout = time.Millisecond
	n, _ = begin(t, cfg)
	holds(t, n, "dead", slices.Repeat([]string{"A"}, taken)...)
}

// Messages and decisions survive a restart, an import of the exported definitions, and the founding of a cluster. They
// end with their vhost.
func TestTransactionsLast(t *testing.T) { bubble.Run(t, testTransactionsLast) }

func testTransactionsLast(t *testing.T) {
	cfg := settings(t)
	n, stop := begin(t, cfg)
	c := newTxClient(t, dial(t, n), "")
	c.declare("q", nil)
	for _, body := range []string{"A1", "B1", "C1", "D1"} {
		c.prepare("q", body)
	}
	c.decide("A", "rollback", "ack")
	var export json.RawMessage
	must(t, operator(t, n).Get(t.Context(), "/definitions", &export))
	if strings.Contains(string(export), "transactions") {
		t.Errorf("the export has the broker's own exchange: %s", export)
	}
	must(t, operator(t, n).Post(t.Context(), "/definitions", export, nil))
	for _, id := range []string{"B", "C"} {
		stop()
		if id == "C" {
			cfg.Cluster = config.Cluster{
				Secret: "a secret of the tests alone", Listen: "127.0.0.1:0", TLS: config.ClusterSecretTLS,
				Role: config.DiskNode, Size: 1,
			}
		}
		n, stop = begin(t, cfg)
		c = newTxClient(t, dial(t, n), "")
		c.decide("A", "commit", wasRolledBack)
		c.decide(id, "commit", "ack")
		if d := c.next("q"); string(d.Body) != id+"1" {
			t.Errorf("got %s", d.Body)
		}
	}
	op := operator(t, n)
	must(t, op.Delete(t.Context(), "/vhosts/%2F"), op.Post(t.Context(), "/definitions", export, nil))
	newTxClient(t, dial(t, n), "").decide("D", "commit", isUnknown)
}
