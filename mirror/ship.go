package mirror

import "time"

// A peer is another member as the leader sees it.
type peer struct {
	Member             // Boot is 0 until it has answered
	mode               mode
	rebuild            rebuild
	merged             bool  // see Merges
	watermarksInFlight uint8 // messages of the kind Claim in this round that it has not answered, modulo 256
	round              uint32
	next               Index         // next entry to ship
	acked              Index         // last entry of the leader's log that it has stored
	matched            Index         // end of its log when it answered the greeting
	watermark          Index         // last claim that it knows of
	goal               Index         // entry that it needs before it may join the in-sync set
	inFlight           int           // bytes on the way, about
	since              time.Duration // time of its last progress, or when it last had everything
	watch              stopwatch
}

// within reports whether m is the peer, or a later incarnation that has not answered yet.
func (p *peer) within(m Member) bool { return m.Node == p.Node && m.Boot >= p.Boot }

type mode uint8

const (
	disconnected mode = iota // not connected
	handshaking              // has not said yet where its log ends
	ahead                    // keeps committed entries that the leader lacks, and gets nothing
	behind                   // fed from the log, a batch at a time, and not told of settlements
	settling                 // gets everything as it happens, but has yet to catch up with earlier settlements
	caughtUp                 // has done so
)

// beginRound begins a new round.
func (g *Group) beginRound(p *peer, out *Effects) {
	l := g.lead
	l.rounds++
	p.round, p.mode, p.inFlight, p.watermarksInFlight = l.rounds, handshaking, 0, 0
	d := g.decision
	lossy, doubt := d.Lossy, d.doubt(p.Node)
	if p.merged && g.damage == nil && p.rebuild == ordered {
		lossy, doubt = l.epoch, nil // its entries are salvaged already
	}
	g.send(p, false, Message{Kind: Handshake, Last: g.last, Runs: g.history, Version: d.Version, Lossy: lossy,
		Damage: g.damage, Rebuild: p.rebuild == ordered, Doubt: doubt}, out)
}

// send sends m as a part of p's round. fresh is for a Ship: see Effect.
func (g *Group) send(p *peer, fresh bool, m Message, out *Effects) {
	m.Epoch, m.Round, m.Committed, m.Watermark = g.lead.epoch, p.round, g.committed, g.watermark
	if m.Kind == Watermark {
		p.watermarksInFlight++
	}
	out.add(Effect{Do: Send, Fresh: fresh, To: p.Node, Message: m})
}

// ship sends the entries just appended to a mirror that has all before them. If too much is on the way already, the
// mirror is left behind: the messages are not kept in memory for it.
func (g *Group) ship(p *peer, prev Index, b *Batch, out *Effects) {
	switch {
	case p.mode == behind:
		g.backfill(p, out)
	case p.mode < settling:
	case p.inFlight > 0 && p.inFlight+b.Bytes > g.opt.MaxInFlight:
		p.mode = behind
	default:
		g.send(p, b.Bytes > 0, Message{Kind: Ship, Prev: prev, Last: g.last, Of: b.Of}, out)
		p.next = g.last + 1
		p.inFlight += b.Bytes
	}
}

// handleResponse takes a message of a mirror's round. boot is the mirror's incarnation.
func (g *Group) handleResponse(now time.Duration, p *peer, boot uint32, m *Message, out *Effects) {
	switch m.Kind {
	case Resync:
		g.beginRound(p, out)
		return
	case Ahead:
		g.handleAhead(now, p, boot, m.Last, out)
	case Match:
		switch p.mode {
		case handshaking:
			p.Boot = boot
			if p.rebuild == ordered {
				p.rebuild = kept
			}
			p.mode, p.next, p.acked, p.watermark = behind, m.Last+1, m.Stored, min(m.Watermark, g.watermark)
			p.matched = m.Last
		case settling: // answer to the last Keep: all behind the one before was stored before the mirror was fed again
			p.mode = caughtUp
		default:
			return
		}
	case WatermarkAck:
		p.watermarksInFlight--
		g.recordWatermark(now, p, boot, m)
		g.commitWatermark(out)
		g.propose(now, out)
		return
	case Ack:
		g.recordWatermark(now, p, boot, m)
		if m.Stored <= p.acked || p.mode == ahead {
			return
		}
		way := p.next - 1 - p.acked // entries that the bytes on the way belong to
		p.inFlight -= int(uint64(p.inFlight) / uint64(max(way, 1)) * uint64(min(way, m.Stored-p.acked)))
		p.acked, p.since = m.Stored, now
		if p.acked+1 == p.next {
			p.inFlight = 0
		}
	}
	g.backfill(p, out)
	g.repair(now, out)
	g.commit(now, out)
	g.propose(now, out)
}

func (g *Group) backfillAll(out *Effects) {
	for i := range g.lead.peers {
		g.backfill(&g.lead.peers[i], out)
	}
}

// backfill ships the next batch from the log to a mirror that is behind, once it has stored the one before. After the
// last batch the mirror gets everything as it happens, and a Keep, since it was told of no settlements meanwhile. It is
// level when it has answered that: as a leader it would otherwise bring back the messages that were settled while it
// was away.
func (g *Group) backfill(p *peer, out *Effects) {
	if p.mode != behind || p.acked+1 < p.next || !g.mayBackfill(p) {
		return
	}
	end := g.last
	if g.decision.Policy.Stream {
		end = g.stored // the log may yet lose the others, and the mirror would take them for settled
	}
	for budget := Index(g.opt.Batch); p.next <= end && budget > 0; {
		last := min(g.history.end(p.next, g.last), p.next+budget-1, end)
		g.send(p, false, Message{Kind: Ship, Prev: p.next - 1, Last: last, Of: g.history.of(p.next)}, out)
		budget -= min(budget, last+1-p.next)
		p.next = last + 1
	}
	switch {
	case p.next <= g.last || end < g.last:
	case g.damage != nil: // a Keep would settle the missing entries
	case g.last == 0:
		p.mode = caughtUp
	default:
		p.mode = settling
		g.send(p, false, Message{Kind: Keep, Last: g.last}, out)
	}
}

// mayBackfill reports whether p should get the entries that it lacks. With ha-sync-mode manual a new mirror waits until
// an operator requests it, until there is next to nothing to copy, or until the queue needs it to confirm anything.
func (g *Group) mayBackfill(p *peer) bool {
	l, d := g.lead, g.decision
	if g.damage != nil {
		return p == g.donor() && l.hasMerged(p.matched) // the merge may repair entries
	}
	if !d.isMember(p.Node) {
		return false // its copy is only compared
	}
	return !d.Manual || !d.CanConfirm || l.syncing || l.live >= 0 && l.live <= g.opt.Batch ||
		d.IsComplete(p.Node) || p.acked >= g.last
}

// Copying returns the last entry of the shortest log among the mirrors that are being fed. ok is false if there is
// none.
func (g *Group) Copying() (has Index, ok bool) {
	if g.lead == nil {
		return 0, false
	}
	for i := range g.lead.peers {
		if p := &g.lead.peers[i]; p.mode == behind && g.mayBackfill(p) && (!ok || p.acked < has) {
			has, ok = p.acked, true
		}
	}
	return has, ok
}

// CaughtUp reports whether every possible next leader knows all settlements. A mirror that is being fed does not.
func (g *Group) CaughtUp() bool {
	if g.lead == nil {
		return false
	}
	knows := func(m Member) bool {
		p := g.peer(m.Node)
		return m.Node == g.self.Node || p != nil && p.Member == m && p.mode == caughtUp
	}
	for _, list := range [][]Member{g.decision.InSync, g.lead.proposed} {
		for _, m := range list {
			if !knows(m) {
				return false
			}
		}
	}
	return true
}

// MirrorProgress calls yield with the last entry of each mirror that has reported one, if this node leads.
func (g *Group) MirrorProgress(yield func(n NodeID, last Index) bool) {
	if g.lead == nil {
		return
	}
	for i := range g.lead.peers {
		if p := &g.lead.peers[i]; p.Boot != 0 && !yield(p.Node, p.acked) {
			return
		}
	}
}

// peer returns a member other than this node, nil if there is none or this node does not lead.
func (g *Group) peer(n NodeID) *peer {
	if g.lead == nil {
		return nil
	}
	for i := range g.lead.peers {
		if p := &g.lead.peers[i]; p.Node == n {
			return p
		}
	}
	return nil
}
