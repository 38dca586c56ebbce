package mirror

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

var (
	simSeeds = flag.Int("seeds", 0, "how many seeds the simulation runs; 0: as many as take a few seconds")
	simSeed  = flag.Uint64("seed", 0, "run this seed only, and say what happens")
)

// usualSeeds is the number of seeds without -seeds.
var usualSeeds = 300

// TestSim runs whole clusters on networks, disks and clocks that fail as a seed says, and checks after each event that
// nothing that was promised is broken. `make sim OF=mirror SEED=n` replays one.
func TestSim(t *testing.T) {
	if *simSeed != 0 {
		runSim(t, *simSeed, true)
		return
	}
	n := *simSeeds
	if n == 0 {
		n = usualSeeds
		if testing.Short() {
			n = min(n, 40)
		}
	}
	var total simCounts
	for s := uint64(1); s <= uint64(n) && !t.Failed(); s++ {
		total.add(runSim(t, s, false))
	}
	t.Logf("%+v", total)
	if n >= 300 && !t.Failed() && (total.Elections < 100 || total.Confirmed < 10000 || total.Redelivered < 100 ||
		total.Truncated < 20 || total.Forgotten < 10 || total.Damaged < 50 || total.Compared < 50) {
		t.Error("the simulation has hardly seen anything")
	}
}

// simCounts are the totals of a run.
type simCounts struct {
	Events, Confirmed, Refused, Delivered, Redelivered, Elections, Truncated, Forgotten, Given int

	Damaged, Fetched, Compared, Yielded, Diverged, Divergent int
}

func (c *simCounts) add(d simCounts) {
	c.Events += d.Events
	c.Confirmed += d.Confirmed
	c.Refused += d.Refused
	c.Delivered += d.Delivered
	c.Redelivered += d.Redelivered
	c.Elections += d.Elections
	c.Truncated += d.Truncated
	c.Forgotten += d.Forgotten
	c.Given += d.Given
	c.Damaged += d.Damaged
	c.Compared += d.Compared
	c.Yielded += d.Yielded
	c.Diverged += d.Diverged
	c.Fetched += d.Fetched
	c.Divergent += d.Divergent
}

// A simWorld is a cluster. Its time is virtual, and all that is left to chance comes from one seed.
type simWorld struct {
	t      testing.TB
	seed   uint64
	rng    *rand.Rand
	say    bool
	now    time.Duration
	seq    int
	events simQueue
	opt    Options
	calm   bool     // no more faults
	faulty *simNode // its disk loses stored data; nil if none does
	counts simCounts

	nodes []*simNode
	conns map[[2]int]*simConn
	links map[[2]int]*simLink

	// The consensus group is taken for granted: commands of nodes that reach a majority are applied one after the
	// other, and nodes learn of the decisions later, in order.
	table   Table
	changes []Change
	grants  *LeaseTable

	queues []*simQueueState
}

func (w *simWorld) logf(format string, args ...any) {
	if w.say {
		fmt.Printf("%10.4f  %s\n", w.now.Seconds(), fmt.Sprintf(format, args...))
	}
}

func (w *simWorld) fail(format string, args ...any) {
	if !w.t.Failed() {
		w.t.Errorf("seed %d at %v: %s", w.seed, w.now, fmt.Sprintf(format, args...))
	}
}

func runSim(t testing.TB, seed uint64, say bool) simCounts {
	w := &simWorld{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), say: say,
		conns: map[[2]int]*simConn{}, links: map[[2]int]*simLink{}, grants: NewLeaseTable(0)}
	w.opt = Options{Batch: 1 + w.rng.IntN(20), MaxInFlight: 200 + w.rng.IntN(2000), RefuseAfter: 4 * time.Second}
	w.opt = w.opt.WithDefaults()
	nodes := 3 + w.rng.IntN(3)
	rams := 0
	if w.rng.IntN(2) == 0 {
		rams = 1 + w.rng.IntN(nodes-1)
	}
	for i := range nodes {
		n := &simNode{w: w, i: i, rate: 0.9 + 0.2*w.rng.Float64()}
		if i >= nodes-rams {
			n.role = RAM
		}
		w.nodes = append(w.nodes, n)
		for k := range i {
			w.conns[[2]int{k, i}] = &simConn{}
			w.links[[2]int{k, i}], w.links[[2]int{i, k}] = &simLink{}, &simLink{}
		}
	}
	if seed%2 == 0 {
		w.faulty = w.nodes[w.rng.IntN(nodes-rams)]
	}
	for q := range 1 + w.rng.IntN(2) {
		w.addQueue(q)
	}
	for _, n := range w.nodes {
		if n.i > 1 && w.rng.IntN(4) == 0 {
			w.restart(n, time.Duration(w.rng.IntN(8000))*time.Millisecond) // it joins later
		} else {
			n.start()
		}
	}
	w.watch()
	w.grant()
	w.trouble()
	w.run(10 * time.Second)
	w.heal()
	w.run(w.now + 9*time.Second)
	for before, end := -1, w.now+time.Minute; w.counts.Delivered > before && w.now < end; { // a consumer may be slow
		before = w.counts.Delivered
		w.run(w.now + time.Second)
	}
	w.finish()
	return w.counts
}

func (w *simWorld) run(until time.Duration) {
	for len(w.events) > 0 && w.events[0].at <= until && !w.t.Failed() {
		e := popEvent(&w.events)
		w.now = e.at
		e.f()
		w.counts.Events++
		for _, q := range w.queues {
			if q.dirty {
				q.check()
			}
		}
	}
	w.now = until
}

// start starts a node's process.
func (n *simNode) start() {
	n.up, n.paused, n.backlog = true, false, nil
	n.boot++
	n.lease = Lease{}
	if n == n.w.faulty && n.boot > 1 && !n.w.calm {
		n.damage()
	}
	for range n.w.queues {
		if n.boot == 1 {
			n.logs = append(n.logs, &simLog{volatil: n.role == RAM})
		}
	}
	n.w.logf("node %v starts", n.member())
	n.register()
	n.renew()
}

// register brings the node's start to the consensus group. The node begins to serve only when it has applied that
// itself: earlier decisions say nothing about this incarnation.
func (n *simNode) register() {
	if n.ready {
		return
	}
	m, w := n.member(), n.w
	w.command(n, func(t *Table) []Change {
		if n.member() != m || !n.up {
			return nil
		}
		n.loseOnlyCopies()
		changes := n.admit(t, BootInfo{Clean: n.clean, ClosedBy: n.closedBy})
		n.w.schedule(w.delay(), func() {
			if n.member() == m && n.up && !n.ready {
				n.ready = true
				n.applied = len(w.changes)
				defer n.lease.Applied(uint64(n.applied))
				for _, q := range w.queues {
					p := newSimPart(n, q)
					n.parts = append(n.parts, p)
					if d := w.table.Decision(q.id); d != nil {
						p.decided(d)
					}
				}
			}
		})
		return changes
	})
	n.later(300*time.Millisecond, n.register)
}

// admit is Table.Boot for the node's current process. The caller passes the result to simWorld.apply.
func (n *simNode) admit(t *Table, info BootInfo) []Change {
	changes := t.Boot(n.member(), n.role, info)
	n.admitted = len(n.w.changes) + len(changes)
	return changes
}

func (n *simNode) part(q *simQueueState) *simPart { return n.parts[q.n] }

// crash ends a node's process, or its power.
func (n *simNode) crash() {
	if !n.up {
		return
	}
	n.w.logf("node %v crashes", n.member())
	n.up, n.ready, n.parts, n.clean = false, false, nil, false
	for i := range n.w.nodes {
		if i != n.i {
			n.w.disconnect(n.i, i)
		}
	}
	for i, l := range n.logs {
		n.logs[i] = l.crash(n.w.rng)
	}
	for _, q := range n.w.queues {
		q.dirty = true
		if d := n.w.table.Decision(q.id); d != nil && !d.Replicated && d.Has(n.id()) && (n.role == RAM || q.volatil) {
			q.acceptLoss(q.holds(n))
		}
	}
}

// quorate reports whether a node reaches a majority.
func (w *simWorld) quorate(n *simNode) bool {
	k := 0
	for i := range w.nodes {
		if w.nodes[i].running() && w.reaches(n.i, i) {
			k++
		}
	}
	return n.running() && 2*k > len(w.nodes)
}

// command has the consensus group apply f, if n reaches it.
func (w *simWorld) command(n *simNode, f func(t *Table) []Change) {
	boot := n.boot
	w.schedule(w.delay(), func() {
		if (n != nil && n.boot != boot) || !w.quorate(n) {
			return
		}
		w.apply(f)
	})
}

func (w *simWorld) apply(f func(t *Table) []Change) {
	changes := f(&w.table)
	for _, c := range changes {
		q := w.queues[c.Group-1]
		w.logf("%s", q.describe(c.Decision))
		q.dirty = true
	}
	w.changes = append(w.changes, changes...)
	if len(changes) > 0 {
		for _, n := range w.nodes {
			w.schedule(w.delay(), n.learn)
		}
	}
}

// learn has a node apply the decisions that it has not applied yet, if it hears of them.
func (n *simNode) learn() {
	if !n.w.calm && n.applied < len(n.w.changes) && n.w.rng.IntN(20) == 0 {
		n.busyUntil = max(n.busyUntil, n.w.now+time.Duration(n.w.rng.Int64N(int64(2*LeaseGiven))))
	}
	if !n.ready || !n.w.quorate(n) || !n.w.calm && n.w.now < n.busyUntil {
		return
	}
	if len(n.w.changes)-n.applied > 1 && n.w.rng.IntN(3) == 0 { // it is sent a snapshot
		n.applied = len(n.w.changes)
		for _, p := range n.parts {
			if d := n.w.table.Decision(p.q.id); d != nil {
				p.decided(d)
			}
		}
	}
	for ; n.applied < len(n.w.changes) && n.ready; n.applied++ {
		c := n.w.changes[n.applied]
		n.parts[c.Group-1].decided(c.Decision)
	}
	n.lease.Applied(uint64(n.applied))
}

// renew renews the node's lease.
func (n *simNode) renew() {
	w, asked := n.w, n.now()
	w.command(n, func(t *Table) []Change {
		w.grants.Renew(n.id(), w.now)
		known, ok := t.Node(n.id())
		granted, admitted := known.Up && known.Member == n.member(), n.admitted
		n.later(w.delay(), func() {
			if granted {
				n.lease.Renewed(asked, uint64(admitted))
			}
			n.learn()
			for _, p := range n.parts {
				if p.serve != nil {
					p.serve.pump()
				}
			}
		})
		if ok && !known.Up && n.ready {
			return n.admit(t, BootInfo{}) // it was only cut off
		}
		return nil
	})
	n.later(LeaseRenew, n.renew)
}

// grant is the leader of the consensus group, which declares nodes dead whose leases are over.
func (w *simWorld) grant() {
	var over []NodeID
	for _, n := range w.table.nodes {
		if n.Up && w.grants.Expired(n.Node, w.now) {
			over = append(over, n.Node)
		}
	}
	if len(over) > 0 {
		w.logf("leases over: %v", over)
		w.apply(func(t *Table) []Change { return t.Down(over...) })
	}
	if n := pick(w.rng, w.nodes); !n.up && w.rng.IntN(5) == 0 {
		w.apply(func(t *Table) []Change { return t.MarkGone(n.id()) })
	}
	if w.rng.IntN(100) == 0 {
		w.grants = NewLeaseTable(w.now) // another one takes over
	}
	// Queues that no node in sync can lead any more.
	type leaderless struct {
		id GroupID
		d  *Decision
	}
	var unled []leaderless
	w.table.Leaderless(func(id GroupID, d *Decision, awaited []NodeID) bool {
		if len(awaited) == 0 {
			unled = append(unled, leaderless{id, d})
		}
		return true
	})
	for _, o := range unled {
		w.promote(w.queues[o.id-1], o.d)
	}
	for _, m := range w.table.Moves(1, 0) {
		n := w.nodes[m.From-1]
		if n.ready {
			n.do(func() {
				p := n.parts[m.Group-1]
				p.step(nil, func(_ time.Duration, out *Effects) { p.g.HandOver(m.To, out) })
			})
		}
	}
	w.schedule(200*time.Millisecond, w.grant)
}

// promote makes the best copy lead, once all nodes have shown their proofs.
func (w *simWorld) promote(q *simQueueState, d *Decision) {
	var infos []LogInfo
	for _, m := range w.table.Candidates(d) {
		n := w.nodes[m.Node-1]
		if !n.ready || !w.quorate(n) || n.member() != m {
			return
		}
		p := n.part(q)
		info := p.j.LogInfo(p.g.stored)
		info.Member, info.Live = m, len(q.holds(n))
		p.g.Describe(&info)
		infos = append(infos, info)
	}
	chosen, awaited := w.table.Choose(q.id, infos)
	if chosen == nil && len(awaited) == 0 && len(infos) > 0 {
		intact := func(p LogInfo) bool { return !p.Damaged && d.IsComplete(p.Member.Node) }
		if slices.ContainsFunc(infos, intact) {
			w.fail("queue %d asks the operator although a complete copy is intact", q.id)
		}
		w.force(w.nodes[infos[w.rng.IntN(len(infos))].Member.Node-1].part(q))
	}
	if chosen == nil {
		return
	}
	m := chosen.Member
	best := w.nodes[m.Node-1]
	w.logf("promote %v of %+v", m, infos)
	intact := func(m Member) bool { n := w.nodes[m.Node-1]; return n.role == Disk && !n.lostData(q, m) }
	if unclean := w.table.Unclean(d); !unclean && slices.ContainsFunc(d.complete(), intact) {
		w.counts.Compared++
	} else {
		there := slices.Clone(q.holds(best))
		if unclean && !d.Policy.PromoteStale && !q.damaged {
			q.compare(best, there)
		}
		if unclean {
			q.acceptLoss(best.part(q).storedMessages()) // its disk may still fail to store the others
		} else {
			q.owe(d, there)
		}
		q.goOnWith(there, !unclean)
	}
	w.apply(func(t *Table) []Change { return t.Promote(q.id, m, chosen.End(), d.Version) })
}

// force is the operator's choice of a copy.
func (w *simWorld) force(p *simPart) {
	q, info := p.q, p.j.LogInfo(p.g.stored)
	d, m := w.table.Decision(q.id), p.n.member()
	if d == nil {
		return
	}
	p.g.Describe(&info)
	end := info.End()
	if end.Damaged {
		end.Last = 0
	}
	w.logf("choose %v", m)
	there := slices.Clone(q.holds(p.n))
	q.owe(d, there)
	q.goOnWith(there, true)
	w.apply(func(t *Table) []Change { return t.Force(q.id, m, end, d.Version) })
}
