package mirror

import (
	"slices"
	"time"
)

// This file is about logs that have lost entries to a disk fault. An absent entry normally means a settled message. So
// no log may be copied from a log that has lost entries.
//
// A damaged log knows of its loss. The loss may include a Mark, and then even the indexes of the remaining entries are
// wrong. A damaged mirror is discarded and rebuilt at the next handshake. A damaged log leads only if no intact log is
// sure to be complete, and then commits nothing. The damaged leader looks for a donor: the mirror that has most of the
// missing entries. The leader ships its later entries to the donor, and yields to the donor. Without a donor the leader
// serves. In both cases the leader first salvages what only damaged logs have, and accepts the loss of the rest.
//
// No log is deleted before another node has verified its own complete copy. That copy may have unreadable entries which
// nobody has read yet, and which only this log can supply. The rule also holds for a removed replica.
//
// A log that has lost its end may not know of the loss. The election compares the log with others; see election.go. If
// no other log was there, a mirror that returns later detects the loss: the mirror has committed entries that the
// leader lacks, and keeps them. If the mirror has all the leader's entries, it becomes the leader. Otherwise its
// entries are published to the queue again.

// Damaged reports that the disk may have lost entries within r. Call it before any event.
func (g *Group) Damaged(r Range) { g.damage = &r }

// Damage returns the entries among which the disk has lost some, until the log is discarded or the loss is accepted.
func (g *Group) Damage() (r Range, damaged bool) {
	if g.damage == nil {
		return Range{}, false
	}
	return *g.damage, true
}

// Inherit reports what the previous process has recorded: the entries before oldest are settled, and the entries up to
// committed are committed. That process wrote the entries from recent on in its last seconds (0: none). Call Inherit
// before any event, and after Damaged.
func (g *Group) Inherit(oldest, committed, recent Index) {
	g.recent = recent
	g.inherited = min(committed, g.last)
	if g.damage == nil {
		g.history.trim(oldest)
	}
}

// Inherited returns the last entry that the previous process has recorded as committed.
func (g *Group) Inherited() Index { return g.inherited }

// Unreplicated reports whether only this leader has ever had the entry i, as far as its mirrors have answered.
func (g *Group) Unreplicated(i Index) bool {
	has := func(p peer) bool { return p.matched >= i }
	return g.lead != nil && i > max(g.committed, g.inherited) && !slices.ContainsFunc(g.lead.peers, has)
}

// Unreadable reports that the leader has to ship the entry i, which no node can read. The result tells whether the
// leader may leave the entry out. If the entry's publisher still waits, the acknowledgement of the mirror would confirm
// a message that no node has. The leader ends its epoch instead, so that the message is published again.
func (g *Group) Unreadable(now time.Duration, i Index, out *Effects) (maySkip bool) {
	if i <= g.answeredFor() {
		return true
	}
	g.lead.torn, g.lead.unreadable = true, true
	g.pause(0, out)
	g.askToHandOver(now, out)
	return false
}

// protects reports whether the log has live entries after same that are committed, and that no unclean election has
// given up. lossy is as in Decision.
func (g *Group) protects(same Index, lossy Epoch, log Log) bool {
	k := slices.IndexFunc(g.history, func(r Run) bool { return r.Epoch >= lossy })
	if k < 0 {
		return false
	}
	from, to := max(same+1, g.history[k].First), max(g.committed, g.inherited)
	return from <= to && log.Live(from, to)
}

// isNewer reports whether the log has live entries after same whose epoch is later than the damaged leader's. The
// leader may have lost the mark of that epoch. The entries may be committed without this node's knowledge.
func (g *Group) isNewer(same Index, leader history, log Log) bool {
	return same < g.last && g.history.at(same+1) > leader.at(same+1) && log.Live(same+1, g.last)
}

// provenWith returns the last entry up to which the log certainly equals that of a damaged leader. By their epochs the
// logs are equal up to the entry same. But the leader may have lost the mark of a later epoch, and then attributes that
// epoch's entries to the epoch before. This log may have uncommitted entries in their place.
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

// verify asks for the effect Verify, before a mirror's log is discarded. The indexes of a damaged log may be wrong, so
// the log cannot tell whether the leader really lacks its committed entries after same. The effect then names these
// entries by Prev and Last, and the other node compares the contents.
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

// Verified reports that a complete copy on another node has taken what it needs from this log. A removed replica
// deletes its log now. For a member, the next handshake decides.
func (g *Group) Verified(out *Effects) {
	switch {
	case g.removed():
		g.deleteLog(out)
	case g.lead == nil && g.round != 0:
		g.verified = true
		g.respond(Message{Kind: Resync}, out)
	}
}

// handleAhead handles a mirror that has committed entries which the leader lacks. Both logs are equal up to the entry
// same. If this log cannot have confirmed any later entry, the mirror has everything, and should lead. Otherwise each
// log has confirmed messages that the other lacks. The mirror then salvages its entries, and is rebuilt.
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
		g.committed, g.inherited = 0, 0
	}
	g.Quarantined(e, out)
}

// yield asks the cluster to make p the leader, unless the leader has asked for another mirror.
func (g *Group) yield(now time.Duration, p *peer, out *Effects) {
	if l := g.lead; l.successor.Node == 0 {
		l.successor = p.Member
		g.pause(p.Node, out)
		g.askToHandOver(now, out)
	}
}

// donor returns the mirror of a damaged leader that has most of the missing entries. The result is nil if no mirror has
// any, or while a mirror that may have more has not answered.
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
// a new mirror, because the decision does not record the progress of a backfill. The leader waits even with
// Policy.PromoteStale: the leader's indexes may be wrong, and the absent node would later mistake them for its own.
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

// acceptLoss makes a damaged leader's log the source of all other logs. Mirrors that seem to be ahead are rebuilt,
// because the epochs may not show where their logs differ. The logs of the other mirrors are damaged, or are proven to
// be equal.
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

// merge reports whether the damaged logs are merged after the donor's last entry, and otherwise starts the merge. donor
// may be nil. The merge is not limited to the damaged range: a missing mark may have truncated any earlier entries.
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

// Merges reports whether a Merge has to read a node's log although the log is intact. A mirror seems to be ahead if the
// leader has lost an epoch mark. Such a mirror cannot be the donor, but may have the missing entries.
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

// A rebuild is the state of a request to discard a mirror's log and backfill it.
type rebuild uint8

const (
	kept    rebuild = iota // there is no request
	wanted                 // the mirror must first cease to count as complete
	ordered                // the leader's handshake tells the mirror to discard its log
)

// Rebuild makes a mirror discard its log, and backfills the mirror.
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
