package replica

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/mirror"
)

var (
	simSeeds = flag.Int("seeds", 10, "how many seeds TestSimMerge runs")
	simSeed  = flag.Uint64("seed", 0, "run this seed only, and say what happens")
)

func (c *crowd) logf(format string, args ...any) {
	if *simSeed != 0 {
		fmt.Printf("%9.4f  %s\n", time.Since(c.begun).Seconds(), fmt.Sprintf(format, args...))
	}
}

// show prints an event of a replica, or its effects.
func (c *crowd) show(p *replica, what any) {
	s := fmt.Sprintf("%9.4f    %v queue %d", time.Since(c.begun).Seconds(), p.r.self, p.id)
	switch x := what.(type) {
	case *event:
		s += fmt.Sprintf(" event %d node=%v number=%d", x.kind, x.node, x.number)
		if x.kind == received {
			s += fmt.Sprintf(" from %v: %v %+v", x.from, x.m.Kind, x.m)
		}
	case *mirror.Effects:
		for _, e := range x.List {
			s += fmt.Sprintf(" %v(last=%d)", e.Do, e.Last)
			if e.Do == mirror.Send {
				s += fmt.Sprintf(" to %d: %v %+v", e.To, e.Message.Kind, e.Message)
			}
		}
	}
	fmt.Println(s)
}

// All three disks are damaged at random, and one may be from a snapshot. No message is given up that is still
// readable on any of them.
func TestSimMerge(t *testing.T) {
	first, last := cmp.Or(*simSeed, 1), cmp.Or(*simSeed, uint64(*simSeeds))
	if testing.Short() {
		last = first
	}
	salvaged, inDoubt, repeated := 0, 0, 0
	defer func() { trace = nil }()
	for seed := first; seed <= last && !t.Failed(); seed++ {
		synctest.Test(t, func(t *testing.T) {
			c, settled := newLogCluster(t, seed), 0
			rng := rand.New(rand.NewPCG(seed, 1)) // the world's numbers depend on the order of its goroutines
			var past *storetest.Disk              // of node 2
			for range 1 + rng.IntN(4) {
				if past == nil && rng.IntN(6) == 0 {
					past = c.nodes[1].disk.Crash(1)
				}
				c.publish(20+rng.IntN(200), 16+rng.IntN(10_000))
				if rng.IntN(2) == 0 {
					settled += 1 + rng.IntN(20)
					c.settle(1, settled)
				}
				c.handOver(mirror.NodeID(1 + rng.IntN(3)))
			}
			outdated := 0              // copies that look intact, and are not
			behind := rng.IntN(3) == 0 // the copy of node 1
			if behind {
				outdated++
				if rng.IntN(2) == 0 {
					c.handOver(1)
					c.crashAhead(1, unconfirmedMessages(1+rng.IntN(30)))
				} else {
					c.handOver(2)
					c.nodes[0].stop(true)
					time.Sleep(5 * time.Second)
				}
				c.publish(1+rng.IntN(50), 100)
			}
			var readable []int
			c.restart(func() {
				if *simSeed != 0 {
					trace = c.show
				}
				for _, n := range c.nodes {
					faults := 1 + rng.IntN(5)
					if n.id == 1 && behind {
						faults = rng.IntN(2)
					}
					if n.id == 2 && past != nil {
						c.logf("node 2 is from a snapshot")
						n.disk, faults = past, rng.IntN(2)
					}
					for range faults {
						c.logf("on node %d, %s", n.id, n.disk.Damage(uint64(rng.IntN(1<<30)), n.disk.Crash(1)))
					}
					s, _, err := store.Open(n.disk.Crash(1), "data", storeOptions())
					if err != nil {
						t.Fatal(err)
					}
					ids := readAll(s.Queue(1))
					c.logf("node %d can read %s, and misses %v", n.id, spans(ids), s.Queue(1).Missing())
					readable = append(readable, ids...)
					if q := s.Queue(1); q.Missing() == nil && (q.Last() == 0 || n.disk == past) {
						outdated++
					}
					s.Close()
				}
			})
			c.handOver(mirror.NodeID(1 + rng.IntN(3)))
			count := map[int]int{}
			for _, id := range append(c.finish(), c.salvaged...) {
				count[id]++
				if count[id] > 1 {
					repeated++
				}
			}
			salvaged += len(c.salvaged)
			inDoubt += len(c.inDoubt)
			for _, id := range readable {
				// With two outdated copies the third may be unable to show its commits.
				excused := outdated >= 2 && slices.Contains(c.inDoubt, id)
				if id > settled && id < unconfirmed && count[id] == 0 && !excused {
					t.Fatalf("seed %d: message %d is lost; salvaged: %s", seed, id, spans(c.salvaged))
				}
			}
		})
	}
	t.Logf("%d messages salvaged, %d in doubt, %d repeated", salvaged, inDoubt, repeated)
}
