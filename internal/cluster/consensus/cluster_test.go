package consensus

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/mirror"
)

// Every node's proposals are applied once, in the same order everywhere, even if leaders stop meanwhile.
func TestProposals(t *testing.T) { bubble.Run(t, testProposals) }

func testProposals(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
	var writers sync.WaitGroup
	stop := make(chan struct{})
	var mu sync.Mutex
	var taken []string
	write := func(n *node, g *Group, life int) {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			entry := fmt.Sprintf("%s.%d.%d", n.id, life, i)
			_, err := g.Propose(w.ctx, Define([]byte(entry)))
			if errors.Is(err, ErrClosed) || errors.Is(err, ErrUnsure) || errors.Is(err, ErrNoMajority) {
				return // the node was stopped
			}
			if err != nil {
				t.Error(err)
				return
			}
			mu.Lock()
			taken = append(taken, entry)
			mu.Unlock()
		}
	}
	for _, n := range w.nodes {
		g := n.group.Load()
		for range 4 {
			writers.Go(func() { write(n, g, 0) })
		}
	}
	for life := range 2 {
		n := w.leader()
		w.stop(n)
		w.propose(w.running()[0], Define(fmt.Append(nil, "without a node ", life)))
		w.start(n)
		g := n.group.Load()
		w.propose(n)
		writers.Go(func() { write(n, g, life+1) })
	}
	close(stop)
	writers.Wait()
	for _, n := range w.nodes {
		end := "end of " + n.id.String()
		w.propose(n, Define([]byte(end))) // afterwards it has all earlier decisions
		for _, other := range w.nodes {
			if other.group.Load().Valid() && !slices.Contains(other.defs.all(), end) {
				t.Errorf("a node that may serve clients does not know what others count on")
			}
		}
	}
	want := w.nodes[2].defs.all()
	counts := map[string]int{}
	for _, e := range want {
		counts[e]++
	}
	for _, e := range taken {
		if counts[e] < 1 {
			t.Errorf("%s is missing", e)
		}
	}
	for _, n := range w.nodes {
		w.until(n, func() bool { return len(n.defs.all()) == len(want) })
		if !slices.Equal(n.defs.all(), want) {
			t.Error("the nodes have applied different entries")
		}
	}
}

// What the appending node assigns is part of the log, whichever node has proposed the entry.
func TestAssign(t *testing.T) { bubble.Run(t, testAssign) }

func testAssign(t *testing.T) {
	numbered := Define([]byte("number ?"))
	w := newWorld(t, mirror.Disk, mirror.Disk)
	for _, n := range w.nodes {
		w.propose(n, numbered, numbered)
	}
	want := []string{"number 0", "number 1", "number 2", "number 3"}
	for _, n := range w.nodes {
		w.propose(n)
		if !slices.Equal(n.defs.all(), want) {
			t.Errorf("a member has %q", n.defs.all())
		}
	}
	dir, replayed := t.TempDir(), new(list)
	s, err := OpenStandalone(machine.OS.Disk, dir, new(list), quiet)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.Propose(true, numbered, numbered)
	s, err = OpenStandalone(machine.OS.Disk, killed(t, dir), replayed, quiet)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if !slices.Equal(replayed.all(), want[:2]) {
		t.Errorf("a single node has %q", replayed.all())
	}
}

// A node that cannot apply an entry applies nothing more and loses its lease, even as the leader. The others continue.
func TestCannotApply(t *testing.T) { bubble.Run(t, testCannotApply) }

func testCannotApply(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
	odd := w.leader()
	other := w.nodes[(slices.Index(w.nodes, odd)+1)%3]
	odd.defs.mu.Lock()
	odd.defs.unknown = "new"
	odd.defs.mu.Unlock()
	w.propose(other, Define([]byte("new")), Define([]byte("same entry")))
	w.propose(other, Define([]byte("next entry")))
	g := odd.group.Load()
	valid := g.Valid()
	w.poll(func() bool { return g.state.faulted() != nil }) // a node whose disk hangs has not even got the entry
	if valid || g.Valid() || len(odd.defs.all()) > 0 || g.raft.Snapshot().Error() == nil {
		t.Errorf("the node continues: lease %v, entries %q", valid || g.Valid(), odd.defs.all())
	}
	if got := other.defs.all(); len(got) != 3 {
		t.Errorf("the other nodes have %q", got)
	}
}

// After all three nodes have stopped, any two continue with the decided state. A minority returns an error.
func TestRestart(t *testing.T) { bubble.Run(t, testRestart) }

func testRestart(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.RAM)
	w.propose(w.nodes[1], Define([]byte("a")), create(7, mirror.All, 2))
	_, err := w.nodes[2].group.Load().Propose(w.ctx, Define([]byte("no")), create(8, mirror.Single, 1))
	if err == nil || err.Error() != "as you wish" {
		t.Errorf("error %v", err)
	}
	for _, n := range w.nodes {
		w.stop(n)
	}
	w.start(w.nodes[2])
	ctx, stop := context.WithCancel(w.ctx)
	stop()
	if _, err := w.nodes[2].group.Load().Propose(ctx, Define([]byte("alone"))); !errors.Is(err, ErrNoMajority) {
		t.Errorf("error %v, want %v", err, ErrNoMajority)
	}
	w.start(w.nodes[1])
	for _, n := range w.nodes[1:] {
		w.propose(n, Define([]byte("b")))
	}
	n := w.nodes[2]
	w.until(n, func() bool { return len(n.defs.all()) == 4 })
	if got := n.defs.all(); !slices.Equal(got, []string{"a", "create 7 1 2", "b", "b"}) {
		t.Errorf("the definitions are %q", got)
	}
	g := n.group.Load()
	if d := g.Decision(7); d == nil || len(d.Targets) != 3 || g.Decision(8) != nil {
		t.Errorf("decisions: %+v, %+v", d, g.Decision(8))
	}
}

// A node that was down for longer than the log goes back gets a snapshot.
func TestSnapshot(t *testing.T) { bubble.Run(t, testSnapshot) }

func testSnapshot(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
	away := w.nodes[2]
	w.stop(away)
	w.propose(w.nodes[0], Define([]byte("a")), create(1, mirror.All, 1))
	for _, n := range w.nodes[:2] {
		w.propose(n, Define([]byte("b")))
		r := n.group.Load().raft
		c := r.ReloadableConfig()
		c.TrailingLogs = 0
		if err := errors.Join(r.ReloadConfig(c), r.Snapshot().Error()); err != nil {
			t.Fatal(err)
		}
	}
	w.start(away)
	w.propose(away, Define([]byte("c")))
	got := away.defs.all()
	away.defs.mu.Lock()
	if !slices.Equal(got, []string{"a", "create 1 1 1", "b", "b", "c"}) || away.defs.restored == 0 {
		t.Errorf("the definitions are %q, after %d snapshots", got, away.defs.restored)
	}
	away.defs.mu.Unlock()
	away.queue.mu.Lock()
	defer away.queue.mu.Unlock()
	if d := away.queue.queues[1]; d == nil || !d.Has(3) {
		t.Errorf("the node was told %+v of the queue", d)
	}
}

// The group remembers a node's latest incarnation, even when no running process has seen it.
func TestCopied(t *testing.T) { bubble.Run(t, testCopied) }

func testCopied(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
	n := w.nodes[2]
	old := n.net.Self()
	w.stop(n)
	w.start(n)
	w.propose(n)
	w.stop(w.nodes[1])
	w.start(w.nodes[1])
	g := w.nodes[1].group.Load()
	w.propose(w.nodes[1])
	if err := g.Admit(n.net.Self()); err != nil {
		t.Errorf("the node itself is refused: %v", err)
	}
	if err := g.Admit(old); !errors.As(err, new(cluster.Refused)) {
		t.Errorf("a former start is admitted: %v", err)
	}
	copied, err := cluster.Listen(cluster.Options{
		Machine: bubble.Machine(t),
		Self:    old, Keys: cluster.Keys{Secret: "a secret of the tests alone"}, Listen: "127.0.0.1:0",
		Handler: &node{},
		Log:     g.log,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer copied.Close()
	_, err = copied.Identify(w.ctx, w.nodes[1].net.Addr().String())
	if err == nil || !strings.Contains(err.Error(), "restored or copied") {
		t.Errorf("the copy gets the answer %v", err)
	}
}

// A copy passes CatchUp as a restored node if the original has no link at that moment. If the original then gets its
// link first, the copy is refused, and does not wait for ever.
func TestCopyThatPassedAsRestored(t *testing.T) { bubble.Run(t, testCopyThatPassedAsRestored) }

func testCopyThatPassedAsRestored(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk)
	other, original := w.nodes[0], w.nodes[1]
	w.stop(original)
	copied := &node{t: t, dir: killed(t, original.dir), role: mirror.Disk}
	w.start(original)
	if err := original.group.Load().Started(w.ctx); err != nil {
		t.Fatal(err)
	}
	w.until(other, func() bool { return other.net.Reaches(original.id) })
	// Raises the number of starts, as CatchUp would.
	if _, err := cluster.OpenIdentity(machine.OS.Disk, copied.dir); err != nil {
		t.Fatal(err)
	}
	w.nodes[1] = copied
	w.start(copied)
	defer w.stop(copied)
	if err := copied.group.Load().Started(w.ctx); !errors.Is(err, cluster.Copied(copied.id)) {
		t.Errorf("the copy gets the answer %v", err)
	}
	w.propose(original)
}

// Others take over the queues of a disconnected node only when it may no longer deliver. Later it rejoins.
func TestLease(t *testing.T) { bubble.Run(t, testLease) }

func testLease(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
	cut := w.leader()
	other := w.nodes[(slices.Index(w.nodes, cut)+1)%3]
	number := mirror.NodeID(slices.Index(w.nodes, cut) + 1)
	g := cut.group.Load()
	leads := func(q mirror.GroupID) bool { return other.group.Load().Decision(q).Leader.Node == number }
	var mirrored, single mirror.GroupID
	for mirrored == 0 || !leads(mirrored) || !leads(single) { // again if a disk that hangs has cost the node its lease
		mirrored, single = single+1, single+2
		w.until(cut, g.Valid)
		w.propose(cut, create(mirrored, mirror.All, number), create(single, mirror.Single, number))
		w.propose(other)
	}
	// Refused connections would show that the process has ended.
	silent, err := bubble.Machine(t).Network.Listen(net.ListenConfig{}, "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	redirect := func() {
		for _, n := range w.nodes {
			n.net.Link(cut.id, silent.Addr().String())
		}
	}
	redirect()
	cut.net.Close()
	redirecting, stopRedirecting := context.WithCancel(t.Context())
	var redirector sync.WaitGroup
	redirector.Go(func() { // a node that has just joined may still learn the real address
		for ; redirecting.Err() == nil; time.Sleep(time.Millisecond) {
			redirect()
		}
	})
	w.until(other, func() bool { return !leads(mirrored) })
	stopRedirecting()
	redirector.Wait()
	if g.Valid() {
		t.Error("two nodes may deliver")
	}
	if d := other.group.Load().Decision(single); d.Leader.Node != 0 {
		t.Errorf("a queue is led by a node that does not have it: %+v", d)
	}
	w.stop(cut)
	w.start(cut)
	w.until(other, func() bool { return leads(single) })
	w.until(cut, cut.group.Load().Valid)
	w.propose(cut)
	cut.defs.mu.Lock()
	defer cut.defs.mu.Unlock()
	// A disk that hangs for seconds costs any node its lease, at any time. So there may be further silences.
	nodeEvents := cut.defs.nodeEvents
	want := []string{"restarted 1.1", "restarted 2.1", "restarted 3.1", fmt.Sprintf("restarted %d.2", number)}
	got := slices.DeleteFunc(slices.Clone(nodeEvents), func(s string) bool { return strings.HasPrefix(s, "silent") })
	if !slices.Equal(got, want) {
		t.Fatalf("definitions were told %q, want %q and silences", nodeEvents, want)
	}
	between := nodeEvents[slices.Index(nodeEvents, want[2]):slices.Index(nodeEvents, want[3])]
	if !slices.Contains(between, fmt.Sprint("silent ", number)) {
		t.Errorf("definitions were told %q, and not that node %d was silent before its restart", nodeEvents, number)
	}
}

// A node without a lease counts as stopped only after silentFor.
func TestSilentNodeStops(t *testing.T) { bubble.Run(t, testSilentNodeStops) }

func testSilentNodeStops(t *testing.T) {
	w := newWorld(t, mirror.Disk)
	n := w.nodes[0]
	g := n.group.Load()
	g.changeLease(func(*mirror.Lease) { g.retired = true }) // it asks for no readmission
	w.propose(n, newCommand(silent, 1))
	c := g.currentLeaderLoop(nil)
	for _, want := range []string{"silent 1", "silent 1", "down 1"} {
		c.checkNodes()
		n.defs.mu.Lock()
		if got := n.defs.nodeEvents[len(n.defs.nodeEvents)-1]; got != want {
			t.Errorf("definitions were told %q, want %q", got, want)
		}
		n.defs.mu.Unlock()
		c.downSince[1] -= silentFor * 2 / 3
	}
}

// A node that is readmitted before the next check has a whole lease period to request a renewal, like any other.
func TestReadmittedAtOnce(t *testing.T) { bubble.Run(t, testReadmittedAtOnce) }

func testReadmittedAtOnce(t *testing.T) {
	w := newWorld(t, mirror.Disk)
	g := w.nodes[0].group.Load()
	g.changeLease(func(*mirror.Lease) { g.retired = true }) // it asks for no readmission by itself
	c := g.currentLeaderLoop(nil)
	c.checkNodes()
	c.leases, c.checkedAt = mirror.NewLeaseTable(w.now()-mirror.LeaseGiven), w.now() // all leases are over
	c.checkNodes()
	if err := g.boot(w.ctx, unclean); err != nil {
		t.Fatal(err)
	}
	began := w.now()
	c.checkNodes()
	if c.leases.Expired(1, began) && g.Up(1) { // on a slow machine the group's own leader may end the new lease
		t.Error("the lease from before the readmission still counts")
	}
}

// A node that is not admitted gets the reason.
func TestRefused(t *testing.T) { bubble.Run(t, testRefused) }

func testRefused(t *testing.T) {
	w := newWorld(t, mirror.Disk)
	n := &node{t: t, dir: t.TempDir(), name: w.nodes[0].id.String()}
	w.nodes = append(w.nodes, n)
	w.start(n)
	defer w.stop(n)
	err := n.group.Load().Started(w.ctx)
	if !errors.As(err, new(cluster.Refused)) || !strings.Contains(err.Error(), "a name of its own") {
		t.Errorf("error %v", err)
	}
}

// If two nodes reach the third one but not each other, one of them serves nothing until their link is back.
func TestPartitioned(t *testing.T) { bubble.Run(t, testPartitioned) }

func testPartitioned(t *testing.T) {
	for _, withLeader := range []bool{false, true} {
		w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
		leader := w.leader()
		rest := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n == leader })
		a, b, third := rest[0], rest[1], leader
		if withLeader {
			a, third = leader, a
		}
		number := func(n *node) mirror.NodeID { return mirror.NodeID(slices.Index(w.nodes, n) + 1) }
		w.propose(leader, create(1, mirror.All, number(b)))
		g, term := third.group.Load(), leader.group.Load().raft.CurrentTerm()
		a.cut.Store(&b.id)
		b.cut.Store(&a.id)
		a.net.Unlink(b.id)
		b.net.Unlink(a.id)
		var isolated *node
		w.until(third, func() bool {
			// On a slow machine b may lead the group by now, and the leader ranks first.
			isolated = b
			if g.raft.CurrentTerm() != term && !g.Up(number(a)) {
				isolated = a
			}
			return !g.Up(number(isolated))
		})
		if isolated.group.Load().Valid() || g.Decision(1).Leader.Node == number(isolated) {
			t.Error("the node that is isolated may serve a queue")
		}
		a.cut.Store(nil)
		b.cut.Store(nil)
		a.net.Link(b.id, b.net.Addr().String())
		b.net.Link(a.id, a.net.Addr().String())
		w.until(third, func() bool { return g.Up(number(isolated)) && isolated.group.Load().Valid() })
	}
}

// A RAM node cannot be the first of a cluster, and gets a refusal.
func TestFirstNode(t *testing.T) {
	refusals := map[mirror.Role]string{
		mirror.Disk: "", mirror.RAM: "must be a disk node", mirror.Witness: "must be a disk node",
	}
	for role, want := range refusals {
		var r registry
		_, err := r.boot(cluster.Identity{}, role, "warren@mq1", "", &mirror.Table{})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v: %v, want %q", role, err, want)
		}
	}
}

// A disk node may become a RAM node only when other disk nodes have its durable queues, because it would lose them.
func TestChangeOfRole(t *testing.T) {
	var r registry
	table := &mirror.Table{}
	one, two := cluster.Identity{Node: cluster.NewID(), Start: 1}, cluster.Identity{Node: cluster.NewID(), Start: 1}
	boot := func(who cluster.Identity, role mirror.Role, name string) error {
		n, err := r.boot(who, role, name, "", table)
		if err == nil {
			table.Boot(n.Member(), role, mirror.BootInfo{Clean: true})
		}
		return err
	}
	if err := errors.Join(boot(one, mirror.Disk, "one"), boot(two, mirror.Disk, "two")); err != nil {
		t.Fatal(err)
	}
	table.Create(1, &mirror.Policy{}, 2)
	two.Start++
	err := boot(two, mirror.RAM, "two")
	if err == nil || !strings.Contains(err.Error(), "the messages of some durable queues (1)") {
		t.Errorf("the node that has a queue becomes a RAM node: %v", err)
	}
	if err := boot(two, mirror.Disk, "two"); err != nil {
		t.Errorf("it starts as it was: %v", err)
	}
	table.Delete(1)
	two.Start++
	if err := boot(two, mirror.RAM, "two"); err != nil {
		t.Errorf("without the queue it becomes a RAM node: %v", err)
	}
}

// There are five voters. One that leaves is replaced, and a removed node cannot return.
func TestMembers(t *testing.T) { bubble.Run(t, testMembers) }

func testMembers(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.RAM, mirror.RAM, mirror.RAM, mirror.RAM)
	witness := w.join(mirror.Witness)
	votes := func(n *node) bool {
		all := w.running()[0].group.Load().Nodes()
		i := slices.IndexFunc(all, func(s Status) bool { return s.Who.Node == n.id })
		return i >= 0 && all[i].Voter
	}
	w.until(witness, func() bool { return votes(witness) && w.voters() == maxVoters })

	some := w.nodes[1].group.Load()
	w.until(w.nodes[2], w.nodes[2].group.Load().Valid)
	if err := some.Forget(w.ctx, w.nodes[2].id); err == nil || !strings.Contains(err.Error(), "is running") {
		t.Errorf("a running node is removed: %v", err)
	}
	if err := w.nodes[0].group.Load().Leave(w.ctx); err == nil || !strings.Contains(err.Error(), "last disk node") {
		t.Errorf("the last disk node leaves: %v", err)
	}
	gone := w.leader()
	for ; gone == w.nodes[0]; gone = w.leader() {
		gone.group.Load().raft.LeadershipTransfer().Error() // on a slow machine it may take several tries
	}
	if err := gone.group.Load().Leave(w.ctx); err != nil {
		t.Fatal(err)
	}
	self := gone.net.Self()
	w.stop(gone)
	w.until(w.nodes[0], func() bool { return w.voters() == maxVoters })
	w.until(w.nodes[0], func() bool { return w.nodes[0].group.Load().Admit(self) != nil })
}

// hang blocks writes to a node's log until the returned function is called.
func (n *node) hang(t *testing.T) (goOn func()) {
	s := n.group.Load().store
	s.mu.Lock()
	goOn = sync.OnceFunc(s.mu.Unlock)
	t.Cleanup(goOn) // or the node would not stop
	return goOn
}

// A leader whose disk hangs lets another node lead.
func TestSlowLeader(t *testing.T) { bubble.Run(t, testSlowLeader) }

func testSlowLeader(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
	slow := w.leader()
	other := w.nodes[(slices.Index(w.nodes, slow)+1)%3]
	goOn := slow.hang(t)
	w.propose(other, Define([]byte("a"))) // returns after the slow node, which has yet to apply it, has lost its lease
	if slow.group.Load().Valid() {
		t.Error("a node that does not know what is decided may serve clients")
	}
	goOn()
	w.until(slow, slow.group.Load().Valid)
}

// Nodes keep their leases while their disks are slow to write entries.
func TestLeaseWhileDeciding(t *testing.T) { bubble.Run(t, testLeaseWhileDeciding) }

func testLeaseWhileDeciding(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
	for {
		leader := w.leader()
		var goOn []func()
		for _, n := range w.nodes {
			w.until(n, n.group.Load().Valid)
			if n != leader {
				goOn = append(goOn, n.hang(t))
			}
		}
		proposed := make(chan error)
		go func() { // ends when the others continue
			_, err := leader.group.Load().Propose(w.ctx, Define([]byte("a")))
			proposed <- err
		}()
		enough := w.now() + 2*mirror.LeaseHeld
		renewed := func(n *node) bool { return time.Duration(n.group.Load().until.Load()) > enough }
		valid := func(n *node) bool { return n.group.Load().Valid() }
		// On a slow machine an election may be due, which needs the disks; or a disk may hang before it has written the
		// decided entries.
		kept := func() bool {
			return leader.group.Load().raft.State() == raft.Leader && valid(w.nodes[0]) && valid(w.nodes[1]) &&
				valid(w.nodes[2])
		}
		all := func() bool { return renewed(w.nodes[0]) && renewed(w.nodes[1]) && renewed(w.nodes[2]) }
		for !all() && kept() && w.ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		done := all()
		for _, f := range goOn {
			f()
		}
		if err := <-proposed; err != nil {
			t.Fatal(err)
		}
		if done {
			return
		}
	}
}
