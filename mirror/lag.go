package mirror

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Limits for slow nodes.
const (
	// A write is late if it takes lateFactor times as long as on half of the nodes, and lateMin longer. lateMin
	// exceeds the longest round trip that a cluster may have, so distance alone makes no write late.
	lateFactor = 4
	lateMin    = 250 * time.Millisecond

	sampleMax = time.Second     // most time that one write accounts for, so that a single stall makes no node slow
	slowAfter = 3 * time.Second // excess of late time over timely time that makes a node slow

	probationMin = 10 * time.Second // time of timely writes after which a node is no longer slow
	probationMax = 5 * time.Minute
	relapseTime  = 10 * time.Minute // a node that is slow again within this time has its probation doubled
)

// A Lag records which nodes, this node included, store entries far more slowly than the others. All groups of a node
// share one Lag, because the queues of a slow node share its disk and its link. Any goroutine may call the methods. A
// nil Lag knows of no slow node.
type Lag struct {
	// OnDisk reports whether a node keeps its messages on disk. Changed is called when a node has become slow, or is
	// slow no longer. Both are set before the first use, and must not block.
	OnDisk  func(NodeID) bool
	Changed func(n NodeID, slow bool)

	lagging atomic.Int32 // nodes with a debt; while there are none, timely writes take no lock
	slow    atomic.Int32 // nodes that are slow

	mu    sync.Mutex // guards nodes
	nodes map[NodeID]*lagRecord
}

type lagRecord struct {
	slow      bool
	debt      time.Duration // late time, less timely time; of a slow node the rest of its probation
	accounted time.Duration // end of the last write: the writes of many queues overlap, and count once
	probation time.Duration
	clearedAt time.Duration
}

// Observe records that node n has finished a write in the time took. Half of the nodes needed at most the time usual.
// now is by the clock of the groups.
func (l *Lag) Observe(now time.Duration, n NodeID, took, usual time.Duration) {
	late := isLate(took, usual)
	if !late && l.lagging.Load() == 0 {
		return
	}
	l.mu.Lock()
	r := l.nodes[n]
	if r == nil {
		r = new(lagRecord)
		if l.nodes == nil {
			l.nodes = map[NodeID]*lagRecord{}
		}
		l.nodes[n] = r
	}
	before := *r
	r.account(now, took, late)
	slow := r.slow
	l.lagging.Add(count(r.debt > 0) - count(before.debt > 0))
	l.slow.Add(count(slow) - count(before.slow))
	l.mu.Unlock()
	if slow != before.slow {
		l.Changed(n, slow)
	}
}

func isLate(took, usual time.Duration) bool { return took > max(lateFactor*usual, usual+lateMin) }

func count(b bool) int32 {
	if b {
		return 1
	}
	return 0
}

func (r *lagRecord) account(now, took time.Duration, late bool) {
	span := min(max(now-r.accounted, 0), sampleMax)
	r.accounted = max(r.accounted, now)
	switch {
	case !late:
		r.debt = max(r.debt-span, 0)
		if r.debt == 0 && r.slow {
			r.slow, r.clearedAt = false, now
		}
	case r.slow:
		r.debt = r.probation
	default:
		r.debt += min(span, took)
		if r.debt < slowAfter {
			return
		}
		if now-r.clearedAt > relapseTime {
			r.probation = 0
		}
		r.probation = min(max(2*r.probation, probationMin), probationMax)
		r.slow, r.debt = true, r.probation
	}
}

// Slow returns the slow nodes, in order.
func (l *Lag) Slow() []NodeID {
	if !l.any() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.nodes)), func(n NodeID) bool { return !l.nodes[n].slow })
}

func (l *Lag) any() bool { return l != nil && l.slow.Load() > 0 }

func (l *Lag) isSlow(n NodeID) bool {
	if !l.any() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.nodes[n] != nil && l.nodes[n].slow
}

// A stopwatch measures how long one member takes to store one entry.
type stopwatch struct {
	entry Index // 0: the stopwatch is free
	began time.Duration
	usual time.Duration // time until half of the members had the entry; 0: they do not have it yet
}

// startStopwatches times the last entry on the members whose stopwatches are free. Mirrors that are catching up are not
// timed, because they are always late.
func (g *Group) startStopwatches(now time.Duration) {
	l := g.lead
	if g.opt.Lag == nil {
		return
	}
	if l.watch.entry == 0 {
		l.watch = stopwatch{entry: g.last, began: now}
	}
	for i := range l.peers {
		if p := &l.peers[i]; p.watch.entry == 0 && p.mode == caughtUp {
			p.watch = stopwatch{entry: g.last, began: now}
		}
	}
}

// readStopwatches is called when a member has stored entries.
func (g *Group) readStopwatches(now time.Duration) {
	l := g.lead
	g.read(now, &l.watch, g.self.Node, g.stored)
	for i := range l.peers {
		g.read(now, &l.peers[i].watch, l.peers[i].Node, l.peers[i].acked)
	}
}

// read reads the stopwatch of node n, which has stored the entries up to has.
func (g *Group) read(now time.Duration, w *stopwatch, n NodeID, has Index) {
	if w.entry == 0 {
		return
	}
	took := max(now-w.began, 1)
	if w.usual == 0 && (has >= w.entry || g.halfHave(w.entry)) {
		w.usual = took
	}
	if has < w.entry {
		return
	}
	if !g.decision.Policy.Volatile || isLate(took, w.usual) { // without a sync a slow disk is timely too
		g.opt.Lag.Observe(now, n, took, w.usual)
	}
	*w = stopwatch{}
}

// halfHave reports whether half of the members that are up to date have stored entry i.
func (g *Group) halfHave(i Index) bool {
	all, have := int32(1), count(g.stored >= i)
	for k := range g.lead.peers {
		if p := &g.lead.peers[k]; p.mode == caughtUp {
			all, have = all+1, have+count(p.acked >= i)
		}
	}
	return 2*have >= all
}

// canExclude reports whether n is slow, and the other members of set suffice to confirm messages. The last disk node is
// never excluded.
func (g *Group) canExclude(set []Member, n NodeID) bool {
	lag, d := g.opt.Lag, g.decision
	if !lag.isSlow(n) {
		return false
	}
	others, onDisk := 0, !lag.OnDisk(n)
	for _, m := range set {
		if p := g.peer(m.Node); m.Node != n && (m == g.self || p != nil && p.Member == m && p.mode >= behind) {
			others, onDisk = others+1, onDisk || lag.OnDisk(m.Node)
		}
	}
	return others >= d.minInSync() && onDisk
}

// avoidSlow is called when entries are appended. If this node is slow, avoidSlow asks for a faster leader. Otherwise it
// asks for an in-sync set without slow mirrors.
func (g *Group) avoidSlow(now time.Duration, out *Effects) {
	lag, set := g.opt.Lag, g.decision.InSync
	if !lag.any() {
		return
	}
	if now >= g.lead.nextRequest && g.canExclude(set, g.self.Node) {
		for _, m := range set {
			if !lag.isSlow(m.Node) && (lag.OnDisk(m.Node) || !lag.OnDisk(g.self.Node)) {
				g.HandOver(m.Node, out)
				return
			}
		}
	}
	g.propose(now, out)
}
