package mirror

import (
	"slices"
	"time"
)

// This file is about logs that have lost entries to a fault of the disk. In a log an absent entry means a settled
// message, so such a log must never be the model for another one.
//
// A damaged log, which knows of its loss, is discarded and filled anew when a leader greets it. The loss may include a
// Mark, and then even the indexes of the remaining entries are wrong. A damaged log leads only if no intact log
// is sure to be complete. It then commits nothing. It ships its later entries to the mirror that has most of the
// missing ones, the donor, and yields to that mirror. If no mirror has any, it serves. In both cases it first
// salvages what only damaged logs have, and accepts the loss of the rest.
//
// No log is deleted before another node has verified its complete copy: that copy may have unreadable entries, which
// nobody has met yet, and which only the log has. This also holds for a node that has no part in the queue any more.
//
// A log that has lost its end may not know that. The election compares it with others, see election.go. If there was
// no other, a mirror that returns later finds out: it has committed entries that the leader lacks, and keeps them. It
// becomes the leader if it has everything. Otherwise its entries are published to the queue again.

// Damaged reports that the disk may have lost entries within r. Call it before any event.
func (g *Group) Damaged(r Range) { g.damage = &r }

// Damage returns the entries among which the disk has lost some, until the log is discarded or the loss is accepted.
func (g *Group) Damage() (r Range, damaged bool) {
	if g.damage == nil {
		return Range{}, false
	}
	return *g.damage, true
}

// Inherit reports what the former process has recorded: the entries before oldest are settled, and those up to
// committed are committed. It wrote the entries from recent on in its last seconds (0: none). Call Inherit before any
// event, and after Damaged.
func (g *Group) Inherit(oldest, committed, recent Index) {
	g.recent = recent
	g.inherited = min(committed, g.last)
	if g.damage == nil {
		g.history.trim(oldest)
	}
}

// Inherited returns the last entry that the former process has recorded as committed.
func (g *Group) Inherited() Index { return g.inherited }

// protects reports whether the log has live entries behind same that are committed, and that no unclean election has
// given up. lossy is as in Decision.
func (g *Group) protects(same Index, lossy Epoch, log Log) bool {
	k := slices.IndexFunc(g.history, func(r Run) bool { return r.Epoch >= lossy })
	if k < 0 {
		return false
	}
	from, to := max(same+1, g.history[k].First), max(g.committed, g.inherited)
	return from <= to && log.Live(from, to)
}

// isNewer reports whether the log has live entries behind same, and of a later epoch than a damaged leader's. The
// leader may have lost the mark of that epoch, and the entries may be committed without this node knowing it.
func (g *Group) isNewer(same Index, leader history, log Log) bool {
	return same < g.last && g.history.at(same+1) > leader.at(same+1) && log.Live(same+1, g.last)
}

// provenWith returns the last entry up to which the log is certainly the same as that of a damaged leader. By their
// epochs the logs are the same up to the entry same. But the leader may have lost the mark of a later epoch, and then
// takes the entries of that epoch for those of the epoch before. This log may have uncommitted entries in their place.
func (g *Group) provenWith(same Index, hs *Message) Index {
	leader := history(hs.Runs)
	k := leader.run(same)
	if k < 0 || !leader.mayLackEpoch(same, hs.Epoch) {
		return same
	}
	proven := max(g.committed, g.inherited, leader[k].First-1, hs.Damage.From-1)
	if hs.Damage.To <= proven { // no mark of a later epoch lies before these entries
		return same
	}
	return min(same, proven)
}

// discard forgets the whole log of a mirror.
func (g *Group) discard(out *Effects) {
	g.history, g.damage = unshared, nil
	g.last, g.stored, g.committed, g.inherited = 0, 0, 0, 0
	out.add(Effect{Do: DeleteLog})
}

// verify has a mirror's log verified. A damaged log cannot tell whether the leader really lacks its committed entries
// behind same, because its indexes may be wrong. The effect then has these entries as Prev and Last, and the other node
// compares the contents.
func (g *Group) verify(same Index, hs *Message, log Log, out *Effects) {
	e := Effect{Do: Verify}
	if g.damage == nil {
		out.add(e)
		return
	}
	e.InDoubt = g.firstInDoubt(same, hs, log)
	switch {
	case g.protects(same, hs.Lossy, log):
		e.Prev, e.Last, e.Prefix = same, g.inherited, same == hs.Last
	case hs.Last == 0 && hs.Lossy == 0: // the leader may have lost all its files, and this log its commits
		e.Last, e.Prefix = g.last, true
	}
	out.add(e)
}

// Verified reports that a complete copy on another node has taken what it needs from this log, which may now be
// deleted. The next greeting decides on the log of a member.
func (g *Group) Verified(out *Effects) {
	switch {
	case g.removed():
		g.deleteLog(out)
	case g.lead == nil && g.round != 0:
		g.verified = true
		g.respond(Message{Kind: Resync}, out)
	}
}

// handleAhead handles a mirror that has committed entries which the leader lacks. Both logs are the same up to the
// entry same. If nothing behind that can have been confirmed by this log, the mirror has everything. Otherwise each log
// has confirmed messages that the other lacks. The mirror is then rebuilt, and first salvages its entries.
func (g *Group) handleAhead(now time.Duration, p *peer, boot uint32, same Index, out *Effects) {
	if p.mode != handshaking {
		return
	}
	p.Boot, p.mode, p.acked = boot, ahead, 0
	if same >= max(g.lead.epochStart, g.committed) {
		g.yield(now, p, out)
		return
	}
	g.Rebuild(now, p.Node, out)
}

// Salvaged reports that the entries of a Salvage in epoch e are safe outside the log. The log may now be discarded.
func (g *Group) Salvaged(e Epoch, out *Effects) {
	if e == g.epoch && g.lead == nil && g.round != 0 {
		g.committed, g.inherited, g.quarantined = 0, 0, true
		g.respond(Message{Kind: Resync}, out)
	}
}

// yield asks the cluster to make p the leader, unless the leader has asked for another mirror.
func (g *Group) yield(now time.Duration, p *peer, out *Effects) {
	if l := g.lead; l.successor.Node == 0 {
		l.successor = p.Member
		g.pause(p.Node, out)
		g.askToHandOver(now, out)
	}
}

// donor returns the mirror of a damaged leader that has most of the missing entries; nil if none has any, or while a
// mirror that may have more has not answered.
func (g *Group) donor() (best *peer) {
	for i := range g.lead.peers {
		p := &g.lead.peers[i]
		if p.mode == behind && p.matched >= g.damage.From && (best == nil || p.matched > best.matched) {
			best = p
		}
	}
	if best != nil && best.matched < g.damage.To && g.awaitsHandshakes() {
		return nil
	}
	return best
}

// awaitsHandshakes reports whether a damaged leader waits for the answer of a node that may have a copy. That includes
// a new mirror: the decision does not say how far it was filled. The leader waits even if the policy prefers losing
// messages, because its indexes may be wrong, and that node would later take them for its own.
func (g *Group) awaitsHandshakes() bool {
	return slices.ContainsFunc(g.lead.peers, func(p peer) bool { return p.mode <= handshaking })
}

// repair takes a damaged leader's next step.
func (g *Group) repair(now time.Duration, out *Effects) {
	if g.damage == nil || g.lead.successor.Node != 0 {
		return
	}
	p := g.donor()
	if p == nil && g.awaitsHandshakes() || !g.merge(p, out) {
		return
	}
	switch {
	case p != nil && p.acked < g.last:
		g.backfill(p, out)
	case p != nil:
		g.yield(now, p, out)
	default:
		g.acceptLoss(out)
	}
}

// acceptLoss makes a damaged leader's log the model for all others. Mirrors that seem to be ahead are filled anew: the
// epochs may not show where their logs differ. The logs of the other mirrors are damaged, or are proven to be the same.
func (g *Group) acceptLoss(out *Effects) {
	g.damage = nil
	out.add(Effect{Do: AcceptLoss})
	g.dropRefusals(out)
	for i := range g.lead.peers {
		if p := &g.lead.peers[i]; p.mode == ahead {
			p.rebuild = wanted
		} else {
			g.beginRound(p, out)
		}
	}
	g.rebuildAll(out)
}

// merge reports whether the damaged logs are merged behind the donor's entries, and otherwise starts that. donor may be
// nil. The merge is not limited to the damaged range: a missing mark may have truncated any earlier entries.
func (g *Group) merge(donor *peer, out *Effects) (done bool) {
	l, prev := g.lead, Index(0)
	if donor != nil {
		prev = donor.matched
	}
	done = l.hasMerged(prev)
	if !done && !l.merging {
		l.merging = true
		for i := range l.peers {
			p := &l.peers[i]
			p.merged = p.merged || p.mode == ahead && prev < g.damage.To
		}
		out.add(Effect{Do: Merge, Of: l.epoch, Prev: prev})
	}
	return done
}

// Merges reports whether a Merge has to read a node's log although the log is intact. Such a mirror seems to be ahead,
// as it does if the leader has lost the mark of an epoch. So it cannot be the donor, but may have the missing entries.
func (g *Group) Merges(n NodeID) bool {
	p := g.peer(n)
	return p != nil && p.merged
}

func (l *leaderState) hasMerged(prev Index) bool { return l.merged != 0 && l.merged <= prev+1 }

// Merged reports the end of a Merge, whose Of and Prev are e and prev.
func (g *Group) Merged(now time.Duration, e Epoch, prev Index, out *Effects) {
	if l := g.lead; l != nil && l.epoch == e {
		l.merging, l.merged = false, prev+1
		g.repair(now, out)
		g.commit(now, out)
		g.propose(now, out)
	}
}

// A rebuild is the state of a request to fill a mirror anew.
type rebuild uint8

const (
	kept    rebuild = iota // there is no request
	wanted                 // the mirror must first cease to count as complete
	ordered                // the leader's greeting tells the mirror to discard its log
)

// Rebuild makes a mirror discard its log, and fills it anew.
func (g *Group) Rebuild(now time.Duration, n NodeID, out *Effects) {
	if p := g.peer(n); p != nil && p.rebuild == kept && g.damage == nil && g.lead.successor.Node == 0 {
		p.rebuild = wanted
		g.rebuildAll(out)
		g.propose(now, out)
	}
}

// rebuildAll orders the rebuilds of the mirrors that cannot become the leader any more.
func (g *Group) rebuildAll(out *Effects) {
	for i := range g.lead.peers {
		p := &g.lead.peers[i]
		if p.rebuild == wanted && !g.decision.IsComplete(p.Node) && find(g.lead.proposed, p.Node) < 0 {
			p.rebuild = ordered
			g.beginRound(p, out)
		}
	}
}
