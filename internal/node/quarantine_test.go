package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// identityBackup is the second copy of a node's identity, by which the node would repair the first.
const identityBackup = "messages/" + cluster.IdentityFile

var asQuorum = client.Table{"x-queue-type": "quorum"}

// deposit declares a durable queue, and returns when it has confirmed messages with the given bodies.
func deposit(t *testing.T, n *Node, queue string, args client.Table, bodies ...string) {
	t.Helper()
	ch := dial(t, n)
	defer ch.Close()
	_, err := ch.QueueDeclare(queue, true, false, false, false, args)
	must(t, err, ch.Confirm(false))
	var confirms []*client.DeferredConfirmation
	for _, body := range bodies {
		m := client.Publishing{DeliveryMode: client.Persistent, Body: []byte(body)}
		c, err := ch.PublishWithDeferredConfirm("", queue, false, false, m)
		must(t, err)
		confirms = append(confirms, c)
	}
	for _, c := range confirms {
		if !c.Wait() {
			t.Fatalf("%s has refused a message", queue)
		}
	}
}

// holds checks that a queue or a stream has exactly the given bodies, and leaves them there.
func holds(t *testing.T, n *Node, queue string, want ...string) {
	t.Helper()
	holdsBesides(t, n, queue, 0, want...)
}

// holdsBesides is holds for a stream that counts skipped offsets as messages.
func holdsBesides(t *testing.T, n *Node, queue string, skipped int, want ...string) {
	t.Helper()
	v, err := n.broker.VHost("/")
	must(t, err)
	q, err := v.Queue(queue, nil)
	must(t, err)
	var args client.Table
	if q.IsStream() {
		args = client.Table{"x-stream-offset": "first"}
	}
	wait.Until(t, fmt.Sprintf("%s has %d messages", queue, len(want)), func() bool {
		st, _, err := q.Touch()
		return err == nil && st.Ready == len(want)+skipped
	})
	ch := dial(t, n)
	defer ch.Close()
	must(t, ch.Qos(len(want)+1, 0, false))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, args)
	must(t, err)
	for _, body := range want {
		if d := <-deliveries; string(d.Body) != body {
			t.Fatalf("%s has %q in place of %q", queue, d.Body, body)
		}
	}
}

// quarantines checks the node's quarantined logs, each in the form "kind name messages".
func quarantines(t *testing.T, n *Node, want ...string) {
	t.Helper()
	var got []string
	for _, q := range n.broker.Logs.Quarantined() {
		got = append(got, fmt.Sprint(q.Kind, " ", q.Name, " ", q.Messages))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("quarantined: %q, want %q", got, want)
	}
}

// A restartable is a node that is restarted with changes to its data folder.
type restartable struct {
	*Node
	t    *testing.T
	cfg  *config.Config
	stop func()
}

func newRestartable(t *testing.T) *restartable {
	s := &restartable{t: t, cfg: settings(t)}
	s.Node, s.stop = begin(t, s.cfg)
	return s
}

// restart stops the node, makes changes to its data folder, and starts it.
func (s *restartable) restart(changes ...func(dir string) error) {
	s.t.Helper()
	s.stop()
	for _, change := range changes {
		must(s.t, change(s.cfg.DataDir))
	}
	s.Node, s.stop = begin(s.t, s.cfg)
}

func moving(from, to string) func(string) error {
	return func(dir string) error {
		to := filepath.Join(dir, to)
		return errors.Join(os.RemoveAll(to), os.Rename(filepath.Join(dir, from), to))
	}
}

func removing(name string) func(string) error {
	return func(dir string) error { return os.RemoveAll(filepath.Join(dir, name)) }
}

func backingUp(dir string) error {
	return os.CopyFS(filepath.Join(dir, "backup"), os.DirFS(filepath.Join(dir, consensus.Folder)))
}

func clustered(cfg *config.Config) {
	cfg.Cluster = config.Cluster{
		Secret: "a secret of the tests alone", Listen: "127.0.0.1:0", TLS: config.ClusterSecretTLS,
		Role: config.DiskNode, Size: 1,
	}
}

// Both pieces of advice for damaged definitions are followed, one after the other. No queue loses a message, neither an
// old one nor one that is declared in between.
func TestAdviceForDamagedDefinitions(t *testing.T) { bubble.Run(t, testAdviceForDamagedDefinitions) }

func testAdviceForDamagedDefinitions(t *testing.T) {
	s := newRestartable(t)
	deposit(t, s.Node, "empty", nil)
	deposit(t, s.Node, "orders", nil, "a", "b")
	deposit(t, s.Node, "events", asStream, "c", "d", "e")
	deposit(t, s.Node, "also empty", nil)
	s.stop()
	must(t, backingUp(s.cfg.DataDir), os.Remove(filepath.Join(s.cfg.DataDir, consensus.Folder, "MANIFEST")))
	_, err := Start(t.Context(), bubble.Machine(t), s.cfg, logging.New())
	if err == nil || !strings.Contains(err.Error(), "Restore that directory from a backup, or move it away") {
		t.Fatalf("the start says: %v", err)
	}

	s.restart(moving(consensus.Folder, "away"))
	quarantines(t, s.Node, "queue orders 2", "stream events 3")
	if log := strings.Join(s.logs.Tail(100), "\n"); !strings.Contains(log, "name=orders messages=2") {
		t.Errorf("the log says:\n%s", log)
	}
	for _, name := range []string{"one", "two", "three", "four"} {
		deposit(t, s.Node, name, nil, name)
	}
	s.restart()
	quarantines(t, s.Node, "queue orders 2", "stream events 3")

	s.restart(moving("backup", consensus.Folder))
	holds(t, s.Node, "orders", "a", "b")
	holds(t, s.Node, "events", "c", "d", "e")
	holds(t, s.Node, "empty")
	holds(t, s.Node, "also empty")
	quarantines(t, s.Node, "queue one 1", "queue two 1", "queue three 1", "queue four 1")
	deposit(t, s.Node, "two", nil, "more")
	holds(t, s.Node, "two", "two", "more")
}

// Messages return by import and by declaration, and stay with their queues through restarts and the founding of a
// cluster.
func TestQuarantineEndsByName(t *testing.T) { bubble.Run(t, testQuarantineEndsByName) }

func testQuarantineEndsByName(t *testing.T) {
	s := newRestartable(t)
	deposit(t, s.Node, "imported \"1\"", nil, "a")
	deposit(t, s.Node, "declared", asQuorum, "b")
	deposit(t, s.Node, "last", nil, "c")
	deposit(t, s.Node, "events", asStream, "d", "e")
	ch := dial(t, s.Node)
	delayed := client.Table{"x-delayed-type": "direct"}
	must(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, delayed), ch.Confirm(false))
	c, err := ch.PublishWithDeferredConfirm("later", "", false, false,
		client.Publishing{DeliveryMode: client.Persistent, Headers: client.Table{"x-delay": 3_600_000}})
	must(t, err)
	c.Wait()
	waiting := func() {
		t.Helper()
		wait.Until(t, "the delayed message waits", func() bool {
			v, _ := s.broker.VHost("/")
			return len(v.SystemQueues()) == 1 && v.SystemQueues()[0].StatsSnapshot().Waiting == 1
		})
	}

	s.restart(removing(consensus.Folder))
	doc, err := definitions.Parse([]byte(`{
		"queues": [{"name": "imported \"1\"", "vhost": "/", "durable": true, "auto_delete": false, "arguments": {}}],
		"exchanges": [{"name": "later", "vhost": "/", "type": "x-delayed-message", "durable": true,
			"arguments": {"x-delayed-type": "direct"}}]}`))
	must(t, err)
	_, err = transfer.Import(s.broker, doc, "", true)
	must(t, err)
	deposit(t, s.Node, "declared", asQuorum, "new")
	deposit(t, s.Node, "events", nil) // no stream
	_, err = dial(t, s.Node).QueueDelete("events", false, false, false)
	must(t, err)
	deposit(t, s.Node, "events", asStream, "f")
	check := func() {
		t.Helper()
		holds(t, s.Node, "imported \"1\"", "a")
		holds(t, s.Node, "declared", "b", "new")
		holds(t, s.Node, "events", "d", "e", "f")
		waiting()
	}
	check()
	s.restart()
	check()
	quarantines(t, s.Node, "queue last 1")

	deposit(t, s.Node, "last", nil)
	clustered(s.cfg)
	s.restart()
	check()
	holds(t, s.Node, "last", "c")
	quarantines(t, s.Node)
}

// A backup has the numbers of queues that were deleted since, and lacks those of newer queues.
func TestOlderDefinitions(t *testing.T) { bubble.Run(t, testOlderDefinitions) }

func testOlderDefinitions(t *testing.T) {
	s := newRestartable(t)
	deposit(t, s.Node, "deleted", nil, "old")
	deposit(t, s.Node, "replaced", nil, "old")
	s.restart(backingUp)
	for _, name := range []string{"deleted", "replaced"} {
		_, err := dial(t, s.Node).QueueDelete(name, false, false, false)
		must(t, err)
	}
	deposit(t, s.Node, "replaced", nil, "a")
	deposit(t, s.Node, "newer", nil, "b")

	s.restart(moving("backup", consensus.Folder))
	deposit(t, s.Node, "deleted", nil, "c")
	deposit(t, s.Node, "first", nil, "d")
	deposit(t, s.Node, "second", nil, "e")
	s.restart()
	holds(t, s.Node, "replaced", "a")
	holds(t, s.Node, "deleted", "c")
	holds(t, s.Node, "first", "d")
	holds(t, s.Node, "second", "e")
	quarantines(t, s.Node, "queue newer 1")
}

// Messages of a version without a catalog have no names. The operator can restore or discard them, and the intact
// definitions bring them back, also to a queue that has got other messages meanwhile.
func TestQuarantineWithoutNames(t *testing.T) { bubble.Run(t, testQuarantineWithoutNames) }

func testQuarantineWithoutNames(t *testing.T) {
	s := newRestartable(t)
	deposit(t, s.Node, "orders", nil, "a")
	deposit(t, s.Node, "events", asStream, "b", "c")
	deposit(t, s.Node, "rubbish", nil, "d")
	s.restart(moving(consensus.Folder, "intact"), removing("messages/catalog"))
	quarantines(t, s.Node, "  1", "  2", "  1")
	op := operator(t, s.Node)
	var list []struct{ ID uint64 }
	must(t, op.Get(t.Context(), "/warren/quarantine", &list))
	path := func(i int) string { return fmt.Sprint("/warren/quarantine/", list[i].ID) }

	full := client.Table{"x-max-length": 0, "x-overflow": "reject-publish"}
	deposit(t, s.Node, "full", full)
	for _, queue := range []string{"", "missing", "full"} {
		if op.Post(t.Context(), path(1), map[string]string{"queue": queue}, nil) == nil {
			t.Errorf("messages are restored to %q", queue)
		}
	}
	deposit(t, s.Node, "orders", nil)
	must(t, op.Post(t.Context(), path(1), map[string]string{"queue": "orders"}, nil), op.Delete(t.Context(), path(2)))
	s.restart()
	quarantines(t, s.Node, "  1")

	s.restart(moving("intact", consensus.Folder))
	holds(t, s.Node, "orders", "a", "b", "c")
	holds(t, s.Node, "rubbish")
}

// The messages of a deleted queue are freed, even if a crash has kept the deletion from the message log.
func TestDeletedQueueIsNotQuarantined(t *testing.T) {
	bubble.Run(t, testDeletedQueueIsNotQuarantined)
}

func testDeletedQueueIsNotQuarantined(t *testing.T) {
	s := newRestartable(t)
	deposit(t, s.Node, "deleted", nil, "a")
	dir := s.cfg.DataDir
	s.restart(copyingMessages)
	_, err := dial(t, s.Node).QueueDelete("deleted", false, false, false)
	must(t, err, backingUp(dir)) // as a crash leaves them: without a snapshot
	s.restart(moving("before", "messages"), moving("backup", consensus.Folder))
	quarantines(t, s.Node)
	if live := s.store.Queue(1).Len(); live != 0 {
		t.Errorf("%d messages are left", live)
	}
}

func copyingMessages(dir string) error {
	return os.CopyFS(filepath.Join(dir, "before"), os.DirFS(filepath.Join(dir, "messages")))
}

// Each case removes the messages of q, and returns the expected quarantine. Then a crash undoes the removal in the
// store. The definitions have a snapshot, so only the catalog tells of the removal.
func TestDeletedMessagesDoNotReturn(t *testing.T) {
	remove := func(s *restartable) {
		_, err := dial(s.t, s.Node).QueueDelete("q", false, false, false)
		must(s.t, err)
	}
	for name, f := range map[string]func(s *restartable) []string{
		"declared again": func(s *restartable) []string {
			remove(s)
			deposit(s.t, s.Node, "q", nil)
			return nil
		},
		"its vhost is deleted": func(s *restartable) []string {
			_, err := s.broker.DeleteVHost("/")
			must(s.t, err)
			operate(s.t, s.Node, "PUT", "/api/vhosts/%2F")
			return nil
		},
		"older definitions have the queue": func(s *restartable) []string {
			remove(s)
			s.stop()
			must(s.t, moving("backup", consensus.Folder)(s.cfg.DataDir))
			return nil
		},
		"discarded from the quarantine": func(s *restartable) []string {
			s.restart(removing(consensus.Folder))
			must(s.t, s.broker.Logs.DiscardQuarantined(s.broker.Logs.Quarantined()[0].ID))
			return nil
		},
		"the catalog fails at first": func(s *restartable) []string {
			path := folder.CatalogFile(s.cfg.DataDir)
			must(s.t, os.Rename(path, path+".old"), os.Mkdir(path, 0o700))
			remove(s)
			must(s.t, os.Remove(path), os.Rename(path+".old", path))
			return []string{"  1"} // without a name
		},
	} {
		bubble.Subtest(t, name, func(t *testing.T) {
			s := newRestartable(t)
			deposit(t, s.Node, "q", nil, "a")
			s.restart(copyingMessages, backingUp)
			want := f(s)
			s.restart(moving("messages/catalog", "before/catalog"), moving("before", "messages"))
			quarantines(t, s.Node, want...)
			deposit(t, s.Node, "q", nil, "new")
			s.restart()
			holds(t, s.Node, "q", "new")
		})
	}
}

// A node of a cluster frees the messages of a queue that was deleted in its absence. It quarantines those of another
// cluster, and returns them without the records of their mirrors.
func TestQuarantineOfMirroredQueues(t *testing.T) { bubble.Run(t, testQuarantineOfMirroredQueues) }

func testQuarantineOfMirroredQueues(t *testing.T) {
	needsClusters(t)
	nodes := several(t, 3)
	for _, name := range []string{"orders", "deleted"} {
		deposit(t, nodes[0], name, asQuorum, "a", "b")
	}
	deposit(t, nodes[0], "events", asStream, "c", "d")
	must(t, operator(t, nodes[0]).Put(t.Context(), "/policies/%2F/ha",
		map[string]any{"pattern": "^transient$", "definition": map[string]any{"ha-mode": "all"}}))
	ch := dial(t, nodes[1])
	_, err := ch.QueueDeclare("transient", false, false, false, false, nil)
	must(t, err, ch.Confirm(false))
	c, err := ch.PublishWithDeferredConfirm("", "transient", false, false, client.Publishing{})
	must(t, err)
	c.Wait()
	must(t, nodes[0].StopApp())
	for _, name := range []string{"deleted", "transient"} {
		_, err := ch.QueueDelete(name, false, false, false)
		must(t, err)
	}
	deposit(t, nodes[1], "events", asStream, "e")
	must(t, nodes[0].StartApp())
	quarantines(t, nodes[0])

	for i, found := range []bool{true, false} {
		s := &restartable{t: t, cfg: local(nodes[i+1].Settings().DataDir), stop: nodes[i+1].Close}
		if found {
			clustered(s.cfg)
		}
		s.restart(removing(consensus.Folder), removing(cluster.IdentityFile), removing(identityBackup))
		deposit(t, s.Node, "new", nil, "f")
		s.restart()
		quarantines(t, s.Node, "queue orders 2", "stream events 3")
		deposit(t, s.Node, "orders", asQuorum)
		deposit(t, s.Node, "events", asStream)
		holds(t, s.Node, "orders", "a", "b")
		holds(t, s.Node, "events", "c", "d", "e")
		holds(t, s.Node, "new", "f")
	}
}

// Exported definitions lack the exchange of transactions. Undecided messages return with the import, or with the first
// decision.
func TestQuarantinedTransactions(t *testing.T) { bubble.Run(t, testQuarantinedTransactions) }

func testQuarantinedTransactions(t *testing.T) {
	for _, imports := range []bool{true, false} {
		s := newRestartable(t)
		c := newTxClient(t, dial(t, s.Node), "")
		c.declare("orders", nil)
		for _, body := range []string{"a", "b"} {
			m := c.message(body)
			m.DeliveryMode = client.Persistent
			c.send("ack", "", "orders", false, m)
		}
		doc, err := definitions.Parse([]byte(operate(t, s.Node, "GET", "/api/definitions")))
		must(t, err)

		s.restart(removing(consensus.Folder))
		quarantines(t, s.Node, "transactions amq.transactions 2")
		if imports {
			_, err = transfer.Import(s.broker, doc, "", true)
			must(t, err)
			quarantines(t, s.Node)
		}
		c = newTxClient(t, dial(t, s.Node), "")
		c.declare("orders", nil)
		c.decide("a", "commit", "ack")
		holds(t, s.Node, "orders", "a")

		s.restart()
		quarantines(t, s.Node)
		c = newTxClient(t, dial(t, s.Node), "")
		c.decide("b", "commit", "ack")
		holds(t, s.Node, "orders", "a", "b")
	}
}
