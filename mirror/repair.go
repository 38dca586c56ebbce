package mirror

import (
	"slices"
	"time"
)

// An absent entry normally means a settled message. So a log that has lost records takes no part until it is repaired:
// as a mirror it answers no handshake, and as a leader it sends none.
//
// Usually the log can still name the lost entries, and the caller fetches them: see repairtable.go. Otherwise a mark
// may be among the lost records. Such a log is rebuilt from a leader. It leads only if there is no other copy, or if an
// operator chooses it.
//
// No log is deleted before another node has verified its own complete copy. That copy may have unreadable entries which
// nobody has read yet, and which only this log can supply. The rule also holds for a removed replica.
//
// A log that has lost its end may not know of the loss. The election compares the log with others; see election.go. If
// no other log was there, a mirror that returns later detects the loss: the mirror has committed entries that the
// leader lacks, and keeps them. If the mirror has all the leader's entries, it becomes the leader. Otherwise the two
// copies contradict each other, and the queue stops until an operator chooses a copy: see Table.Force.

// Damage says whether a log has lost records.
type Damage uint8

const (
	NoDamage Damage = iota
	Missing         // it knows the epoch and the index of each lost entry
	Unnamed         // it does not
	accepted        // it was Unnamed, and is about to lead
)

// Damaged reports that the disk has lost records. inexact means that surviving entries may have other epochs and
// indexes than the log says, which takes records of cluster version 11. Call Damaged before any event.
func (g *Group) Damaged(d Damage, inexact bool) { g.damage, g.inexact = d, inexact }

// Damage returns the log's damage. It lasts until the log is repaired or discarded, or until Accept.
func (g *Group) Damage() Damage { return g.damage }

// Inexact returns the argument of Damaged, while the damage lasts.
func (g *Group) Inexact() bool { return g.inexact }

// Repaired reports that a log with Missing has each lost entry again, has settled it, or has a loss record for it.
func (g *Group) Repaired(now time.Duration, out *Effects) {
	g.damage = NoDamage
	if g.lead != nil {
		g.lead.peers = nil
		g.reconcile(now, out)
	} else if g.round != 0 {
		g.respond(Message{Kind: Resync}, out)
	}
}

// MustAccept reports whether d makes a log with Unnamed the source of all other logs. The caller then appends a loss
// record in the epoch of d, and calls Accept before Decided.
func (g *Group) MustAccept(d *Decision) bool {
	return g.damage == Unnamed && d.Leader == g.self && d.Epoch > g.epoch &&
		(d.Lossy == d.Epoch || d.hasOneNode())
}

// Accept reports the loss record of MustAccept, whose epoch is e.
func (g *Group) Accept(e Epoch) {
	g.last++
	g.history.add(e, g.last)
	g.damage, g.inexact = accepted, false
}

// Inherit reports what the previous process has recorded: the entries before oldest are settled, and the entries up to
// committed are committed. That process wrote the entries from recent on in its last seconds (0: none). Call Inherit
// before any event, and after Damaged.
func (g *Group) Inherit(oldest, committed, recent Index) {
	g.recent = recent
	if g.damage != Unnamed {
		g.inherited = min(committed, g.last)
	}
	if g.damage == NoDamage {
		g.history.trim(oldest)
	}
}

// Unreadable reports that the leader has found that no node can read the entry i. The result tells whether a loss
// record may replace the entry. If the entry's publisher still waits, a mirror's acknowledgement of that record would
// confirm a message that no node has. The leader ends its epoch instead, so that the message is published again.
func (g *Group) Unreadable(now time.Duration, i Index, out *Effects) (mayReplace bool) {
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

// discard forgets the whole log of a mirror.
func (g *Group) discard(out *Effects) {
	g.history, g.damage, g.inexact = unreplicated, NoDamage, false
	g.last, g.stored, g.committed, g.inherited = 0, 0, 0, 0
	out.add(Effect{Do: DeleteLog})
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
// log has confirmed messages that the other lacks.
func (g *Group) handleAhead(now time.Duration, p *peer, boot uint32, same Index, out *Effects) {
	if p.mode != handshaking {
		return
	}
	p.Boot, p.mode, p.acked = boot, ahead, 0
	if same >= max(g.lead.epochStart, g.committed) {
		g.yield(now, p, out)
	} else {
		p.contradicts = true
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

// Differs reports that a mirror has an entry with other contents than the leader's.
func (g *Group) Differs(n NodeID) {
	if p := g.peer(n); p != nil {
		p.contradicts, p.differs = true, true
	}
}

// Describe sets the fields of p that are about damage.
func (g *Group) Describe(p *LogInfo) {
	p.Damaged, p.Named, p.Stopped = g.damage != NoDamage, g.damage == Missing, g.Contradicted() != 0
	p.Differs = p.Stopped && g.peer(g.Contradicted()).differs
}

// Contradicted returns a node whose copy contradicts this leader's; 0 if there is none. The leader then commits
// nothing, and its queue has to pause.
func (g *Group) Contradicted() NodeID {
	for i := 0; g.lead != nil && i < len(g.lead.peers); i++ {
		if p := &g.lead.peers[i]; p.contradicts {
			return p.Node
		}
	}
	return 0
}

// A rebuild is the state of a request to discard a mirror's log and backfill it.
type rebuild uint8

const (
	kept    rebuild = iota // there is no request
	wanted                 // the mirror must first cease to count as complete
	ordered                // the leader's handshake tells the mirror to discard its log
)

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
