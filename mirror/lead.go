package mirror

import (
	"slices"
	"time"
)

// leaderState is the state that a group has only while its node leads.
type leaderState struct {
	epoch      Epoch
	epochStart Index // last entry when the epoch began: a former leader may have confirmed up to here
	peers      []peer
	rounds     uint32

	committedWatermark Index // last entry that may be delivered: watermark.go

	proposed    []Member      // requested in-sync set, which may be decided any moment; nil: no request
	nextRequest time.Duration // earliest time of the next request

	since  time.Duration // when the leader's log last made progress, or had stored everything
	oldest time.Duration // when the first entry without an answer was appended, or the last progress
	failed []Range       // entries refused to their publishers, and not committed yet
	recent []Range       // the last refusalsMax ranges that this leader has refused, committed or not

	refusalAsked bool // the start or end of an open refusal is requested, and may be decided
	renumbered   bool // the log has lost marks, so refusals of earlier epochs may not fit its entries

	watch stopwatch // of the leader's log

	live       int    // messages left in the queue; -1 if not known
	syncing    bool   // sync_queue was requested
	torn       bool   // the log has lost the entries after stored, which wait for the next epoch
	unreadable bool   // with torn: a stored entry is lost too, so nothing is committed. See Unreadable
	successor  Member // the mirror that the leader yields to; nothing is committed meanwhile

	handOver handOver
}

// becomeLeader takes over the leadership.
func (g *Group) becomeLeader(now time.Duration, out *Effects) {
	g.lead = &leaderState{epoch: g.epoch, epochStart: g.last, since: now, oldest: now, live: -1}
	g.lead.renumbered = g.damage == accepted
	if g.lead.renumbered {
		g.damage = NoDamage
	} else {
		g.lead.failed = g.refused()
	}
	g.recent = 0
	out.add(Effect{Do: Lead, Last: g.last, Watermark: g.watermark})
	g.settleRefused(out)
	if g.lead.renumbered && len(g.decision.Refused) > 0 {
		g.request(Request{}, out) // this request and all later ones leave the refusals out
	}
	g.reconcile(now, out)
}

// reconcile adapts the leader's state to a decision in which this node still leads.
func (g *Group) reconcile(now time.Duration, out *Effects) {
	l, d := g.lead, g.decision
	// A pending request names the version of an earlier decision, so the request can no longer be granted.
	l.proposed, l.refusalAsked = nil, false
	if l.handOver.stage == requested && !l.torn {
		l.handOver = handOver{}
		out.add(Effect{Do: Resume})
	}
	if p := g.peer(l.successor.Node); p != nil {
		g.beginRound(p, out) // the successor was refused: it is down or has restarted
	}
	l.successor = Member{}
	members := d.members()
	for _, c := range d.Partial {
		if d.mayBeAhead(c.Node) {
			members = append(members, c.Node)
		}
	}
	l.peers = slices.DeleteFunc(l.peers, func(p peer) bool { return !slices.Contains(members, p.Node) })
	for _, n := range members {
		if n != g.self.Node && g.peer(n) == nil {
			p := peer{Node: n, since: now, goal: l.epochStart}
			if x := d.divergence(n); x != nil && x.Rebuild {
				p.rebuild = ordered
				if d.IsComplete(n) {
					p.rebuild = wanted
				}
			}
			l.peers = append(l.peers, p)
			g.beginRound(&l.peers[len(l.peers)-1], out)
		}
	}
	g.rebuildAll(out)
	g.backfillAll(out) // the new policy may not hold mirrors back any more
	g.commit(now, out)
	g.propose(now, out)
}

// The events that follow concern a leader; other groups ignore them.

// A Batch is a number of entries that the leader's queue has appended at once.
type Batch struct {
	Last      Index // the last entry; the first follows the log's last entry
	Of        Epoch // epoch of the IndexMap
	Bytes     int   // size of the entries, about; 0: they have to be read from the log
	Watermark Index // as in RaiseWatermark
}

// Appended reports that the queue has appended entries.
func (g *Group) Appended(now time.Duration, b Batch, out *Effects) {
	l := g.lead
	if l == nil {
		return
	}
	g.announceWatermark(now, min(b.Watermark, b.Last), g.committed, out)
	prev := g.last
	g.history.add(b.Of, prev+1)
	g.last = b.Last
	if g.answeredFor() == prev {
		l.oldest = now
	}
	if g.stored == prev {
		l.since = now
	}
	for i := range l.peers {
		p := &l.peers[i]
		if p.acked == prev && p.mode != disconnected {
			p.since = now
		}
		g.ship(now, p, prev, &b, out)
	}
	g.startStopwatches(now)
	g.avoidSlow(now, out)
}

// RaiseWatermark reports that clients may soon receive the entries up to upTo, or have received them.
func (g *Group) RaiseWatermark(now time.Duration, upTo Index, out *Effects) {
	if g.lead != nil {
		g.announceWatermark(now, min(upTo, g.last), g.last, out)
		g.commitWatermark(out)
	}
}

// Settled reports that the queue has settled committed entries, and has live messages left. counts belong to entries
// that stay live.
func (g *Group) Settled(ranges []Range, counts []DeliveryCount, live int, out *Effects) {
	if g.lead != nil {
		g.lead.live = live
		g.settle(ranges, counts, out)
		g.backfillAll(out)
	}
}

// Linked reports a new connection to a node.
func (g *Group) Linked(now time.Duration, n NodeID, out *Effects) {
	if p := g.peer(n); p != nil {
		p.since, p.watch = now, stopwatch{}
		g.beginRound(p, out)
	}
}

// Unlinked reports that the connection to a node is lost.
func (g *Group) Unlinked(now time.Duration, n NodeID) {
	if p := g.peer(n); p != nil {
		if p.acked == g.last {
			p.since = now
		}
		p.mode, p.watch = disconnected, stopwatch{}
	}
}

// Synchronise starts or stops the backfill of mirrors that the policy holds back (sync_queue).
func (g *Group) Synchronise(on bool, out *Effects) {
	if g.lead != nil {
		g.lead.syncing = on
		g.backfillAll(out)
	}
}

// commit advances the commit index over the entries that are replicated. The effect Commit releases their confirms.
func (g *Group) commit(now time.Duration, out *Effects) {
	l := g.lead
	g.readStopwatches(now)
	g.commitWatermark(out)
	n := g.replicated()
	if l.refusalAsked || g.refusalOpen() {
		n = min(n, g.answeredFor())
	}
	if n <= g.committed || n <= l.epochStart && g.skips(n) {
		return
	}
	g.committed = n
	l.oldest = now
	out.add(Effect{Do: Commit, Last: n})
	g.settleRefused(out)
	if g.decision.Policy.Stream {
		g.broadcast(Message{Kind: Settle}, out) // each message carries the commit index; a Settle needs no answer
	}
	g.drain(now, out)
}

// replicated returns the last entry that the whole in-sync set has stored, or 0 while the leader may not commit. A
// member of a proposed set counts already, because the decision may be made any moment. A member that is to leave
// counts until the leader has learned of the decision. Kafka calls this union the maximal ISR.
func (g *Group) replicated() Index {
	l := g.lead
	if !g.decision.CanConfirm || g.damage != NoDamage || l.unreadable || g.Contradicted() != 0 ||
		l.successor.Node != 0 {
		return 0
	}
	n := g.stored // the leader's own log counts like any other
	for _, m := range g.decision.InSync {
		n = min(n, g.storedBy(m))
	}
	for _, m := range l.proposed {
		n = min(n, g.storedBy(m))
	}
	return n
}

// storedBy returns the last entry of the leader's log that this incarnation of m has stored. For the leader itself it
// returns the last entry: callers check g.stored.
func (g *Group) storedBy(m Member) Index {
	if m.Node == g.self.Node {
		return g.last
	}
	if p := g.peer(m.Node); p != nil && p.Member == m {
		return p.acked
	}
	return 0
}

// settle settles committed entries, here and on the mirrors. An uncommitted entry must not cause a settlement: the
// entry may still be truncated, and then both messages would be gone. So a queue accepts a message only when the
// message is committed.
//
// Delivery counts travel with the settlements. A mirror that is behind gets both later, in a Keep.
func (g *Group) settle(ranges []Range, counts []DeliveryCount, out *Effects) {
	if len(ranges)+len(counts) == 0 {
		return
	}
	out.add(Effect{Do: SettleRanges, Ranges: ranges, Counts: counts})
	g.broadcast(Message{Kind: Settle, Ranges: ranges, Counts: counts}, out)
}

// broadcast sends m to the mirrors that receive each change as it happens.
func (g *Group) broadcast(m Message, out *Effects) {
	for i := range g.lead.peers {
		if p := &g.lead.peers[i]; p.mode >= settling {
			g.send(p, false, m, out)
		}
	}
}
