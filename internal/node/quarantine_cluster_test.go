package node

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/quarantine"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// withoutDefinitions starts the data folder of a stopped member without its definitions, as a single node or as the
// founder of a cluster.
func withoutDefinitions(t *testing.T, n *Node, founds bool) *restartable {
	s := &restartable{t: t, cfg: local(n.Settings().DataDir), stop: n.Close}
	if founds {
		clustered(s.cfg)
	}
	s.restart(removing(consensus.Folder), removing(cluster.IdentityFile), removing(identityBackup))
	return s
}

// quarantined returns the path of the node's quarantined log of a kind, in the management API.
func quarantined(t *testing.T, n *Node, kind string) string {
	t.Helper()
	var list []quarantine.Info
	must(t, json.Unmarshal([]byte(operate(t, n, "GET", "/api/warren/quarantine")), &list))
	i := slices.IndexFunc(list, func(q quarantine.Info) bool { return q.Kind == kind })
	if i < 0 {
		t.Fatalf("no log of the kind %s among %v", kind, list)
	}
	return fmt.Sprint("/warren/quarantine/", list[i].ID)
}

// restore does what `mqctl quarantine restore` does. queue may be "".
func restore(t *testing.T, n *Node, kind, queue string) error {
	t.Helper()
	return operator(t, n).Post(t.Context(), quarantined(t, n, kind), map[string]string{"queue": queue}, nil)
}

func fails(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func awaitQuarantined(t *testing.T, n *Node, logs int) {
	t.Helper()
	wait.Until(t, "messages leave the quarantine", func() bool { return len(n.broker.Logs.Quarantined()) == logs })
}

// Two transactions are committed while their queue's node is down. The definitions are lost before it returns.
func TestQuarantinedTransactionsOfCluster(t *testing.T) {
	bubble.Run(t, testQuarantinedTransactionsOfCluster)
}

func testQuarantinedTransactionsOfCluster(t *testing.T) {
	needsClusters(t)
	nodes := several(t, 3)
	deposit(t, nodes[2], "orders", nil)
	deposit(t, nodes[2], "gone", nil)
	c := newTxClient(t, dial(t, nodes[0]), "")
	c.prepare("orders", "a1")
	c.prepare("orders", "a2")
	c.prepare("gone", "g")
	c.prepare("orders", "r")
	c.prepare("orders", "u")
	nodes[2].Close()
	c.decide("a", "commit", "ack")
	c.decide("g", "commit", "ack")
	c.decide("r", "rollback", "ack")
	c.prepare("orders", "v") // its record makes the settlement of r durable
	nodes[0].Close()

	for i, founds := range []bool{true, false} {
		s := withoutDefinitions(t, nodes[i], founds)
		// A single node returns the transactions with the next transactional message, here before it has their queues.
		deposit(t, s.Node, "other", nil)
		c := newTxClient(t, dial(t, s.Node), "")
		c.has("other", "")
		if !founds {
			wait.Until(t, "the undecided messages return", func() bool {
				list := s.broker.Logs.Quarantined()
				return len(list) == 0 || list[0].Messages == 3
			})
			s.restart()
			quarantines(t, s.Node, "transactions amq.transactions 3")
		} else {
			quarantines(t, s.Node, "transactions amq.transactions 5")
		}
		restored := func(queue string) (err error) {
			wait.Until(t, "no other restore runs", func() bool {
				err = restore(t, s.Node, "transactions", queue)
				return err == nil || !strings.Contains(err.Error(), "being restored")
			})
			return err
		}
		fails(t, restored(""), "3 messages of decided transactions have no queue")
		deposit(t, s.Node, "orders", nil)
		fails(t, restored(""), "declare their queues and bindings, or name a queue for them")
		holds(t, s.Node, "orders", "a1", "a2")
		quarantines(t, s.Node, "transactions amq.transactions 1")
		must(t, restored("other"))
		quarantines(t, s.Node)

		s.restart()
		c = newTxClient(t, dial(t, s.Node), "")
		c.decide("u", "commit", "ack")
		c.decide("v", "rollback", "ack")
		c.decide("r", "commit", isUnknown)
		c.has("orders", "a1 a2 u")
		c.has("other", "g")
	}
}

// A mirror's salvaged records are only the end of a log. So a message may be there whose decision the leader has, or
// the other way round. The node that restores them need not be the leader.
func TestSalvagedTransactions(t *testing.T) { bubble.Run(t, testSalvagedTransactions) }

func testSalvagedTransactions(t *testing.T) {
	needsClusters(t)
	nodes := two(t)
	c := newTxClient(t, dial(t, nodes[0]), "")
	c.declare("orders", client.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	c.declare("dead", nil)
	c.declare("checks", nil)
	asks := c.message("g1", "x-check-after", 1, "x-check-limit", 1)
	asks.ReplyTo = "checks"
	c.send("ack", "", "orders", false, asks)
	c.next("checks")
	holds(t, nodes[0], "dead", "g1")
	for _, body := range []string{"a1", "b1", "c1", "d1"} {
		c.prepare("orders", body)
	}
	c.decide("a", "commit", "ack")
	c.decide("b", "rollback", "ack")
	prepared := func(body string) *amqp.Message {
		headers := amqp.Table{{Name: amqp.TransactionHeader, Value: body[:1]}}
		m := amqp.Compose("", "orders", &amqp.Properties{Flags: amqp.FlagHeaders, Headers: headers}, []byte(body))
		defer m.Release(1)
		return system.NewPrepared(m, "guest")
	}
	decision := func(id string, commit bool) *amqp.Message {
		name := system.TransactionName{Owner: "guest", ID: id}
		return system.NewDecision(system.Decision{TransactionName: name, Commit: commit})
	}
	n := nodes[1]
	holds(t, n, "orders", "a1")
	salvage(t, n, recordsOf(prepared("a2"), prepared("b2"), prepared("g2"), prepared("e"), prepared("f"),
		decision("f", false)))
	quarantines(t, n, "transactions amq.transactions 4")
	must(t, restore(t, n, "transactions", ""))
	salvage(t, n, recordsOf(decision("c", true), decision("d", false)))
	must(t, restore(t, n, "transactions", ""))
	quarantines(t, n)
	c.decide("d", "commit", wasRolledBack)
	c.decide("e", "commit", "ack")
	c.has("orders", "a1 a2 c1 e")
	holds(t, n, "dead", "g1", "g2")
}

// recordsOf returns the records that a queue writes for messages.
func recordsOf(messages ...*amqp.Message) (records []store.Message) {
	for i, m := range messages {
		rec := store.Message{
			Seq: uint64(i + 1), Address: slices.Clone(m.Address), Props: m.Header, Body: m.Body, Memory: m,
		}
		if m.Annotated() {
			rec.Address, rec.Flags = m.Annotations().Append(rec.Address), 8
		}
		records = append(records, rec)
	}
	return records
}

// salvage quarantines records as those of the node's only system queue.
func salvage(t *testing.T, n *Node, records []store.Message) {
	v, err := n.broker.VHost("/")
	must(t, err)
	must(t, n.broker.Quarantine(v.SystemQueues()[0].Number(), once(records)))
}

var asDelayed = client.Table{"x-delayed-type": "fanout"}

// The records of a changelog among salvaged messages are no messages, also before the next start.
func TestSalvagedChangelog(t *testing.T) { bubble.Run(t, testSalvagedChangelog) }

func testSalvagedChangelog(t *testing.T) {
	cfg := settings(t)
	clustered(cfg)
	n := start(t, cfg)
	deposit(t, n, "orders", nil)
	ch := dial(t, n)
	must(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, asDelayed),
		ch.QueueBind("orders", "", "later", false, nil))
	headers := amqp.Table{{Name: amqp.DelayHeader, Value: int32(1)}}
	m := amqp.Compose("later", "", &amqp.Properties{Flags: amqp.FlagHeaders, Headers: headers}, []byte("a"))
	salvage(t, n, append(recordsOf(m),
		store.Message{Seq: 2, Kind: store.KindDedup, Body: []byte{1}}))
	quarantines(t, n, "delayed later 1")
	must(t, restore(t, n, "delayed", ""))
	holds(t, n, "orders", "a")
}

// The ways back in docs/reference/definitions.md for what a cluster has besides the messages of queues.
func TestQuarantineOfDelaysIDsAndProgress(t *testing.T) {
	bubble.Run(t, testQuarantineOfDelaysIDsAndProgress)
}

func testQuarantineOfDelaysIDsAndProgress(t *testing.T) {
	needsClusters(t)
	nodes := two(t)
	deposit(t, nodes[0], "events", asStream, "e1", "e2")
	deposit(t, nodes[0], "audit", client.Table{"x-subscribe": "events", "x-stream-offset": "first"})
	c := newTxClient(t, dial(t, nodes[0]), "")
	c.next("audit")
	must(t, c.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, asDelayed),
		c.ExchangeDeclare("once", "x-message-deduplication", true, false, false, false,
			client.Table{"x-cache-size": 10, "x-cache-persistence": "disk"}))
	c.declare("orders", nil)
	must(t, c.QueueBind("orders", "", "once", false, nil))
	c.send("ack", "once", "", false, client.Publishing{Headers: client.Table{"x-deduplication-header": "id"}})
	c.send("ack", "later", "", false, client.Publishing{Body: []byte("d"), Headers: client.Table{"x-delay": 3_600_000}})
	doc, err := definitions.Parse([]byte(operate(t, nodes[0], "GET", "/api/definitions")))
	must(t, err)

	s := withoutDefinitions(t, nodes[0], true)
	deposit(t, s.Node, "events", asStream)
	holds(t, s.Node, "events", "e1", "e2")
	deposit(t, s.Node, "audit", client.Table{"x-subscribe": "events"}) // it begins behind these messages
	_, err = transfer.Import(s.broker, doc, "", false)
	must(t, err)
	if log := strings.Join(s.logs.Tail(100), "\n"); !strings.Contains(log, "mqctl rewind_queue") {
		t.Errorf("the log says:\n%s", log)
	}
	fails(t, restore(t, s.Node, "subscription", ""), "'mqctl rewind_queue audit --to first'")
	op := operator(t, s.Node)
	must(t, op.Post(t.Context(), "/queues/%2F/audit/rewind", map[string]string{"to": "first"}, nil))
	holds(t, s.Node, "audit", "e1", "e2")
	fails(t, restore(t, s.Node, "deduplication", ""), "'mqctl quarantine discard")
	must(t, op.Delete(t.Context(), quarantined(t, s.Node, "subscription")),
		op.Delete(t.Context(), quarantined(t, s.Node, "deduplication")))
	awaitQuarantined(t, s.Node, 1)

	s.restart()
	quarantines(t, s.Node, "delayed later 1")
	must(t, restore(t, s.Node, "delayed", ""))
	s.restart()
	quarantines(t, s.Node)
	awaitDelayed(t, s.Node, "later", 1)
}

func awaitDelayed(t *testing.T, n *Node, exchange string, want int) {
	t.Helper()
	wait.Until(t, "the delayed messages wait", func() bool {
		v, _ := n.broker.VHost("/")
		got, _ := v.Delayed(exchange)
		return got == want
	})
}

var keepsAcked = client.Table{"x-queue-type": "quorum", "x-keep-acked": "1h"}

// withKeptMessage returns the stopped nodes of a cluster, and its definitions. Their queue orders has a, a mark, b, c
// and d, of which one is acknowledged and kept.
func withKeptMessage(t *testing.T, acked string) (nodes []*Node, doc string) {
	needsClusters(t)
	nodes = several(t, 3)
	deposit(t, nodes[0], "orders", keepsAcked, "a")
	v, err := nodes[0].broker.VHost("/")
	must(t, err)
	number, m := v.LogsOf("orders")[0], nodes[0].member.Load()
	next := map[bool]string{false: "1@test", true: "2@test"}[m.Leader(number) == "1@test"]
	wait.Until(t, "another node leads, and writes a mark", func() bool {
		return m.MoveLeader(t.Context(), number, next) == nil && m.Leader(number) == next
	})
	deposit(t, nodes[0], "orders", keepsAcked, "b", "c", "d")
	ch := dial(t, nodes[0])
	for range 4 {
		d, _, err := ch.Get("orders", false)
		must(t, err)
		if string(d.Body) == acked {
			must(t, d.Ack(false))
			break
		}
	}
	must(t, ch.Close())
	doc = operate(t, nodes[0], "GET", "/api/definitions")
	for _, n := range nodes {
		wait.Until(t, "the acknowledgement is stored", func() bool {
			log := n.store.Queue(number)
			return queue.Inspect(log, queue.Layout{Timed: log.Timed()}).ListsMessages()
		})
	}
	for _, n := range nodes {
		must(t, n.StopApp())
	}
	return nodes, doc
}

// A queue with keep-acked lists its acknowledged messages by their indexes, which the marks of a mirrored log shift.
func TestQuarantineOfKeptMessages(t *testing.T) { bubble.Run(t, testQuarantineOfKeptMessages) }

func testQuarantineOfKeptMessages(t *testing.T) {
	nodes, doc := withKeptMessage(t, "c")
	for i, way := range []string{"cluster", "declaration", "start"} {
		s := withoutDefinitions(t, nodes[i], way == "cluster")
		quarantines(t, s.Node, "queue orders 3")
		if way == "start" { // the definitions have the queue under another number
			s.restart(moving("messages", "away"))
			parsed, err := definitions.Parse([]byte(doc))
			must(t, err)
			deposit(t, s.Node, "first", nil)
			_, err = transfer.Import(s.broker, parsed, "", true)
			must(t, err)
			s.restart(moving("away", "messages"))
		}
		deposit(t, s.Node, "orders", keepsAcked)
		holds(t, s.Node, "orders", "a", "b", "d")
	}
}

// The progress of a subscription is about the offsets of one stream. It does not return to a subscription of a new
// stream with the same name, whose messages it would skip.
func TestProgressReturnsOnlyWithItsStream(t *testing.T) {
	subscribes := client.Table{"x-subscribe": "events", "x-stream-offset": "first"}
	for _, name := range []string{"declared", "imported", "discarded"} {
		bubble.Subtest(t, name, func(t *testing.T) {
			s := newRestartable(t)
			deposit(t, s.Node, "events", asStream, "old")
			deposit(t, s.Node, "audit", subscribes)
			c := newTxClient(t, dial(t, s.Node), "")
			c.next("audit")
			doc, err := definitions.Parse([]byte(operate(t, s.Node, "GET", "/api/definitions")))
			must(t, err)
			s.restart(removing(consensus.Folder))
			switch name {
			case "imported":
				_, err = transfer.Import(s.broker, doc, "", false)
				must(t, err)
			case "discarded":
				must(t, operator(t, s.Node).Delete(t.Context(), quarantined(t, s.Node, "stream")))
			}
			deposit(t, s.Node, "events", asStream, "new")
			deposit(t, s.Node, "audit", subscribes)
			holds(t, s.Node, "audit", "new")
		})
	}
}

// Divergent messages may be refused or acknowledged ones. Neither a start nor a declaration returns them, and they
// survive the loss of the catalog, which has their queue's name.
func TestDivergentMessagesWaitForOperator(t *testing.T) {
	bubble.Run(t, testDivergentMessagesWaitForOperator)
}

func testDivergentMessagesWaitForOperator(t *testing.T) {
	long.SkipIfShort(t)
	s := &restartable{t: t, cfg: settings(t), stop: func() {}}
	clustered(s.cfg)
	s.restart()
	deposit(t, s.Node, "orders", nil, "a")
	quarantine := func(body string) {
		v, err := s.broker.VHost("/")
		must(t, err)
		persistent := &amqp.Properties{Flags: amqp.FlagDeliveryMode, DeliveryMode: 2}
		records := recordsOf(amqp.Compose("", "orders", persistent, []byte(body)))
		must(t, s.broker.Quarantine(v.LogsOf("orders")[0], once(records)))
	}
	quarantine("b")
	s.restart()
	deposit(t, s.Node, "orders", nil)
	holds(t, s.Node, "orders", "a")
	quarantines(t, s.Node, "queue orders 1")
	if list := operate(t, s.Node, "GET", "/api/warren/quarantine"); !strings.Contains(list, `"in_doubt":true`) {
		t.Errorf("the API lists %s", list)
	}
	must(t, restore(t, s.Node, "queue", ""))
	holds(t, s.Node, "orders", "a", "b")

	quarantine("c")
	s.restart(removing("messages/catalog"))
	must(t, restore(t, s.Node, s.broker.Logs.Quarantined()[0].Kind, "orders"))
	holds(t, s.Node, "orders", "a", "b", "c")
}
