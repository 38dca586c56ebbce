package mirror

import (
	"slices"
	"time"
)

// The delivery watermark is the last entry that clients may have received. A new leader marks the entries up to the
// watermark as redelivered, and no others. So every message of a leader carries the watermark, and an entry is
// delivered only when the whole in-sync set has acknowledged a watermark that covers the entry. Such a watermark is
// committed. The rule is the same as for entries, except that a mirror keeps the watermark in memory and waits for no
// disk.
//
// If clients wait for new entries, the leader raises the watermark as it ships them. One acknowledgement then commits
// both the entries and the watermark. In a backlog the queue keeps the watermark some thousand entries ahead of its
// deliveries. A member that was out of sync or has restarted may have missed a watermark. When such a member begins to
// lead, it treats all its entries as delivered.

// announceWatermark raises the watermark to upTo. Mirrors get a message of their own only if the old watermark was
// below known. Later entries must wait for an Ack anyway, and the Ack carries the watermark too.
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

// handleWatermark acknowledges a leader's watermark, even while the log stores nothing.
func (g *Group) handleWatermark(from NodeID, m *Message, out *Effects) {
	switch {
	case m.Epoch < g.epoch:
		g.fence(from, out)
	case m.Epoch == g.epoch && g.lead == nil && m.Round == g.round:
		g.watermark = max(g.watermark, m.Watermark)
		g.respond(Message{Kind: WatermarkAck, Watermark: g.watermark}, out)
	}
}

// recordWatermark records the watermark that a mirror has acknowledged. Until its next handshake a mirror may report a
// higher watermark than the leader's.
func (g *Group) recordWatermark(now time.Duration, p *peer, boot uint32, m *Message) {
	if n := min(m.Watermark, g.watermark); n > p.watermark && p.Boot == boot {
		p.watermark, p.since = n, now
	}
}

// commitWatermark commits the highest watermark that every possible next leader knows.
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

// watermarkOf returns the watermark that this incarnation of m has acknowledged.
func (g *Group) watermarkOf(m Member) Index {
	if m.Node == g.self.Node {
		return g.watermark
	}
	if p := g.peer(m.Node); p != nil && p.Member == m {
		return p.watermark
	}
	return 0
}

// knewWatermark reports whether the node has received every watermark under the decision old, which precedes d.
func (g *Group) knewWatermark(old, d *Decision) bool {
	if !d.Replicated && (old == nil || !old.Replicated) {
		return true
	}
	return old != nil && d.Version == old.Version+1 && slices.Contains(old.InSync, g.self)
}

// Undelivered reports that no entry after last was delivered. A new group treats all entries as delivered.
func (g *Group) Undelivered(last Index) { g.watermark = min(g.watermark, last) }
