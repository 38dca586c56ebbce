package consensus

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/mirror"
)

func TestGatherer(t *testing.T) {
	const ms, most = time.Millisecond, 10 * time.Millisecond
	for _, tt := range []struct {
		name          string
		last, waiting int             // items in the last commit, and items that wait at its end
		arrivals      []time.Duration // after the last commit
		want          int
		at            time.Duration // on the fake clock
	}{
		{"a single client never waits", 1, 0, []time.Duration{ms}, 1, ms},
		{"the wait ends with the last client", 3, 0, []time.Duration{ms, 2 * ms, 3 * ms}, 3, 3 * ms},
		{"clients that took turns are joined", 1, 1, []time.Duration{2 * ms}, 2, 2 * ms},
		{"a client does not return", 3, 0, []time.Duration{ms, 2 * ms}, 2, most},
		{"nobody waits after a pause", 3, 0, []time.Duration{2 * most}, 1, 2 * most},
		{"the commit is full", 1, 7, nil, 5, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := gatherer[int]{items: make(chan int, maxGathered), size: func(n int) int { return n }, maxBytes: 5}
				for range tt.waiting {
					g.items <- 1
				}
				began := time.Now()
				g.committed(tt.last, most)
				for _, at := range tt.arrivals {
					time.AfterFunc(at, func() { g.items <- 1 })
				}
				if got := len(g.gather(<-g.items)); got != tt.want || time.Since(began) != tt.at {
					t.Errorf("%d items after %v, want %d after %v", got, time.Since(began), tt.want, tt.at)
				}
			})
		})
	}
}

// The leader finds out for a proposer that all nodes have applied a change. If a node is slow, the proposer asks for
// itself, and still waits for that node.
func TestReceipt(t *testing.T) { bubble.Run(t, testReceipt) }

func testReceipt(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
	roles := func() (leader, proposer, third *node) {
		i := slices.Index(w.nodes, w.leader())
		return w.nodes[i], w.nodes[(i+1)%3], w.nodes[(i+2)%3]
	}
	for asked := true; asked; { // on a busy machine any node may be slow
		leader, proposer, _ := roles()
		before := leader.askedIfApplied.Load()
		w.propose(proposer, Define([]byte("quick")))
		asked = leader.askedIfApplied.Load() > before
	}
	_, proposer, slow := roles()
	goOn := slow.hang(t)
	before := slow.askedIfApplied.Load()
	lacks := make(chan bool, 1)
	go func() { // ends when the slow node continues, or has lost its lease
		_, err := proposer.group.Load().Propose(w.ctx, Define([]byte("slow")))
		lacks <- err == nil && slow.group.Load().Valid() && !slices.Contains(slow.defs.all(), "slow")
	}()
	wait.Until(t, "the proposer asks", func() bool { return slow.askedIfApplied.Load() >= before+2 || len(lacks) > 0 })
	goOn()
	if <-lacks {
		t.Error("a change is answered that a node with a lease has not applied")
	}
}
