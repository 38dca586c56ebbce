package mirror

import (
	"slices"
	"testing"
)

// Node 1 leads twelve other queues, so the fewest leaders alone would give it no partition.
func TestPartitionsAreSpread(t *testing.T) {
	const first, count = 100, 6
	for _, mode := range []Mode{Single, All} {
		c := cluster(3, 12, &Policy{Mode: Single})
		for i := range GroupID(count) {
			c.Create(first+i, &Policy{Mode: mode, PartitionOf: first - 1}, 1)
		}
		check := func(when string, want ...int) {
			t.Helper()
			got := make([]int, 3)
			for i := range GroupID(count) {
				got[c.Decision(first+i).Leader.Node-1]++
			}
			if !slices.Equal(got, want) {
				t.Errorf("mode %d, %s: the nodes lead %v partitions, want %v", mode, when, got, want)
			}
		}
		move := func() {
			for round := range uint32(20) {
				for _, m := range c.Moves(2, round) {
					d := c.Decision(m.Group)
					c.HandleRequest(m.Group, &Request{
						From: d.Leader, Epoch: d.Epoch, Version: d.Version, InSync: d.InSync, HandOver: true, To: m.To,
					})
				}
			}
			if left := c.Moves(1, 0); left != nil {
				t.Errorf("mode %d: the moves do not end: %v", mode, left)
			}
		}
		check("at first", 2, 2, 2)
		move()
		check("after moves for balance", 2, 2, 2)
		if mode == All {
			c.Drain(1, true)
			move()
			check("with a drained node", 0, 3, 3)
			c.Drain(1, false)
			move()
			check("after its return", 2, 2, 2)
		}
	}
}
