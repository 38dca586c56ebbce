package mirror

import (
	"container/heap"
	"slices"
	"time"
)

func popEvent(q *simQueue) simEvent { return heap.Pop(q).(simEvent) }

// trouble does something bad, and again after a while.
func (w *simWorld) trouble() {
	w.schedule(time.Duration(w.rng.IntN(1500))*time.Millisecond, func() {
		if w.calm {
			return
		}
		w.injectFault()
		w.trouble()
	})
}

func (w *simWorld) injectFault() {
	n := pick(w.rng, w.nodes)
	if w.rng.IntN(2) == 0 { // preferably a leader
		if d := w.table.Decision(pick(w.rng, w.queues).id); d != nil && d.Leader.Node != 0 {
			n = w.nodes[d.Leader.Node-1]
		}
	}
	if f := w.faulty; f != nil && f.boot > 0 {
		f.snapshot()
		if w.rng.IntN(4) == 0 {
			n = f
		}
	}
	other := pick(w.rng, w.nodes)
	length := time.Duration(w.rng.IntN(5000)) * time.Millisecond
	switch w.rng.IntN(13) {
	case 0, 1: // a node dies
		n.crash()
		w.restart(n, length)
	case 2: // all do
		if w.rng.IntN(3) == 0 || w.faulty != nil {
			for _, n := range w.nodes {
				n.crash()
				w.restart(n, length/2+time.Duration(w.rng.IntN(1000))*time.Millisecond)
			}
		}
	case 3: // a node sleeps
		if n.up && !n.paused {
			w.logf("node %v sleeps for %v", n.member(), length)
			n.paused = true
			boot := n.boot
			w.schedule(length, func() {
				if n.boot == boot {
					n.wake()
				}
			})
		}
	case 4, 5: // one direction, or both
		if n == other {
			return
		}
		w.logf("cut %v -> %v for %v", n.id(), other.id(), length)
		both := w.rng.IntN(2) == 0
		w.cut(n.i, other.i, true)
		if both {
			w.cut(other.i, n.i, true)
		}
		w.schedule(length, func() { w.cut(n.i, other.i, false); w.cut(other.i, n.i, false) })
	case 6: // a node is alone
		w.logf("cut off %v for %v", n.id(), length)
		for i := range w.nodes {
			if i != n.i {
				w.cut(n.i, i, true)
				w.cut(i, n.i, true)
				w.schedule(length, func() { w.cut(n.i, i, false); w.cut(i, n.i, false) })
			}
		}
	case 7: // connections break
		if n != other {
			w.disconnect(n.i, other.i)
		}
	case 8: // a disk hangs
		w.logf("the disk of %v hangs for %v", n.id(), length)
		n.stuck = w.now + length
	case 9: // a disk fails
		w.logf("the disk of %v fails for %v", n.id(), length/2)
		n.broken = w.now + length/2
	case 10: // a node is restarted in order
		n.stop()
		w.restart(n, length/2)
	case 11: // the policy changes
		q := pick(w.rng, w.queues)
		for range 1 + w.rng.IntN(3) { // perhaps several times
			w.schedule(time.Duration(w.rng.IntN(50))*time.Millisecond, func() {
				if !w.calm {
					p := w.policy(q)
					w.apply(func(t *Table) []Change { return t.SetPolicy(q.id, p) })
				}
			})
		}
	case 12: // disk nodes are away for long, and meanwhile RAM nodes lose their power
		for _, n := range w.nodes {
			if n.role == Disk && w.rng.IntN(4) > 0 {
				n.crash()
				w.restart(n, 4*time.Second+length)
			}
		}
		w.schedule(3*time.Second, func() {
			for _, n := range w.nodes {
				if n.role == RAM {
					n.crash()
					w.restart(n, length/8)
				}
			}
		})
	}
}

func (w *simWorld) restart(n *simNode, d time.Duration) {
	w.schedule(d, func() {
		if !n.up {
			n.start()
		}
	})
}

// stop ends a node's process when its disk has everything.
func (n *simNode) stop() {
	if !n.running() || n.stuck > n.w.now || n.broken > n.w.now {
		return
	}
	for _, l := range n.logs {
		l.sync(l.top)
		l.sync(l.top) // settlements too
	}
	clean := n.clean || n.ready // a process that was never registered has the state of the one before it
	if n.ready {
		n.closedBy = n.member()
	}
	n.crash()
	n.clean = clean
}

// snapshot keeps the state of the node's disk.
func (n *simNode) snapshot() {
	var logs []*simLog
	for _, l := range n.logs {
		logs = append(logs, l.crash(n.w.rng))
	}
	n.past = append(n.past, logs)
}

// damage makes the disk of a node that is about to start lose data. Its logs come from a snapshot, which the node
// cannot notice, or lack records.
func (n *simNode) damage() {
	w := n.w
	kind := w.rng.IntN(4)
	if kind == 0 || len(n.past) == 0 {
		return
	}
	w.counts.Damaged++
	n.closedBy, n.clean = Member{}, false
	info := pick(w.rng, n.past)
	for i, q := range w.queues {
		if kind&1 != 0 {
			n.logs[i] = info[i].crash(w.rng)
		}
		if kind&2 != 0 {
			n.logs[i].lose(w.rng)
		}
		w.logf("the disk of %v has lost data of queue %d: it has %v, and misses %v", n.member(), q.id, q.holds(n),
			n.logs[i].missing)
		if n.lostDataUpTo == nil {
			n.lostDataUpTo = map[GroupID]uint32{}
		}
		n.lostDataUpTo[q.id], q.damaged = n.boot-1, true
		if d := w.table.Decision(q.id); d != nil && !d.Replicated && d.Has(n.id()) {
			q.acceptLoss(q.holds(n))
		}
	}
}

// loseOnlyCopies accepts the damage of a node that registers, in the queues that a policy has left without other
// copies.
func (n *simNode) loseOnlyCopies() {
	for _, q := range n.w.queues {
		d := n.w.table.Decision(q.id)
		lostData := func(m Member) bool { return m.Node == n.id() && n.lostData(q, m) }
		rival := func(o *simNode) bool { return o != n && d.Has(o.id()) }
		if d != nil && slices.ContainsFunc(d.complete(), lostData) && !slices.ContainsFunc(n.w.nodes, rival) {
			q.goOnWith(slices.Clone(q.holds(n)), true)
		}
	}
}

// lostData reports whether the copy of q that the incarnation m had has lost data since.
func (n *simNode) lostData(q *simQueueState, m Member) bool { return m.Boot <= n.lostDataUpTo[q.id] }

func (n *simNode) wake() {
	if !n.paused {
		return
	}
	n.w.logf("node %v wakes up", n.member())
	n.paused = false
	backlog := n.backlog
	n.backlog = nil
	for _, f := range backlog {
		n.do(f)
	}
}

// heal ends all faults.
func (w *simWorld) heal() {
	w.logf("all is well from now on")
	w.calm = true
	for _, n := range w.nodes {
		n.stuck, n.broken = 0, 0
		n.wake()
		if !n.up {
			n.start()
		}
		for i := range w.nodes {
			if i != n.i {
				w.cut(n.i, i, false)
			}
		}
	}
	for _, q := range w.queues {
		d := w.table.Decision(q.id)
		if d == nil {
			continue
		}
		p := *d.Policy
		p.Mode, p.Min, p.Manual = All, 0, false
		w.apply(func(t *Table) []Change { return t.SetPolicy(q.id, &p) })
	}
}
