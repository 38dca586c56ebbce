package broker

import (
	"log/slog"
	"testing"

	"github.com/warrenmq/warren/mirror"
)

// leaseless is a cluster in which this is node 1, and node 2 has no lease.
type leaseless struct{ heldLog }

func (*leaseless) Self() mirror.NodeID       { return 1 }
func (*leaseless) SelfMember() mirror.Member { return mirror.Member{Node: 1, Boot: 1} }

func (*leaseless) Member(n mirror.NodeID) (mirror.Member, bool) {
	return mirror.Member{Node: n, Boot: 2}, n != 2
}

// The clients of a frozen node may still be connected. They count as ended only when the node counts as stopped.
func TestIncarnationOfASilentNode(t *testing.T) {
	cluster := new(leaseless)
	b := New(Options{Log: slog.New(slog.DiscardHandler), Cluster: cluster})
	defer b.Stop()
	expect := func(when string, node mirror.NodeID, boot uint32, want bool) {
		t.Helper()
		i := Incarnation{Member: mirror.Member{Node: node, Boot: boot}.Number(), Start: 2}
		if got := b.HasEnded(i); got != want {
			t.Errorf("%s: ended is %v", when, got)
		}
	}
	expect("a running node", 3, 2, false)
	expect("an earlier process", 3, 1, true)
	expect("a process that is not known yet", 3, 3, false)
	StateMachine{b}.Silent(2)
	expect("a silent node", 2, 2, false)
	StateMachine{b}.Down(2, nil)
	expect("a stopped node", 2, 2, true)
}
