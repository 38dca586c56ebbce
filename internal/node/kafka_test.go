package node

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/queue/coordinator"
)

// The coordinator is not moved for balance while that would fail a rebalance.
func TestRebalancingCoordinatorIsInUse(t *testing.T) {
	bubble.Run(t, testRebalancingCoordinatorIsInUse)
}

func testRebalancingCoordinatorIsInUse(t *testing.T) {
	nodes := two(t)
	v, _ := nodes[0].broker.VHost("/")
	wait.Until(t, "the coordinator is in use on its leader", func() bool {
		v.Coordinate(&coordinator.Request{
			Operation: coordinator.Join, Group: "g", ProtocolType: "consumer",
			Candidate: &coordinator.Member{
				MemberID:       coordinator.MemberID{ID: "a"},
				SessionTimeout: 60_000, RebalanceTimeout: 60_000,
				Protocols: []coordinator.Protocol{{Name: "range"}},
			},
		})
		for _, n := range nodes {
			if there, _ := n.broker.VHost("/"); there.Coordinator() != nil && inUse(there.Coordinator()) {
				return true
			}
		}
		return false
	})
}
