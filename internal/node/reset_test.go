package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/wait"
)

// needsClusters marks a test that mostly waits for elections.
func needsClusters(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts clusters")
	}
}

// says checks that err has all of the given parts.
func says(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Fatalf("the error is %v, and not %q", err, part)
		}
	}
}

// mirrorOn sets a policy that puts the queue "orders" on the given nodes.
func mirrorOn(t *testing.T, via *Node, nodes ...*Node) {
	t.Helper()
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name())
	}
	must(t, operator(t, via).Put(t.Context(), "/policies/%2F/ha", map[string]any{
		"pattern": "^orders$", "definition": map[string]any{"ha-mode": "nodes", "ha-params": names}}))
}

// keepsOrders checks that n has set its data aside, and that a broker on them has the message "a" in "orders".
func keepsOrders(t *testing.T, n *Node) {
	t.Helper()
	former := n.QuarantinedFolders()
	if len(former) != 1 {
		t.Fatalf("the former data are in %q", former)
	}
	cfg := local(former[0])
	if InCluster(machine.OS.Disk, former[0]) {
		clustered(cfg)
	}
	old, stop := begin(t, cfg)
	defer stop()
	deposit(t, old, "orders", nil)
	holds(t, old, "orders", "a")
}

// A reset refuses while only the node has a queue's messages. After its advice is followed, it waits for the copy.
func TestResetKeepsLastCopy(t *testing.T) { bubble.Run(t, testResetKeepsLastCopy) }

func testResetKeepsLastCopy(t *testing.T) {
	needsClusters(t)
	nodes := two(t)
	stays, goes := nodes[0], nodes[1]
	deposit(t, goes, "orders", nil, "a", "b")
	deposit(t, goes, "empty", nil)
	must(t, goes.StopApp())
	err := goes.Reset(t.Context(), false)
	says(t, err, ": queue 'orders' in vhost '/'. Nothing", "'mqctl start_app'", "mirror them with a policy")

	must(t, goes.StartApp())
	holds(t, goes, "orders", "a", "b")
	mirrorOn(t, goes, stays)
	must(t, goes.StopApp(), goes.Reset(t.Context(), false))
	holds(t, stays, "orders", "a", "b")
	holds(t, stays, "empty")
	if former := goes.QuarantinedFolders(); len(former) > 0 {
		t.Errorf("messages that the cluster has are kept in %q", former)
	}
}

// A reset waits for a copy that is being made, and can be repeated if that takes too long.
func TestResetAwaitsCopy(t *testing.T) {
	bubble.RunAlone(t, testResetAwaitsCopy) // it changes CopyTimeout
}

func testResetAwaitsCopy(t *testing.T) {
	needsClusters(t)
	nodes := several(t, 3)
	goes := nodes[2]
	bodies := slices.Repeat([]string{strings.Repeat("a", 100_000)}, 200)
	deposit(t, goes, "orders", nil, bodies...)
	must(t, goes.StopApp())
	mirrorOn(t, nodes[0], nodes[0], goes)

	usual := member.CopyTimeout
	member.CopyTimeout = 0
	err := goes.Reset(t.Context(), false)
	member.CopyTimeout = usual
	if err != nil { // unless the copy was complete that soon
		says(t, err, "queue 'orders' in vhost '/'", "run the command again")
		must(t, goes.Reset(t.Context(), false))
	}
	holds(t, nodes[0], "orders", bodies...)
}

// A node with a last copy is forgotten only by force. The advice that it then gets keeps its messages.
func TestForgetKeepsLastCopy(t *testing.T) { bubble.Run(t, testForgetKeepsLastCopy) }

func testForgetKeepsLastCopy(t *testing.T) {
	needsClusters(t)
	nodes := several(t, 3)
	goes, op := nodes[2], operator(t, nodes[0])
	deposit(t, goes, "orders", nil, "a")
	must(t, goes.StopApp())
	path := "/warren/nodes/" + goes.Name()
	says(t, op.Delete(t.Context(), path), "queue 'orders' in vhost '/'", "Start that node", "--force")
	must(t, goes.StartApp())
	holds(t, nodes[0], "orders", "a")

	must(t, goes.StopApp(), op.Delete(t.Context(), path+"?force=true"))
	says(t, goes.StartApp(), "was removed from the cluster: reset it")
	must(t, goes.Reset(t.Context(), false))
	keepsOrders(t, goes)
}

// A node with a last copy becomes no RAM node and no witness, and the advice of the refusals loses nothing.
func TestNodeTypeKeepsLastCopy(t *testing.T) { bubble.Run(t, testNodeTypeKeepsLastCopy) }

func testNodeTypeKeepsLastCopy(t *testing.T) {
	needsClusters(t)
	nodes := several(t, 3)
	n := nodes[2]
	deposit(t, n, "orders", nil, "a")
	must(t, n.StopApp(), n.SetNodeType(config.RAMNode))
	says(t, n.StartApp(), "queue 'orders' in vhost '/'", "'mqctl change_cluster_node_type disc'")
	says(t, n.Reset(t.Context(), false), "queue 'orders' in vhost '/'")
	must(t, n.SetNodeType(config.DiskNode), n.StartApp())
	holds(t, n, "orders", "a")

	must(t, n.StopApp(), n.SetNodeType(config.WitnessNode))
	says(t, n.StartApp(), "reset the node and let it join again")
	says(t, n.Reset(t.Context(), false), "queue 'orders' in vhost '/'")
	must(t, n.SetNodeType(config.DiskNode), n.StartApp())
	mirrorOn(t, n, nodes[0])
	must(t, n.StopApp(), n.SetNodeType(config.WitnessNode), n.Reset(t.Context(), false))
	holds(t, nodes[0], "orders", "a")
	if all := nodes[0].member.Load().Group.Registry(); len(all) != 2 {
		t.Errorf("the cluster has %d nodes", len(all))
	}
}

// stopped returns a node whose application is not started.
func stopped(t *testing.T, cfg *config.Config) *Node {
	t.Helper()
	n, err := StartStopped(t.Context(), bubble.Machine(t), cfg, logging.New())
	must(t, err)
	t.Cleanup(n.Close)
	return n
}

// Each error that advises a reset is followed by a node whose messages no cluster has.
func TestAdviceToReset(t *testing.T) {
	t.Parallel()
	needsClusters(t)
	logged := func(t *testing.T, n *Node, sentence string) {
		wait.Until(t, sentence, func() bool { return strings.Contains(strings.Join(n.logs.Tail(100), ""), sentence) })
	}

	bubble.Subtest(t, "without the secret", func(t *testing.T) {
		n := stopped(t, local(filled(t, clustered).DataDir))
		says(t, n.StartApp(), "set warren.cluster_secret", "only if it is to start empty", "former-… folder")
		must(t, n.Reset(t.Context(), false), n.StartApp())
		keepsOrders(t, n)
	})
	bubble.Subtest(t, "own definitions", func(t *testing.T) {
		n := stopped(t, joining(t, filled(t)))
		says(t, n.StartApp(), "'mqctl join_cluster'")
		must(t, n.Join(t.Context(), n.Settings().Cluster.Seeds[0], ""))
		keepsOrders(t, n)
	})
	bubble.Subtest(t, "two clusters", func(t *testing.T) {
		cfg := filled(t, clustered)
		n := start(t, joining(t, cfg))
		logged(t, n, "reset the node that you are adding")
		must(t, n.StopApp(), n.Reset(t.Context(), false))
		keepsOrders(t, n)
	})
	bubble.Subtest(t, "no quorum", func(t *testing.T) {
		nodes := two(t)
		n := nodes[0]
		deposit(t, n, "orders", nil, "a")
		must(t, n.StopApp())
		nodes[1].Close()
		ctx, stop := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer stop()
		says(t, n.Reset(ctx, false), "'mqctl force_reset'")
		must(t, n.Reset(t.Context(), true))
		keepsOrders(t, n)
	})
	bubble.Subtest(t, "copied folder", func(t *testing.T) {
		nodes := two(t)
		original, cfg := nodes[1], *nodes[1].Settings()
		deposit(t, original, "orders", nil, "a")
		must(t, original.StopApp())
		cfg.DataDir, cfg.Cluster.Listen, cfg.Listeners = t.TempDir(), freeport.Addr(), local("").Listeners
		must(t, os.CopyFS(cfg.DataDir, os.DirFS(original.Settings().DataDir)), original.StartApp())
		n := stopped(t, &cfg)
		says(t, n.StartApp(), "reset the copy")
		ctx, stop := context.WithTimeout(t.Context(), 3*time.Second)
		defer stop()
		if err := n.Reset(ctx, false); err != nil { // the others may ignore the copy instead of refusing it
			says(t, err, "'mqctl force_reset'")
			must(t, n.Reset(t.Context(), true))
		}
		keepsOrders(t, n)
		holds(t, nodes[0], "orders", "a")
	})
	bubble.Subtest(t, "without messages", func(t *testing.T) {
		n := start(t, settings(t))
		deposit(t, n, "orders", nil)
		must(t, n.StopApp(), n.Reset(t.Context(), false))
		if len(n.QuarantinedFolders()) > 0 {
			t.Error("a node without messages has kept its data")
		}
	})
	bubble.Subtest(t, "old messages of a new node", func(t *testing.T) {
		cfg := filled(t, clustered)
		for _, name := range []string{consensus.Folder, cluster.IdentityFile, identityBackup} {
			must(t, os.RemoveAll(filepath.Join(cfg.DataDir, name)))
		}
		n := start(t, joining(t, cfg))
		holds(t, n, "first")
		keepsOrders(t, n)
	})
}

// filled returns the settings of a stopped node with a message.
func filled(t *testing.T, changes ...func(*config.Config)) *config.Config {
	cfg := local(t.TempDir())
	cfg.NodeName = filepath.Base(t.Name()) + "@test"
	for _, change := range changes {
		change(cfg)
	}
	n, stop := begin(t, cfg)
	deposit(t, n, "orders", nil, "a")
	stop()
	return cfg
}

// joining starts another cluster, and makes it the seed in cfg.
func joining(t *testing.T, cfg *config.Config) *config.Config {
	otherCfg := local(t.TempDir())
	clustered(otherCfg)
	otherCfg.NodeName, otherCfg.Cluster.Listen = "other@test", freeport.Addr()
	other := start(t, otherCfg)
	deposit(t, other, "first", nil)
	clustered(cfg)
	cfg.Cluster.Listen, cfg.Cluster.Seeds = freeport.Addr(), []string{otherCfg.Cluster.Listen}
	return cfg
}

func TestDrainMovesLeaders(t *testing.T) { bubble.Run(t, testDrainMovesLeaders) }

func testDrainMovesLeaders(t *testing.T) {
	needsClusters(t)
	nodes := two(t)
	n := nodes[0]
	deposit(t, n, "single", nil)
	ch := dial(t, n)
	_, err := ch.QueueDeclare("exclusive", false, false, true, false, nil)
	must(t, err)
	for i := range 20 {
		_, err := ch.QueueDeclare(fmt.Sprint(i), true, false, false, false, asQuorum)
		must(t, err)
	}
	var done struct{ Staying []string }
	must(t, operator(t, n).Post(t.Context(), "/warren/drain", nil, &done))
	v, err := nodes[1].broker.VHost("/")
	must(t, err)
	for i := range 20 {
		q, err := v.Queue(fmt.Sprint(i), nil)
		must(t, err)
		if nodes[1].Cluster().Leader(q.Number()) != nodes[1].Name() {
			t.Errorf("queue %d has not moved", i)
		}
	}
	if want := []string{"queue 'single' in vhost '/'"}; !slices.Equal(done.Staying, want) {
		t.Errorf("%q stay, want %q", done.Staying, want)
	}
}

// A recovery shows the messages that clients would get, not the records in the log.
func TestRemainsCountMessages(t *testing.T) { bubble.Run(t, testRemainsCountMessages) }

func testRemainsCountMessages(t *testing.T) {
	needsClusters(t)
	nodes := two(t)
	n := nodes[0]
	deposit(t, n, "events", asStream, slices.Repeat([]string{"a"}, 500)...)
	deposit(t, n, "subscription", client.Table{"x-subscribe": "events", "x-stream-offset": "first"})
	deposit(t, n, "kept", client.Table{"x-keep-acked": "1h"}, "a", "b", "c")
	deposit(t, n, "quorum", asQuorum, "a", "b")
	ch := dial(t, n)
	for _, queue := range []string{"kept", "subscription"} {
		d, ok, err := ch.Get(queue, false)
		must(t, err)
		if ok {
			must(t, d.Ack(false))
		}
	}
	must(t, ch.Confirm(false), ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false,
		client.Table{"x-delayed-type": "direct"}))
	c, err := ch.PublishWithDeferredConfirm("later", "", false, false,
		client.Publishing{DeliveryMode: client.Persistent, Headers: client.Table{"x-delay": 3_600_000}})
	must(t, err)
	c.Wait()
	must(t, ch.Close(), n.StopApp())
	nodes[1].Close()
	left, err := n.PreviewRecovery(t.Context())
	must(t, err)
	var got []string
	for _, q := range left.Queues {
		got = append(got, fmt.Sprint(q.Name, " ", q.Messages))
	}
	if want := []string{"events 500", "kept 2", "later 1", "quorum 2", "subscription 0"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
