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

// announceWatermark claims the entries up to upTo. Mirrors are told at once only if some entries up to known were not
// claimed: the others have to wait for an acknowledgement anyway, which answers for the claim too.
func (g *Group) announceWatermark(now time.Duration, upTo, known Index, out *Effects) {
	old := g.watermark
	if upTo <= old {
		return
	}
	g.watermark = upTo
	if old >= known {
		return
	}
	for i := range g.lead.peers {
		p := &g.lead.peers[i]
		if p.mode == disconnected {
			continue
		}
		if p.acked == g.last && p.watermark == old {
			p.since = now
		}
		g.send(p, false, Message{Kind: Watermark}, out)
	}
}

// handleWatermark answers a leader's claim, even while the log stores nothing.
func (g *Group) handleWatermark(from NodeID, m *Message, out *Effects) {
	switch {
	case m.Epoch < g.epoch:
		g.fence(from, out)
	case m.Epoch == g.epoch && g.lead == nil && m.Round == g.round:
		g.watermark = max(g.watermark, m.Watermark)
		g.respond(Message{Kind: WatermarkAck, Watermark: g.watermark}, out)
	}
}

// recordWatermark notes which claim a mirror knows. Until it is greeted again, that may be a higher one than the
// leader's.
func (g *Group) recordWatermark(now time.Duration, p *peer, boot uint32, m *Message) {
	if n := min(m.Watermark, g.watermark); n > p.watermark && p.Boot == boot {
		p.watermark, p.since = n, now
	}
}

// commitWatermark finds the last claim that every possible next leader knows.
func (g *Group) commitWatermark(out *Effects) {
	l := g.lead
	if l.committedWatermark == g.watermark {
		return
	}
	n := g.watermark
	for _, m := range g.decision.InSync {
		n = min(n, g.watermarkOf(m))
	}
	for _, m := range l.proposed {
		n = min(n, g.watermarkOf(m))
	}
	if n > l.committedWatermark {
		l.committedWatermark = n
		out.add(Effect{Do: CommitWatermark, Watermark: n})
	}
}

// watermarkOf returns the last claim that m, in this incarnation, knows.
func (g *Group) watermarkOf(m Member) Index {
	if m.Node == g.self.Node {
		return g.watermark
	}
	if p := g.peer(m.Node); p != nil && p.Member == m {
		return p.watermark
	}
	return 0
}

// knewWatermark reports whether the node would have heard each claim under the decision old, which d follows.
func (g *Group) knewWatermark(old, d *Decision) bool {
	if !d.Shared && (old == nil || !old.Shared) {
		return true
	}
	return old != nil && d.Version == old.Version+1 && slices.Contains(old.InSync, g.self)
}

// Undelivered says that no entry behind last was delivered. A new group takes all for delivered.
func (g *Group) Undelivered(last Index) { g.watermark = min(g.watermark, last) }
