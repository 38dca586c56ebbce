package mirror

import (
	"slices"
)

// An election by comparison can choose a disk that was restored from a snapshot: if that disk had the only complete
// copy, or if all other copies are faulty too. Another copy reveals the mistake by its committed entries; see
// repair.go. But a copy does not know of its last commit, and a damaged copy may have lost all records of commits. The
// entries that only such a copy has are divergent. They may be confirmed messages, or messages that were refused,
// acknowledged or never committed. Divergent entries are neither deleted nor delivered, but quarantined for the
// operator.
//
// There is one exception, because every power cut leaves such entries on the node that returns last. Entries are
// deleted if the node wrote them in the seconds before it crashed, and the leader was compared with a second complete
// copy.
//
// A log that leads although it has lost marks has gaps for the lost entries, and may have renumbered entries. So all
// other copies are quarantined and rebuilt. The same happens if a snapshot from before that loss is elected, because
// the gaps in the other copies would count as settled entries. It also happens when an operator chooses a copy.

// A Divergence is what a decision remembers of an election by comparison, until a node's copy is in sync again.
type Divergence struct {
	Node NodeID
	Run  Run   // the last run of the elected log
	Last Index // of the elected log. With Rebuild, 0 means that the whole copy is quarantined
	// Epoch is the epoch that began with the election: the leader has no entry of an earlier epoch after Last. Epoch is
	// 0 if another log has replaced the elected log.
	Epoch   Epoch
	Sole    bool // the elected log was the only complete copy
	Rebuild bool // the elected log was chosen or damaged, or older than Decision.Merged
	Kept    bool // the election was not LogEnd.Legacy: see mayBeAhead
}

// divergence returns the divergence about a node's copy, or nil.
func (d *Decision) divergence(n NodeID) *Divergence {
	if i := slices.IndexFunc(d.Divergences, func(x Divergence) bool { return x.Node == n }); i >= 0 {
		return &d.Divergences[i]
	}
	return nil
}

// mayBeAhead reports whether a node's copy may have confirmed entries that the elected log lacked. Such a copy stays
// until a leader has compared it, even if the queue has moved to another node.
func (d *Decision) mayBeAhead(n NodeID) bool {
	x := d.divergence(n)
	return x != nil && (x.Kept || x.Sole || x.Rebuild)
}

// compared returns a former mirror that was kept by mayBeAhead, and has nothing left that the leader lacks; 0 if there
// is none.
func (g *Group) compared() NodeID {
	for i := range g.lead.peers {
		p, d := &g.lead.peers[i], g.decision
		if p.mode >= behind && p.rebuild == kept && d.mayBeAhead(p.Node) && !d.isMember(p.Node) {
			return p.Node
		}
	}
	return 0
}

// endDivergence forgets the divergence about a node's copy, if there is one.
func (d *Decision) endDivergence(n NodeID) {
	if d.divergence(n) != nil { // former decisions share the list
		d.Divergences = slices.DeleteFunc(slices.Clone(d.Divergences), func(x Divergence) bool { return x.Node == n })
	}
}

// addDivergences records an election that is about to make a log the leader's. The divergence of an earlier election
// stays unless the log elected then was longer.
func (d *Decision) addDivergences(leader NodeID, end LogEnd) {
	var list []Divergence
	nodes := slices.Concat(d.PossibleCopies(), d.KnownCopies())
	slices.Sort(nodes)
	for _, n := range slices.Compact(nodes) {
		x := Divergence{Node: n, Run: end.Run, Last: end.Last, Epoch: d.Epoch + 1, Sole: len(d.complete()) == 1}
		x.Rebuild, x.Kept = end.Run.Epoch < d.Merged, !end.Legacy
		if end.Damaged {
			x.Rebuild = !end.Legacy
		}
		if old := d.divergence(n); old != nil {
			x.Sole, x.Rebuild = x.Sole || old.Sole, x.Rebuild || old.Rebuild
			if old.Last <= end.Last && d.divergence(leader) == nil {
				x.Run, x.Last, x.Epoch = old.Run, old.Last, old.Epoch
			}
		}
		if n != leader {
			list = append(list, x)
		}
	}
	d.Divergences = list
}

// endDivergences forgets the divergences about copies that are in sync, or that the queue no longer has.
func (t *Table) endDivergences(d *Decision) {
	var list []Divergence // former decisions share the old list
	for _, x := range d.Divergences {
		if d.divergence(d.Leader.Node) != nil {
			x.Epoch = 0
		}
		if d.Has(x.Node) && !slices.Contains(d.InSync, t.node(x.Node).Member) {
			list = append(list, x)
		}
	}
	d.Divergences = list
}

// commonWith returns the last entry up to which this log equals the log of the leader that sent the handshake. A leader
// forgets the runs that it has settled. So entries before the leader's first run are compared with the elected log.
func (g *Group) commonWith(hs *Message) Index {
	same := common(g.history, g.last, hs.Runs, hs.Last)
	if x := hs.Divergence; x != nil && same < hs.Runs[0].First && g.history.at(same) < x.Epoch {
		return common(g.history, same, runList{x.Run}, x.Last)
	}
	return same
}

// diverges reports whether the entries of an intact log after same are divergent. They are not divergent if an earlier
// leader has truncated them: then the elected log had entries of a later epoch in their place, and ended in no earlier
// epoch than this log.
func (g *Group) diverges(same Index, hs *Message, log Log) bool {
	x := hs.Divergence
	if x == nil || same == g.last || !log.Live(same+1, g.last) {
		return false
	}
	return same >= x.Last || g.history.at(g.last) > x.Run.Epoch ||
		g.history.at(same+1) > runList(hs.Runs).at(same+1)
}

// A finding says what the entries of a mirror are that its leader lacks.
type finding uint8

const (
	unneeded    finding = iota // there are none, they were never committed, or they are quarantined already
	interrupted                // a crash has probably prevented their commit
	divergent
	committed
)

// surplus judges the entries after from, which the leader that has sent a handshake lacks. By their epochs both logs
// are equal up to the entry same.
func (g *Group) surplus(same Index, hs *Message, log Log) (from Index, found finding) {
	x := hs.Divergence
	switch {
	case g.quarantined:
	case g.damage == NoDamage && g.protects(same, hs.Lossy, log):
		found = committed
		if hs.Rebuild {
			found = divergent
		}
	case x == nil:
	case x.Rebuild || g.damage != NoDamage:
		if g.inexact || hs.Rebuild && (x.Last == 0 || same < hs.Runs[0].First) {
			same = 0
		}
		if same < g.last && log.Live(same+1, g.last) {
			found = divergent
		}
	case g.diverges(same, hs, log):
		found = divergent
		if !x.Sole && g.recent != 0 && g.recent <= same+1 {
			found = interrupted
		}
	}
	return same, found
}

// Quarantined reports that the entries of a Quarantine in epoch e are safe outside the log. The mirror asks for a new
// handshake even in a later epoch, because it has answered none meanwhile.
func (g *Group) Quarantined(e Epoch, out *Effects) {
	if g.lead == nil && g.round != 0 {
		g.quarantined = g.quarantined || e == g.epoch
		g.respond(Message{Kind: Resync}, out)
	}
}
