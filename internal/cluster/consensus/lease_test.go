package consensus

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/mirror"
)

// stall blocks the calls of Decided until the returned function is called.
func (e *engine) stall(t *testing.T) (goOn func()) {
	e.mu.Lock()
	goOn = sync.OnceFunc(e.mu.Unlock)
	t.Cleanup(goOn) // or the node would not stop
	return goOn
}

// follower returns a running node that does not lead the group.
func (w *world) follower() *node {
	leader, all := w.leader(), w.running()
	return all[(slices.Index(all, leader)+1)%len(all)]
}

// Nodes get leases while their queues are busy with a failover.
func TestLeaseDuringFailover(t *testing.T) { bubble.Run(t, testLeaseDuringFailover) }

func testLeaseDuringFailover(t *testing.T) {
	for range 20 { // an attempt fails if the machine is so slow that an election is due, or the queues count as stuck
		if leasesDuringFailover(t) {
			return
		}
	}
	t.Error("the leases are not renewed")
}

func leasesDuringFailover(t *testing.T) bool {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
	w.propose(w.nodes[0], create(1, mirror.All, 0))
	failed := w.follower()
	number := failed.group.Load().Self().Node
	for _, n := range w.nodes {
		defer w.stop(n)
		if n != failed {
			defer n.queue.stall(t)()
		}
	}
	w.stop(failed)
	end := w.now() + 2*appliesWithin
	all := func(is func(*Group) bool) bool {
		lacks := func(n *node) bool { return !is(n.group.Load()) }
		wait.Until(t, "it ends", func() bool { return w.now() > end || !slices.ContainsFunc(w.running(), lacks) })
		return w.now() <= end
	}
	down := all(func(g *Group) bool { return !g.Up(number) })
	asked := w.now()
	return down && all(func(g *Group) bool { return time.Duration(g.until.Load()) > asked+mirror.LeaseHeld })
}

// A node keeps its lease while it lacks the latest entries, and while an entry holds its state's mutex.
func TestLeaseOfBusyNode(t *testing.T) {
	for range 20 { // an attempt fails if the machine is so slow that the node counts as stuck
		w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
		busy, leader := w.follower().group.Load(), w.leader().group.Load()
		busy.state.mu.Lock()
		_, err := leader.Propose(w.ctx)
		asked := w.now()
		renewed := func() bool { return time.Duration(busy.until.Load()) > asked+mirror.LeaseHeld }
		wait.Until(t, "it ends", func() bool { return renewed() || w.now() > asked+2*appliesWithin })
		ok := err == nil && renewed()
		busy.state.mu.Unlock()
		for _, n := range w.nodes {
			w.stop(n)
		}
		if ok {
			return
		}
	}
	t.Error("the lease is not renewed")
}

// A node that was down has no lease until its queues know that, although the leader has granted a lease.
func TestNoLeaseBeforeQueuesAreDeposed(t *testing.T) {
	bubble.Run(t, testNoLeaseBeforeQueuesAreDeposed)
}

func testNoLeaseBeforeQueuesAreDeposed(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
	n, leader := w.follower(), w.leader().group.Load()
	g := n.group.Load()
	self := g.Self().Node
	w.propose(n, create(1, mirror.All, self))
	admitted := func() uint64 { return leader.state.nodes().find(g.self.Node).Admitted }
	first := admitted()
	goOn := n.queue.stall(t)
	if _, err := leader.Propose(w.ctx, newCommand(silent, uint64(self))); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the node is readmitted", func() bool { return admitted() > first })
	readmitted := w.now()
	for range 3 {
		g.renew()
	}
	if time.Duration(g.until.Load()) > readmitted+mirror.LeaseHeld {
		t.Error("the node has a new lease, and still believes that it leads its queue")
	}
	goOn()
	w.until(n, func() bool { return time.Duration(g.until.Load()) > readmitted+mirror.LeaseHeld })
}

// The leader grants no lease to a node that its entry in flight marks as down.
func TestNoLeaseForFailingNode(t *testing.T) { bubble.Run(t, testNoLeaseForFailingNode) }

func testNoLeaseForFailingNode(t *testing.T) {
	w := newWorld(t, mirror.Disk)
	g := w.nodes[0].group.Load()
	c := &leaderLoop{g: g, leases: mirror.NewLeaseTable(0), renewedAt: map[mirror.NodeID]time.Duration{},
		lastRenewals: map[mirror.NodeID]renewalState{}}
	if err := c.renew(g.renewal()).err; err != nil {
		t.Fatal(err)
	}
	c.failing = []uint64{uint64(g.Self().Node)}
	if c.renew(g.renewal()).err == nil {
		t.Error("the lease is renewed")
	}
}

// A restarted node is admitted only after it has replayed the log, and asks for leases while it opens its queues.
func TestAdmissionAfterReplay(t *testing.T) { bubble.Run(t, testAdmissionAfterReplay) }

func testAdmissionAfterReplay(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
	w.propose(w.nodes[0], create(1, mirror.All, 0))
	n := w.follower()
	former, term := n.group.Load().Self(), n.group.Load().raft.CurrentTerm()
	w.stop(n)
	var replay, load func()
	n.prepare = func() {
		load = n.queue.stall(t)
		n.defs.mu.Lock()
		replay = sync.OnceFunc(n.defs.mu.Unlock)
		t.Cleanup(replay)
	}
	w.start(n)
	other := w.nodes[(slices.Index(w.nodes, n)+1)%3]
	g, started := other.group.Load(), n.group.Load()
	wait.Until(t, "the node has the log", func() bool { return started.raft.CommitIndex() > 0 })
	for range 100 { // much more than an admission takes
		ctx, stop := context.WithTimeout(w.ctx, time.Second)
		_, err := g.Propose(ctx)
		stop()
		if err != nil {
			break
		}
	}
	elected := func() bool { return g.raft.CurrentTerm() != term } // on a slow machine; that ends the node's waits
	admitted := func() bool {
		return slices.ContainsFunc(g.Registry(), func(o Node) bool {
			return o.Number == former.Node && o.Member() != former
		})
	}
	if admitted() && !elected() {
		t.Error("the node is admitted during its replay")
	}
	for _, o := range w.nodes {
		o.renewals.Clear()
	}
	replay()
	wait.Until(t, "the node is admitted", func() bool { return admitted() || elected() })
	wait.Until(t, "the node renews its lease", func() bool {
		return elected() || slices.ContainsFunc(w.nodes, func(o *node) bool {
			_, asked := o.renewals.Load(n.id)
			return asked
		})
	})
	load()
	w.until(n, started.Valid)
}

// The leaders of many queues move with one request to each node, and the next round waits for them.
func TestMovesInRounds(t *testing.T) { bubble.Run(t, testMovesInRounds) }

func testMovesInRounds(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk)
	g := w.leader().group.Load()
	near := w.follower().group.Load().Self().Node
	var commands []Command
	for q := range mirror.GroupID(3 * maxMoves) {
		commands = append(commands, create(q+1, mirror.All, near))
	}
	w.propose(w.nodes[0], commands...)
	var round moveRound
	if !g.move(w.ctx, &round) || len(round.moves) > 0 {
		t.Errorf("%d moves have begun right after the declarations", len(round.moves))
	}
	round.resumes = 0
	if !g.move(w.ctx, &round) || len(round.moves) != maxMoves {
		t.Fatalf("%d moves have begun", len(round.moves))
	}
	round.ends = w.now() + time.Hour
	first := &round.moves[0]
	if !g.move(w.ctx, &round) || first != &round.moves[0] {
		t.Error("a round has begun before the end of the previous round")
	}
}
