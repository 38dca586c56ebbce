package mirror

import "time"

// A peer is another member as the leader sees it.
type peer struct {
	Member             // Boot is 0 until the mirror has answered
	mode               mode
	rebuild            rebuild
	contradicts        bool  // see Contradicted
	differs            bool  // see Differs
	watermarksInFlight uint8 // unanswered Watermark messages of this round, modulo 256
	round              uint32
	next               Index         // next entry to ship
	acked              Index         // last entry of the leader's log that the mirror has stored
	watermark          Index         // highest watermark that the mirror has acknowledged
	goal               Index         // entry that the mirror needs before it may join the in-sync set
	inFlight           int           // bytes, approximately
	since              time.Duration // when the mirror last made progress, or had everything
	timed              Index         // an entry that was shipped as it was appended; 0: none
	timedAt            time.Duration // when that entry was shipped
	watch              stopwatch
}

// within reports whether m is the peer, or a later incarnation that has not answered yet.
func (p *peer) within(m Member) bool { return m.Node == p.Node && m.Boot >= p.Boot }

type mode uint8

const (
	disconnected mode = iota // not connected
	handshaking              // has not reported yet where its log ends
	ahead                    // keeps committed entries that the leader lacks, and gets nothing
	behind                   // is backfilled from the log, a batch at a time, and gets no settlements
	settling                 // gets each change as it happens, but lacks earlier settlements
	caughtUp                 // has the earlier settlements too
)

// beginRound sends a Handshake to p. Answers from earlier rounds are ignored from then on.
func (g *Group) beginRound(p *peer, out *Effects) {
	l := g.lead
	l.rounds++
	p.round, p.mode, p.inFlight, p.timed, p.watermarksInFlight = l.rounds, handshaking, 0, 0, 0
	d := g.decision
	if g.damage != NoDamage {
		return // see Repaired
	}
	g.send(p, false, Message{Kind: Handshake, Last: g.last, Runs: g.history, Version: d.Version, Lossy: d.Lossy,
		Rebuild: p.rebuild == ordered, Divergence: d.divergence(p.Node)}, out)
}

// send sends m in p's current round. fresh is for a Ship: see Effect.
func (g *Group) send(p *peer, fresh bool, m Message, out *Effects) {
	m.Epoch, m.Round, m.Committed, m.Watermark = g.lead.epoch, p.round, g.committed, g.watermark
	if m.Kind == Watermark {
		p.watermarksInFlight++
	}
	out.add(Effect{Do: Send, Fresh: fresh, To: p.Node, Message: m})
}

// ship sends the entries just appended to a mirror that has all earlier entries. If too many bytes are in flight, the
// mirror is left behind and later backfilled from the log. So a slow mirror does not keep messages in memory.
func (g *Group) ship(now time.Duration, p *peer, prev Index, b *Batch, out *Effects) {
	switch {
	case p.mode == behind:
		g.backfill(p, out)
	case p.mode < settling:
	case p.inFlight > 0 && p.inFlight+b.Bytes > g.opt.MaxInFlight, g.outruns(now, p):
		p.mode, p.timed = behind, 0
	default:
		g.send(p, b.Bytes > 0, Message{Kind: Ship, Prev: prev, Last: g.last, Of: b.Of}, out)
		p.next = g.last + 1
		p.inFlight += b.Bytes
		if p.acked >= p.timed {
			p.timed, p.timedAt = g.last, now
		}
	}
}

// outruns reports whether the queue commits without p, and entries take longer than LagTimeout to reach p's log.
//
// Publishers do not wait for such a mirror. So its entries would pile up on a slow link, and the confirms of all other
// queues would wait behind them. A backfill sends only what the link has room for.
func (g *Group) outruns(now time.Duration, p *peer) bool {
	return p.acked < min(p.timed, g.committed) && now-p.timedAt > g.opt.LagTimeout
}

// handleResponse handles a message of a mirror's current round. boot is the mirror's incarnation.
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
			p.Boot, p.contradicts, p.differs = boot, false, false
			if p.rebuild == ordered {
				p.rebuild = kept
			}
			p.mode, p.next, p.acked, p.watermark = behind, m.Last+1, m.Stored, min(m.Watermark, g.watermark)
		case settling: // the answer to the last Keep: an earlier Keep was answered before the backfill resumed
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
		way := p.next - 1 - p.acked // entries in flight
		p.inFlight -= int(uint64(p.inFlight) / uint64(max(way, 1)) * uint64(min(way, m.Stored-p.acked)))
		p.acked, p.since = m.Stored, now
		if p.acked+1 == p.next {
			p.inFlight = 0
		}
	}
	g.backfill(p, out)
	g.commit(now, out)
	g.propose(now, out)
}

func (g *Group) backfillAll(out *Effects) {
	for i := range g.lead.peers {
		g.backfill(&g.lead.peers[i], out)
	}
}

// backfill ships the next batch from the log to a mirror that is behind, once the mirror has stored the previous batch.
// Far from the end of the log, half of that batch suffices, so the link is not idle while the mirror syncs.
//
// After the last batch the mirror gets each change as it happens, and a Keep for the settlements that it has missed.
// The mirror has caught up only when it has answered the Keep. If it led before that, settled messages would return.
func (g *Group) backfill(p *peer, out *Effects) {
	if p.mode != behind || !g.mayBackfill(p) {
		return
	}
	end := g.last
	if g.decision.Policy.Stream {
		end = g.stored // the log may still lose later entries, and the mirror would treat them as settled
	}
	budget := Index(g.opt.Batch)
	if p.acked+1 < p.next {
		unanswered := p.next - 1 - p.acked
		if unanswered > budget/2 || p.next+budget > end {
			return
		}
		budget -= unanswered
	}
	for p.next <= end && budget > 0 {
		last := min(g.history.end(p.next, g.last), p.next+budget-1, end)
		g.send(p, false, Message{Kind: Ship, Prev: p.next - 1, Last: last, Of: g.history.of(p.next)}, out)
		budget -= min(budget, last+1-p.next)
		p.next = last + 1
	}
	switch {
	case p.next <= g.last || end < g.last:
	case g.last == 0:
		p.mode = caughtUp
	default:
		p.mode = settling
		g.send(p, false, Message{Kind: Keep, Last: g.last}, out)
	}
}

// mayBackfill reports whether p should get the entries that it lacks. With ha-sync-mode manual a new mirror waits until
// an operator requests the backfill, until there is little to copy, or until the queue cannot confirm without the
// mirror.
func (g *Group) mayBackfill(p *peer) bool {
	l, d := g.lead, g.decision
	if !d.isMember(p.Node) {
		return false // its copy is only compared
	}
	return !d.Manual || !d.CanConfirm || l.syncing || l.live >= 0 && l.live <= g.opt.Batch ||
		d.IsComplete(p.Node) || p.acked >= g.last
}

// Copying returns the last entry of the shortest log among the mirrors that are being backfilled. ok is false if there
// is none.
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

// CaughtUp reports whether every possible next leader knows all settlements. A mirror that is being backfilled does
// not.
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
