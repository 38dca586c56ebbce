package node

import (
	"testing"

	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// The coordinator is not moved for balance while that would fail a rebalance.
func TestRebalancingCoordinatorIsInUse(t *testing.T) {
	bubble.Run(t, testRebalancingCoordinatorIsInUse)
}

func testRebalancingCoordinatorIsInUse(t *testing.T) {
	nodes := two(t)
	wait.Until(t, "the coordinator is in use on its leader", func() bool {
		groups.Coordinate(accessOf(t, nodes[0], ""), &groups.Request{
			Operation: groups.Join, Group: "g", ProtocolType: "consumer",
			Candidate: &groups.Member{
				MemberID:       groups.MemberID{ID: "a"},
				SessionTimeout: 60_000, RebalanceTimeout: 60_000,
				Protocols: []groups.Protocol{{Name: "range"}},
			},
		})
		for _, n := range nodes {
			if there, _ := n.broker.VHost("/"); groups.Coordinator(there) != nil &&
				member.InUse(groups.Coordinator(there)) {
				return true
			}
		}
		return false
	})
}
