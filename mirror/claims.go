package mirror

import (
	"slices"
	"time"
)

// A claim is the leader's announcement that entries up to an index may be delivered. A new leader marks as redelivered
// the entries that its predecessor may have delivered, and only those, so it must know how far the deliveries went.
// Therefore each message of a leader carries its claim, and an entry is delivered only when the whole in-sync set knows
// the claim to it. The rule is the same as for committing, except that a mirror keeps the claim in memory: it waits for
// no disk.
//
// New entries are claimed as they are shipped, if clients wait for them; the acknowledgements that commit them grant
// the claim too. In a backlog the queue claims some thousand entries ahead of its deliveries. A member that may have
// missed a claim, because it was out of sync or has restarted, takes all of its entries for delivered when it begins to
// lead.

// raiseClaim claims the entries up to upTo. Mirrors are told at once only if some entries up to known were not claimed:
// the others have to wait for an acknowledgement anyway, which answers for the claim too.
func (g *Group) raiseClaim(now time.Duration, upTo, known Index, out *Effects) {
	old := g.claimed
	if upTo <= old {
		return
	}
	g.claimed = upTo
	if old >= known {
		return
	}
	for i := range g.lead.peers {
		p := &g.lead.peers[i]
		if p.mode == disconnected {
			continue
		}
		if p.acked == g.last && p.heard == old {
			p.since = now
		}
		g.tell(p, false, Message{Kind: Claim}, out)
	}
}

// hearsClaim answers a leader's claim, even while the log stores nothing.
func (g *Group) hearsClaim(from NodeID, m *Message, out *Effects) {
	switch {
	case m.Epoch < g.epoch:
		g.refuse(from, out)
	case m.Epoch == g.epoch && g.lead == nil && m.Round == g.round:
		g.claimed = max(g.claimed, m.Claimed)
		g.answer(Message{Kind: Heard, Claimed: g.claimed}, out)
	}
}

// heardClaim notes which claim a mirror knows. Until it is greeted again, that may be a higher one than the leader's.
func (g *Group) heardClaim(now time.Duration, p *peer, boot uint32, m *Message) {
	if n := min(m.Claimed, g.claimed); n > p.heard && p.Boot == boot {
		p.heard, p.since = n, now
	}
}

// grant finds the last claim that every possible next leader knows.
func (g *Group) grant(out *Effects) {
	l := g.lead
	if l.granted == g.claimed {
		return
	}
	n := g.claimed
	for _, m := range g.decision.InSync {
		n = min(n, g.heard(m))
	}
	for _, m := range l.asked {
		n = min(n, g.heard(m))
	}
	if n > l.granted {
		l.granted = n
		out.add(Effect{Do: Grant, Claimed: n})
	}
}

// heard returns the last claim that m, in this incarnation, knows.
func (g *Group) heard(m Member) Index {
	if m.Node == g.self.Node {
		return g.claimed
	}
	if p := g.peer(m.Node); p != nil && p.Member == m {
		return p.heard
	}
	return 0
}

// knewClaims reports whether the node would have heard each claim under the decision old, which d follows.
func (g *Group) knewClaims(old, d *Decision) bool {
	if !d.Shared && (old == nil || !old.Shared) {
		return true
	}
	return old != nil && d.Version == old.Version+1 && slices.Contains(old.InSync, g.self)
}

// Undelivered says that no entry behind last was delivered. A new group takes all for delivered.
func (g *Group) Undelivered(last Index) { g.claimed = min(g.claimed, last) }
