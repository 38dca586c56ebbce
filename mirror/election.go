package mirror

import (
	"cmp"
	"slices"
)

// A running member that is in sync leads at once, by Table.elect. This file is about the queues that have no such
// member. Their copies are incomplete, or on nodes that have restarted. No such copy is trusted by itself, because a
// disk that was restored from a snapshot looks intact. The leader is elected by comparing the copies.
//
// Each confirmed entry is in every complete copy whose disk has not failed. Assume that fewer than half of the complete
// copies have lost entries unnoticed. Then any majority of the complete copies includes an intact copy, and the longest
// log of that majority has all confirmed entries. A copy that knows of its damage does not count towards the majority.
// If most copies are damaged, a damaged copy that is longer than the intact copies leads, and fetches its missing
// entries. If that copy cannot name them, nobody leads until an operator chooses a copy.

// A LogInfo describes a node's copy of a queue, for an election.
type LogInfo struct {
	Member  Member
	Runs    []Run // never empty; see IndexMap.LogInfo
	Last    Index
	Live    int  // entries that are not settled
	Damaged bool // the disk has lost entries up to Last
	Named   bool // with Damaged: the damage is Missing
	// These are set by a leader whose copy another copy contradicts.
	Stopped bool
	Differs bool // see Group.Differs
}

// compare returns 1 if p's log is longer than q's, -1 if it is shorter. The epoch of the last run decides first, then
// the number of entries, as in Raft.
func (p *LogInfo) compare(q *LogInfo) int {
	return cmp.Or(cmp.Compare(p.epoch(), q.epoch()), cmp.Compare(p.Last, q.Last))
}

// epoch returns the epoch in which the log ends.
func (p *LogInfo) epoch() Epoch { return p.Runs[len(p.Runs)-1].Epoch }

// extends reports whether p's log is longer than q's, and has all of its entries.
func (p *LogInfo) extends(q *LogInfo) bool {
	return p.compare(q) > 0 && common(q.Runs, q.Last, p.Runs, p.Last) == q.Last
}

// Leaderless calls yield for each queue without a leader, with the nodes that the queue waits for. If a queue waits for
// no node, the caller collects the LogInfo of its Candidates, and calls Promote with the result of Choose.
func (t *Table) Leaderless(yield func(id GroupID, d *Decision, awaited []NodeID) bool) {
	for _, e := range t.groups {
		if e.d.Leader.Node == 0 && !yield(e.id, e.d, t.Awaited(e.d)) {
			return
		}
	}
}

// Awaited returns the nodes that a queue without a leader waits for. Until most complete copies are there, the queue
// waits for the absent nodes with complete copies. If all complete copies are lost, the queue waits for the disk nodes
// whose partial copies may be better than those of the running nodes. A queue with Policy.PromoteStale never waits.
func (t *Table) Awaited(d *Decision) (nodes []NodeID) {
	if d.Leader.Node != 0 || d.Policy.PromoteStale {
		return nil
	}
	if all := d.complete(); len(all) > 0 {
		nodes = t.absent(d)
		if t.isMajority(d, len(all)-len(nodes)) {
			return nil
		}
		return nodes
	}
	var there, anywhere uint64 // last decision up to which a copy is complete
	for _, c := range d.Partial {
		anywhere = max(anywhere, c.All)
		if t.node(c.Node).Up {
			there = max(there, c.All)
		}
	}
	for _, c := range d.Partial {
		if !t.node(c.Node).Up && c.Some > there && c.Some >= anywhere {
			nodes = append(nodes, c.Node)
		}
	}
	return nodes
}

// absent returns the nodes with complete copies that are down.
func (t *Table) absent(d *Decision) (nodes []NodeID) {
	for _, m := range d.complete() {
		if !t.node(m.Node).Up {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

// isMajority reports whether n copies are more than half of the complete copies on disk.
func (t *Table) isMajority(d *Decision, n int) bool {
	disks := 0
	for _, m := range d.complete() {
		if t.node(m.Node).isDisk() {
			disks++
		}
	}
	return 2*n > disks
}

// Candidates returns the members that may lead a queue without a leader. Choose needs the LogInfo of all of them.
func (t *Table) Candidates(d *Decision) (list []Member) {
	for _, n := range t.nodes {
		if n.Up && d.Has(n.Node) {
			list = append(list, n.Member)
		}
	}
	return list
}

// Choose returns the LogInfo of the member that should lead queue id. infos must describe all Candidates. If too many
// copies are damaged, Choose returns nil and the nodes to wait for. If there are none, an operator has to choose.
func (t *Table) Choose(id GroupID, infos []LogInfo) (best *LogInfo, awaited []NodeID) {
	d := t.Decision(id)
	if d == nil || len(infos) == 0 {
		return nil, nil
	}
	var intact, damaged, partial []*LogInfo
	for i := range infos {
		p := &infos[(i+int(id%GroupID(len(infos))))%len(infos)] // equal copies take turns in leading
		switch {
		case !d.IsComplete(p.Member.Node):
			partial = append(partial, p)
		case p.Damaged:
			damaged = append(damaged, p)
		default:
			intact = append(intact, p)
		}
	}
	awaited = t.absent(d)
	if len(awaited) > 0 && !t.isMajority(d, len(intact)) && !d.Policy.PromoteStale {
		return nil, awaited
	}
	switch {
	case len(intact) > 0:
		p := longest(intact, d.Skipped)
		if len(awaited) == 0 && len(damaged) > len(intact) { // most disks have failed, so the others may have too
			if q := surpassing(p, damaged, d.Skipped); q != nil {
				return d.ifRepairable(q), nil
			}
		}
		for _, other := range partial { // the complete copies may all be from the past
			if !other.Damaged && other.extends(p) {
				p = other
			}
		}
		return p, nil
	case len(damaged) > 0:
		return d.ifRepairable(longest(damaged, d.Skipped)), nil
	}
	return longest(partial, Epochs{}), nil // the lost copy that skipped epochs may have been a snapshot
}

// ifRepairable returns a damaged log if it may lead without an operator, and otherwise nil.
func (d *Decision) ifRepairable(p *LogInfo) *LogInfo {
	if p.Named || d.hasOneNode() {
		return p
	}
	return nil
}

// damage returns the damage of p's log.
func (p *LogInfo) damage() Damage {
	switch {
	case p.Named:
		return Missing
	case p.Damaged:
		return Unnamed
	}
	return NoDamage
}

// longest returns the longest log, not counting skipped epochs. Among equal logs the least damaged log wins, then the
// log with the fewest live entries.
func longest(infos []*LogInfo, skipped Epochs) *LogInfo {
	return slices.MaxFunc(infos, func(p, q *LogInfo) int {
		return cmp.Or(p.ignoring(skipped).compare(q.ignoring(skipped)), cmp.Compare(q.damage(), p.damage()),
			cmp.Compare(q.Live, p.Live))
	})
}

// surpassing returns the longest of the damaged logs that have more entries than the intact log, or nil. A log that has
// lost epoch marks ends in too old an epoch, and each lost mark adds one to its indexes.
func surpassing(intact *LogInfo, damaged []*LogInfo, skipped Epochs) *LogInfo {
	p := intact.ignoring(skipped)
	longer := slices.DeleteFunc(slices.Clone(damaged), func(other *LogInfo) bool {
		q := other.ignoring(skipped)
		return q.compare(p) <= 0 && q.Last <= p.Last+Index(p.epoch()-q.epoch())
	})
	if len(longer) == 0 {
		return nil
	}
	return longest(longer, skipped)
}

// Unclean reports whether a Promote would give up confirmed messages that the new leader may lack.
func (t *Table) Unclean(d *Decision) bool {
	there := len(d.complete()) - len(t.absent(d))
	return there == 0 || !t.isMajority(d, there)
}

// A LogEnd is the part of a LogInfo that Promote records. Consensus entries of earlier builds have the zero value.
type LogEnd struct {
	Run     Run // the last run
	Last    Index
	Damaged bool
	// Legacy is for the entries of the versions 4 and 5, which must lead to the same decisions as in their snapshots.
	Legacy bool
}

// End returns the end of p's log.
func (p *LogInfo) End() LogEnd {
	return LogEnd{Run: p.Runs[len(p.Runs)-1], Last: p.Last, Damaged: p.damage() == Unnamed}
}

// Promote elects m, the member that Choose has selected for a queue without a leader. version is that of the decision
// under which the copies were compared, or 0 in the consensus entries of earlier builds.
func (t *Table) Promote(id GroupID, m Member, end LogEnd, version uint64) []Change {
	i, ok := t.find(id)
	if !ok {
		return nil
	}
	e := t.groups[i]
	d := *e.d
	if d.Leader.Node != 0 || len(t.Awaited(&d)) > 0 || !t.runs(m) || version != 0 && version != d.Version {
		return nil
	}
	unclean := t.Unclean(&d)
	if unclean {
		d.Lossy, d.Divergences = d.Epoch+1, nil
	}
	if end != (LogEnd{}) && (!unclean || end.Damaged && !end.Legacy) {
		d.addDivergences(m.Node, end)
	}
	if end.Damaged {
		d.Merged = d.Epoch + 1
	}
	if d.Lossy > d.Epoch || !d.IsComplete(m.Node) {
		t.restrict(&d, m)
	}
	d.InSync, d.Eligible = withIncarnation(d.InSync, m), withIncarnation(d.Eligible, m)
	t.elect(&d, m.Node)
	return t.publish(nil, e, d)
}

// Force makes m's copy the only complete copy, and m the leader, because an operator has chosen that copy. All other
// copies are rebuilt. They first quarantine the entries that m lacks, or all entries if end.Last is 0.
// version is as for Promote.
func (t *Table) Force(id GroupID, m Member, end LogEnd, version uint64) []Change {
	i, ok := t.find(id)
	if !ok || !t.runs(m) || t.groups[i].d.Version != version || !t.groups[i].d.Has(m.Node) {
		return nil
	}
	e := t.groups[i]
	d := *e.d
	d.Leader, d.Lossy, d.Divergences = Member{}, d.Epoch+1, nil
	d.addDivergences(m.Node, end)
	for i := range d.Divergences {
		d.Divergences[i].Rebuild = true
	}
	d.Merged, d.Refused = d.Epoch+1, withoutOpen(d.Refused)
	t.restrict(&d, m)
	t.elect(&d, m.Node)
	return t.publish(nil, e, d)
}
