package node

import (
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/kafkarequest"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

// The coordinator is not moved for balance while that would fail a rebalance.
func TestRebalancingCoordinatorIsInUse(t *testing.T) {
	bubble.Run(t, testRebalancingCoordinatorIsInUse)
}

func testRebalancingCoordinatorIsInUse(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	nodes := two(t, func(cfg *config.Config) {
		cfg.PortsOf("kafka").Listeners = []config.Listener{{Addr: "127.0.0.1:0"}}
	})
	kafkarequest.Dial(t, listener(t, nodes[0], "kafka")).BeginRebalance("g")
	wait.Until(t, "the coordinator is in use on its leader", func() bool {
		return slices.ContainsFunc(nodes, func(n *Node) bool {
			q := rootVHost(t, n).QueueOfExchange("amq.kafka")
			return q != nil && member.InUse(q)
		})
	})
}
