package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/broker/alter"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// accessOf returns the access of a user of the node, or with "" that of the operator.
func accessOf(t *testing.T, n *Node, user string) broker.Access {
	v, err := n.broker.VHost("/")
	must(t, err)
	login := n.broker.Users().Root("operator")
	if user != "" {
		login, _ = n.broker.Users().Trusted(user)
	}
	return broker.Access{VHost: v, User: login}
}

func alterQueue(t *testing.T, n *Node, queue string, x alter.Request) {
	t.Helper()
	_, err := alter.Queue(t.Context(), accessOf(t, n, ""), queue, &x)
	must(t, err)
}

// The catalog is not synced, so a power cut may leave it with the old name.
func TestRenameThatTheCatalogHasMissed(t *testing.T) {
	bubble.Run(t, testRenameThatTheCatalogHasMissed)
}

func testRenameThatTheCatalogHasMissed(t *testing.T) {
	s := newRestartable(t)
	deposit(t, s.Node, "old", nil, "a", "b")
	before, err := os.ReadFile(folder.CatalogFile(s.cfg.DataDir))
	must(t, err)
	alterQueue(t, s.Node, "old", alter.Request{Name: "new", NoAlias: true})
	deposit(t, s.Node, "old", nil, "c")
	s.restart(func(dir string) error { return os.WriteFile(folder.CatalogFile(dir), before, 0o600) })
	holds(t, s.Node, "new", "a", "b")
	holds(t, s.Node, "old", "c")
	quarantines(t, s.Node)
}

func TestChangesSurviveRestarts(t *testing.T) { bubble.Run(t, testChangesSurviveRestarts) }

func testChangesSurviveRestarts(t *testing.T) {
	s := newRestartable(t)
	deposit(t, s.Node, "events", nil, "a", "b")
	alterQueue(t, s.Node, "events", alter.Request{Type: "stream"})
	subscription := client.Table{"x-subscribe": "events", "x-stream-offset": "first"}
	deposit(t, s.Node, "billing", subscription)
	deposit(t, s.Node, "parts", client.Table{"x-partitions": 2}, "p")
	alterQueue(t, s.Node, "events", alter.Request{Name: "log"})
	alterQueue(t, s.Node, "parts", alter.Request{Name: "shards", Type: "quorum"})
	s.restart()
	deposit(t, s.Node, "events", nil, "c") // the applications of before
	deposit(t, s.Node, "billing", subscription)
	deposit(t, s.Node, "audit", subscription)
	must(t, accessOf(t, s.Node, "").DeleteAlias("events"))
	s.restart()
	for _, name := range []string{"log", "billing", "audit"} {
		holds(t, s.Node, name, "a", "b", "c")
	}
	holds(t, s.Node, "parts", "p")
	quarantines(t, s.Node)
}

func TestOlderDefinitionsBringNoQueueBack(t *testing.T) {
	bubble.Run(t, testOlderDefinitionsBringNoQueueBack)
}

func testOlderDefinitionsBringNoQueueBack(t *testing.T) {
	n := start(t, settings(t))
	deposit(t, n, "old", nil, "a")
	must(t, dial(t, n).QueueBind("old", "k", "amq.direct", false, nil))
	older := transfer.Export(n.broker)
	alterQueue(t, n, "old", alter.Request{Name: "new"})
	_, err := transfer.Import(n.broker, older, "", true)
	must(t, err)
	doc := transfer.Export(n.broker)
	if len(doc.Queues) != 1 || len(doc.Bindings) != 1 || doc.Bindings[0].Destination != "new" {
		t.Errorf("queues %+v, bindings %+v", doc.Queues, doc.Bindings)
	}
	doc = &definitions.Document{Queues: []definitions.Queue{{VHost: "/", Name: "thief", Aliases: []string{"new"}}}}
	if _, err := transfer.Import(n.broker, doc, "", true); err == nil {
		t.Error("an alias has taken the name of a queue")
	}
}

func TestNoChangeIsAWayPastPermissions(t *testing.T) {
	bubble.Run(t, testNoChangeIsAWayPastPermissions)
}

func testNoChangeIsAWayPastPermissions(t *testing.T) {
	n := start(t, settings(t))
	users := n.broker.Users()
	for name, p := range map[string]auth.Permission{
		"ops":   {Configure: ".*", Write: "^mine", Read: "^mine"},
		"app":   {Configure: "^secret$", Write: "^secret$", Read: "^secret$"},
		"other": {Configure: "^mine", Write: ".*", Read: ".*"},
	} {
		must(t, users.PutUser(auth.User{Name: name, PasswordHash: auth.HashPassword(name)}))
		must(t, users.SetPermission(name, "/", p))
	}
	deposit(t, n, "secret", nil, "a")
	deposit(t, n, "mine.slow", nil)
	slow := policy.Policy{Name: "slow", Pattern: "slow", Definition: map[string]any{"max-length": int64(9)}}
	must(t, accessOf(t, n, "").VHost.SetPolicy(slow, true))
	_, err := alter.Queue(t.Context(), accessOf(t, n, "ops"), "mine.slow", &alter.Request{Name: "mine.fast"})
	if err == nil || !strings.Contains(err.Error(), "operator policy") {
		t.Errorf("a rename leaves an operator policy: %v", err)
	}
	letters := amqp.Table{{Name: "x-dead-letter-exchange", Value: "mine"}}
	for _, c := range []struct {
		user string
		x    alter.Request
	}{
		{"ops", alter.Request{Name: "mine"}},
		{"ops", alter.Request{Arguments: letters}},
		{"app", alter.Request{Arguments: letters}},
		{"app", alter.Request{Name: "mine"}},
		{"other", alter.Request{Name: "mine", DryRun: true}},
	} {
		_, err := alter.Queue(t.Context(), accessOf(t, n, c.user), "secret", &c.x)
		if e, ok := errors.AsType[*amqp.Error](err); !ok || e.Code != amqp.AccessRefused {
			t.Errorf("%s with %+v: %v", c.user, c.x, err)
		}
	}

	conn, err := bubble.DialAMQP(t, "amqp://app:app@"+n.Addrs()[0].String())
	must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	must(t, err)
	cancelled := ch.NotifyCancel(make(chan string, 1))
	_, err = ch.Consume("secret", "reader", false, false, false, false, nil)
	must(t, err)
	operator := accessOf(t, n, "")
	q, _ := operator.VHost.Queue("secret", nil)
	x := alter.Request{Name: "vault", Consumers: alter.LocalConsumers(q, "vault")}
	report, err := alter.Queue(t.Context(), operator, "secret", &x)
	if err == nil || !strings.Contains(err.Error(), "reader") || len(report.Permissions) != 1 {
		t.Fatalf("%+v, %v", report, err)
	}
	x.CancelConsumers = true
	alterQueue(t, n, "secret", x)
	<-cancelled
	if _, _, err := ch.Get("secret", true); err == nil {
		t.Error("the alias lets a user read whose permissions do not match the queue")
	}
	if _, err := dial(t, n).QueueDelete("secret", false, false, false); err == nil {
		t.Error("the deletion of the alias has deleted the queue")
	}
}

// A letter that one of its queues has refused waits for that queue.
func TestWaitingLetterFollowsARename(t *testing.T) { bubble.Run(t, testWaitingLetterFollowsARename) }

func testWaitingLetterFollowsARename(t *testing.T) {
	n := start(t, settings(t))
	leaveLetterWaiting(t, n)
	alterQueue(t, n, "full", alter.Request{Name: "free", NoAlias: true, Arguments: amqp.Table{{Name: "x-max-length"}}})
	holds(t, n, "free", "a")
	holds(t, n, "roomy", "a")
}

func TestPreparedMessageFollowsARename(t *testing.T) {
	bubble.Run(t, testPreparedMessageFollowsARename)
}

func testPreparedMessageFollowsARename(t *testing.T) {
	n := start(t, settings(t))
	names := []string{"to", "cc", "bcc"}
	for _, name := range names {
		deposit(t, n, name, nil)
	}
	ch := dial(t, n)
	must(t, ch.Confirm(false))
	accepted(t, ch, "", "to", 0, client.Table{
		"x-transaction-id": "t", "x-transaction": "prepare", "CC": []any{"cc"}, "BCC": []any{"bcc"},
	})
	for _, name := range names {
		alterQueue(t, n, name, alter.Request{Name: "new-" + name, NoAlias: true})
	}
	accepted(t, ch, "", broker.Transactions, 0, client.Table{"x-transaction-id": "t", "x-transaction": "commit"})
	for _, name := range names {
		holds(t, n, "new-"+name, "")
	}
}

func TestAbandonedMessageFollowsARename(t *testing.T) {
	bubble.Run(t, testAbandonedMessageFollowsARename)
}

func testAbandonedMessageFollowsARename(t *testing.T) {
	n := start(t, settings(t))
	c := newTxClient(t, dial(t, n), "")
	c.declare("dead", nil)
	c.declare("checks", nil)
	c.declare("old", client.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	p := c.message("A1", "x-check-after", 1, "x-check-limit", 1)
	p.ReplyTo = "checks"
	c.send("ack", "", "old", false, p)
	alterQueue(t, n, "old", alter.Request{Name: "new", NoAlias: true})
	c.next("checks") // the transaction is given up only after its check is delivered
	c.gets("dead", "A1")
}

// These consumers have a prefetch count and acknowledge, so a stream would accept them.
func TestConsumersThatAStreamWouldBreak(t *testing.T) {
	bubble.Run(t, testConsumersThatAStreamWouldBreak)
}

func testConsumersThatAStreamWouldBreak(t *testing.T) {
	n := start(t, settings(t))
	deposit(t, n, "exclusive", nil)
	deposit(t, n, "shovelled", nil)
	ch := dial(t, n)
	must(t, ch.Qos(1, 0, false))
	_, err := ch.Consume("exclusive", "", false, true, false, false, nil)
	a := accessOf(t, n, "")
	must(t, err, a.VHost.SetParameter("shovel", "s", map[string]any{
		"src-uri": "amqp://", "src-queue": "shovelled", "dest-uri": "amqp://", "dest-queue": "out",
	}, parameter.Author{}))
	for name, reason := range map[string]string{"exclusive": "exclusive consumer", "shovelled": "link skips"} {
		q, _ := a.VHost.Queue(name, nil)
		wait.Until(t, name+" has its consumer", func() bool { return len(alter.LocalConsumers(q, "")) == 1 })
		_, err := alter.Queue(t.Context(), a, name,
			&alter.Request{Type: "stream", Consumers: alter.LocalConsumers(q, "")})
		if err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%s: the error is %v", name, err)
		}
	}
}

func TestConversionNeedsDiskSpace(t *testing.T) { bubble.Run(t, testConversionNeedsDiskSpace) }

func testConversionNeedsDiskSpace(t *testing.T) {
	n := start(t, settings(t))
	deposit(t, n, "q", nil, "a")
	n.broker.Alarms.SetDiskLimit(alarm.Limit{Absolute: 1 << 60})
	_, err := alter.Queue(t.Context(), accessOf(t, n, ""), "q", &alter.Request{Type: "stream", DryRun: true})
	if err == nil || !strings.Contains(err.Error(), "low on disk") {
		t.Errorf("the error is %v", err)
	}
}

// A conversion stops if the disk gets full during the copy, and the queue keeps its messages.
func TestConversionWatchesDiskSpace(t *testing.T) {
	n := start(t, settings(t))
	a, bodies := accessOf(t, n, ""), slices.Repeat([]string{"m"}, 500)
	for attempt := 0; ; attempt++ { // the copy may end before the disk is full
		name := fmt.Sprint("q", attempt)
		n.broker.Alarms.SetDiskLimit(alarm.Limit{Absolute: 1})
		deposit(t, n, name, nil, bodies...)
		q, _ := a.VHost.Queue(name, nil)
		ctx, ended := context.WithCancel(t.Context())
		var filler sync.WaitGroup
		filler.Go(func() {
			for ctx.Err() == nil && !q.IsConverting() {
				runtime.Gosched()
			}
			n.broker.Alarms.SetDiskLimit(alarm.Limit{Absolute: 1 << 60})
		})
		_, err := alter.Queue(ctx, a, name, &alter.Request{Type: "stream"})
		ended()
		filler.Wait()
		if err == nil && attempt < 100 {
			continue
		}
		if err == nil || !strings.Contains(err.Error(), "low on disk") {
			t.Fatalf("the error is %v", err)
		}
		holds(t, n, name, bodies...)
		return
	}
}

func TestNewSelectorMayDropMessages(t *testing.T) { bubble.Run(t, testNewSelectorMayDropMessages) }

func testNewSelectorMayDropMessages(t *testing.T) {
	n := start(t, settings(t))
	deposit(t, n, "log", client.Table{"x-queue-type": "stream"}, "a", "b")
	deposit(t, n, "sub", client.Table{"x-subscribe": "log", "x-stream-offset": "first"})
	sub, _ := accessOf(t, n, "").VHost.Queue("sub", nil)
	wait.Until(t, "the subscription has a backlog", func() bool { st, _ := sub.Stats(); return st.Ready == 2 })
	x := alter.Request{Arguments: amqp.Table{{Name: "x-selector", Value: "colour = 'red'"}}}
	_, err := alter.Queue(t.Context(), accessOf(t, n, ""), "sub", &x)
	if refused, ok := errors.AsType[*alter.RefusedError](err); !ok || refused.Flag != alter.FlagDropMessages {
		t.Errorf("the error is %v", err)
	}
}

func TestEarlierDeclarations(t *testing.T) { bubble.Run(t, testEarlierDeclarations) }

func testEarlierDeclarations(t *testing.T) {
	n := start(t, settings(t))
	limit := func(n int) client.Table { return client.Table{"x-max-length": n} }
	deposit(t, n, "q", limit(0))
	for i := range 20 {
		alterQueue(t, n, "q", alter.Request{Arguments: amqp.Table{{Name: "x-max-length", Value: int64(i + 1)}}})
	}
	var refused []int
	for i := range 22 {
		if _, err := dial(t, n).QueueDeclare("q", true, false, false, false, limit(i)); err != nil {
			refused = append(refused, i)
		}
	}
	if !slices.Equal(refused, []int{1, 2, 3, 4, 21}) { // the first stays, and the last fifteen
		t.Errorf("refused: %v", refused)
	}
}
