package node

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/wait"
)

// awaitLog waits until the log of n has all of the given parts.
func awaitLog(t *testing.T, n *Node, parts ...string) {
	t.Helper()
	for _, part := range parts {
		wait.Until(t, n.Name()+" logs "+part, func() bool {
			return strings.Contains(strings.Join(n.logs.Tail(1000), ""), part)
		})
	}
}

// loseFounder stops all nodes, and closes the one that has founded their cluster. It returns the other nodes, and the
// founder's settings with an empty data folder.
func loseFounder(t *testing.T, nodes []*Node) (others []*Node, empty *config.Config) {
	t.Helper()
	slices.SortFunc(nodes, func(a, b *Node) int {
		return strings.Compare(a.Settings().Cluster.Listen, b.Settings().Cluster.Listen)
	})
	together(t, nodes, (*Node).StopApp)
	cfg := *nodes[0].Settings()
	nodes[0].Close()
	nodes[0], cfg.DataDir = nil, t.TempDir()
	return nodes[1:], &cfg
}

// together calls f for all nodes at once.
func together(t *testing.T, nodes []*Node, f func(*Node) error) {
	t.Helper()
	var all sync.WaitGroup
	errs := make([]error, len(nodes))
	for i, n := range nodes {
		all.Go(func() { errs[i] = f(n) })
	}
	all.Wait()
	must(t, errs...)
}

// The first node loses its data folder, and founds a second cluster while the others are down. Both clusters report
// that, and their advice loses no message of either.
func TestSecondCluster(t *testing.T) { bubble.Run(t, testSecondCluster) }

func testSecondCluster(t *testing.T) {
	needsClusters(t)
	nodes := several(t, 3)
	deposit(t, nodes[0], "orders", asQuorum, "old")
	awaitMirrors(t, nodes[0])
	others, cfg := loseFounder(t, nodes)
	cfg.Cluster.Size = 1 // the default
	lone, _ := begin(t, cfg)
	deposit(t, lone, "orders", nil, "a")

	together(t, others, (*Node).StartApp)
	for _, n := range append(others, lone) {
		awaitLog(t, n, "configured node belongs to another cluster",
			"'mqctl stop_app' and 'mqctl reset'", "'mqctl forget_cluster_node'", "'mqctl start_app'",
			"move the messages in the former-… folder")
	}
	awaitLog(t, lone, "maintenance mode on")
	if lone.Unready() == "" || others[0].Draining() || others[1].Draining() {
		t.Error("the wrong nodes accept clients")
	}
	must(t, lone.Revive())
	holds(t, lone, "orders", "a")

	must(t, lone.StopApp(), lone.Reset(t.Context(), false))
	wait.Until(t, "the former node is forgotten", func() bool { // refused while it still counts as running
		return others[0].member.Load().Forget(t.Context(), lone.Name(), false) == nil
	})
	must(t, lone.StartApp())
	holds(t, lone, "orders", "old")
	keepsOrders(t, lone)
}

// The other node of two cannot start, and ends soon. That is enough for the second cluster to learn of it. A recovery
// then takes the place of forget_cluster_node.
func TestSecondClusterOfTwoNodes(t *testing.T) { bubble.Run(t, testSecondClusterOfTwoNodes) }

func testSecondClusterOfTwoNodes(t *testing.T) {
	needsClusters(t)
	nodes := two(t)
	deposit(t, nodes[0], "orders", asQuorum, "old")
	awaitMirrors(t, nodes[0])
	others, cfg := loseFounder(t, nodes)
	cfg.Cluster.Size = 1
	lone, _ := begin(t, cfg)
	deposit(t, lone, "orders", nil, "a")
	says(t, others[0].StartApp(), "two clusters cannot be merged", "Do not reset a node before",
		"docs/guides/clustering.md")
	awaitLog(t, lone, "maintenance mode on")

	must(t, lone.StopApp(), lone.Reset(t.Context(), false))
	_, err := others[0].Recover(t.Context(), "")
	must(t, err, others[0].StartApp(), lone.StartApp())
	holds(t, lone, "orders", "old")
	keepsOrders(t, lone)
}

// With target_cluster_size_hint the first node waits for the others, and founds nothing.
func TestSizeHintPreventsSecondCluster(t *testing.T) {
	bubble.Run(t, testSizeHintPreventsSecondCluster)
}

func testSizeHintPreventsSecondCluster(t *testing.T) {
	needsClusters(t)
	others, cfg := loseFounder(t, several(t, 3))
	cfg.Cluster.RetryInterval = 50
	first, started := stopped(t, cfg), make(chan error, 1)
	go func() { started <- first.StartApp() }() // ends with the node
	awaitLog(t, first, "1 of 3 nodes are there")
	together(t, others, (*Node).StartApp)
	says(t, <-started, "forget_cluster_node")
}

// A node that is left over from a larger cluster continues serving, although a former member now has its own cluster.
func TestLastMemberKeepsServing(t *testing.T) { bubble.Run(t, testLastMemberKeepsServing) }

func testLastMemberKeepsServing(t *testing.T) {
	needsClusters(t)
	nodes := two(t)
	last, cfg := nodes[0], *nodes[1].Settings()
	must(t, nodes[1].StopApp(), nodes[1].Reset(t.Context(), false))
	nodes[1].Close()
	nodes[1], cfg.Cluster.Seeds = nil, nil
	begin(t, &cfg)
	last.member.Load().RefusedOtherCluster()
	keepsServing(t, last)
}

// A first node continues serving if one of its configured nodes runs alone, and does not look for it.
func TestFounderKeepsServing(t *testing.T) { bubble.Run(t, testFounderKeepsServing) }

func testFounderKeepsServing(t *testing.T) {
	needsClusters(t)
	apart, first := local(t.TempDir()), local(t.TempDir())
	clustered(apart)
	clustered(first)
	apart.Cluster.Listen = freeport.Addr()
	begin(t, apart)
	_, stop := begin(t, first)
	stop()
	first.Cluster.Seeds = []string{apart.Cluster.Listen}
	n, _ := begin(t, first)
	keepsServing(t, n)
}

// keepsServing checks that n reports another cluster, and does not take itself for a second cluster.
func keepsServing(t *testing.T, n *Node) {
	t.Helper()
	awaitLog(t, n, "configured node belongs to another cluster")
	deposit(t, n, "orders", nil, "a")
	must(t, n.StopApp()) // waits for the check
	if strings.Contains(strings.Join(n.logs.Tail(1000), ""), "second cluster:") {
		t.Error("the node has taken itself out of service")
	}
}
