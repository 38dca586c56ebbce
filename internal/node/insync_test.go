package node

import (
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/test/bubble"
)

// ruleOrders sets the policy of the queue "orders", or deletes it if keys is nil.
func ruleOrders(t *testing.T, n *Node, keys map[string]any) {
	t.Helper()
	v, err := n.broker.VHost("/")
	must(t, err)
	if keys == nil {
		_, err = v.DeletePolicy("ha", false)
	} else {
		err = v.SetPolicy(policy.Policy{Name: "ha", Pattern: "^orders$", Definition: keys}, false)
	}
	must(t, err)
}

// twoInSync returns a policy that needs two synchronised replicas, and has the given number of replicas.
func twoInSync(replicas int64) map[string]any {
	return map[string]any{"ha-mode": "exactly", "ha-params": replicas, "min-in-sync": int64(2)}
}

// refuses checks that "orders" refuses a persistent and a transient message from a client of each node.
func refuses(t *testing.T, nodes ...*Node) {
	t.Helper()
	var confirms []*client.DeferredConfirmation
	for _, n := range nodes {
		ch := dial(t, n)
		defer ch.Close()
		must(t, ch.Confirm(false))
		for _, mode := range []uint8{client.Persistent, client.Transient} {
			m := client.Publishing{DeliveryMode: mode, Body: []byte("refused")}
			c, err := ch.PublishWithDeferredConfirm("", "orders", false, false, m)
			must(t, err)
			confirms = append(confirms, c)
		}
	}
	for _, c := range confirms {
		if c.Wait() {
			t.Fatal("a message is confirmed against the policy")
		}
	}
}

// A queue that has never had a mirror obeys min-in-sync from its declaration on, and confirms once it has a mirror.
func TestMinInSyncOfNewQueue(t *testing.T) { bubble.Run(t, testMinInSyncOfNewQueue) }

func testMinInSyncOfNewQueue(t *testing.T) {
	needsClusters(t)
	nodes := two(t)
	ruleOrders(t, nodes[0], twoInSync(1))
	deposit(t, nodes[0], "orders", nil)
	refuses(t, nodes...)
	ruleOrders(t, nodes[0], twoInSync(2))
	awaitInSync(t, nodes[0], 2)
	deposit(t, nodes[1], "orders", nil, "a")
	holds(t, nodes[1], "orders", "a")
}

// The same holds for a policy that is set while the queue runs, and after a restart. Refused messages stay refused.
func TestMinInSyncOfRunningQueue(t *testing.T) { bubble.Run(t, testMinInSyncOfRunningQueue) }

func testMinInSyncOfRunningQueue(t *testing.T) {
	m := newMembers(t, 1)[0]
	deposit(t, m.node, "orders", nil, "a")
	ruleOrders(t, m.node, twoInSync(2))
	refuses(t, m.node)
	holds(t, m.node, "orders", "a")
	ruleOrders(t, m.node, nil)
	deposit(t, m.node, "orders", nil, "b")

	ruleOrders(t, m.node, twoInSync(2))
	refuses(t, m.node)
	stopMembers(m)
	startMembers(m)()
	refuses(t, m.node)
	ruleOrders(t, m.node, nil)
	deposit(t, m.node, "orders", nil, "c")
	holds(t, m.node, "orders", "a", "b", "c")
}

// A queue whose only replica is on a RAM node obeys ha-disk-sync. Only a queue that is not durable is placed so.
func TestDiskSyncOfOnlyReplica(t *testing.T) { bubble.Run(t, testDiskSyncOfOnlyReplica) }

func testDiskSyncOfOnlyReplica(t *testing.T) {
	needsClusters(t)
	nodes := two(t, func(cfg *config.Config) {
		if cfg.NodeName == "1@test" {
			cfg.Cluster.Role = config.RAMNode
		}
	})
	ram := nodes[1]
	ruleOrders(t, ram, map[string]any{"ha-mode": "exactly", "ha-params": int64(1), "ha-disk-sync": "required"})
	ch := dial(t, ram)
	_, err := ch.QueueDeclare("orders", false, false, false, false, nil)
	must(t, err, ch.Confirm(false))
	refuses(t, ram)
	ruleOrders(t, ram, map[string]any{"ha-mode": "all", "ha-disk-sync": "required"})
	awaitInSync(t, ram, 2)
	c, err := ch.PublishWithDeferredConfirm("", "orders", false, false, client.Publishing{Body: []byte("a")})
	must(t, err)
	if !c.Wait() {
		t.Fatal("a message is refused although a disk node is in sync")
	}
	holds(t, ram, "orders", "a")
}

// A queue confirms right after its declaration if its policy can be met.
func TestNewQueueConfirmsAtOnce(t *testing.T) { bubble.Run(t, testNewQueueConfirmsAtOnce) }

func testNewQueueConfirmsAtOnce(t *testing.T) {
	needsClusters(t)
	for size, keys := range map[int]map[string]any{
		1: {"ha-mode": "all", "ha-disk-sync": "required"},
		2: twoInSync(2),
	} {
		n := several(t, size)[0]
		ruleOrders(t, n, keys)
		deposit(t, n, "orders", nil, "a")
		deposit(t, n, "quorum", client.Table{"x-queue-type": "quorum"}, "a")
	}
}

// Where min-in-sync cannot apply, the queue confirms and the log says so, also after a restart.
func TestMinInSyncWithoutEffect(t *testing.T) {
	t.Parallel()
	bubble.Subtest(t, "no cluster", func(t *testing.T) {
		m := &testMember{t: t, cfg: local(t.TempDir())}
		t.Cleanup(func() { stopMembers(m) })
		startMembers(m)()
		warnsOfMinInSync(t, m, twoInSync(2))
	})
	bubble.Subtest(t, "no ha-mode", func(t *testing.T) {
		warnsOfMinInSync(t, newMembers(t, 1)[0], map[string]any{"min-in-sync": int64(2)})
	})
}

func warnsOfMinInSync(t *testing.T, m *testMember, keys map[string]any) {
	const warning = "min-in-sync has no effect"
	restart := func() {
		stopMembers(m)
		startMembers(m)()
	}
	said := func(when string, want bool) {
		t.Helper()
		if m.said(warning) != want {
			t.Errorf("%s the log has the warning: %v", when, !want)
		}
	}
	deposit(t, m.node, "orders", nil, "a")
	ruleOrders(t, m.node, keys)
	said("with the policy", true)
	restart()
	said("after a restart", true)
	deposit(t, m.node, "orders", nil, "b")
	_, err := dial(t, m.node).QueueDelete("orders", false, false, false)
	must(t, err)
	restart()
	said("without the queue", false)
	deposit(t, m.node, "orders", nil, "c")
	said("with a new queue", true)
}
