package mirror

import "slices"

// handleHandshake begins to follow a leader, or begins a new round with the same leader. Entries that contradict the
// leader's log are truncated, unless they are committed or divergent.
//
// Each early return below keeps the log as it is, because the log may have messages that the leader lacks. The leader
// repeats the handshake once these messages are safe.
func (g *Group) handleHandshake(from NodeID, m *Message, log Log, out *Effects) {
	if m.Epoch < g.epoch {
		g.fence(from, out)
		return
	}
	if m.Epoch == g.epoch && (g.lead != nil || m.Round <= g.round) {
		return // a stale handshake
	}
	if g.lead != nil {
		g.stepDown(out)
	}
	g.observeEpoch(m.Epoch)
	g.leader, g.round, g.version, g.watermark = from, m.Round, max(g.version, m.Version), m.Watermark
	same := g.commonWith(m)
	switch from, found := g.surplus(same, m, log); {
	case g.broken, g.damage == Missing:
		return // until Writable or Repaired
	case m.Damaged:
		return // until the leader is upgraded
	case found == committed:
		g.watermark = g.last
		g.respond(Message{Kind: Ahead, Last: min(same, g.stored)}, out)
		return
	case found == divergent:
		out.add(Effect{Do: Quarantine, Of: g.epoch, Prev: from, Last: g.last})
		return
	case (g.damage != NoDamage || m.Rebuild) && !g.verified && log.Live(1, g.last):
		out.add(Effect{Do: Verify})
		return
	case found == interrupted:
		out.add(Effect{Do: Abandon, Prev: same, Last: g.last})
	}
	switch {
	case g.damage != NoDamage || m.Rebuild:
		g.discard(out)
	case same < g.last:
		g.truncate(same, out)
	}
	g.verified, g.quarantined, g.recent = false, false, 0
	g.adoptHistory(m, out)
	g.match(out)
}

// adoptHistory takes over the epochs of the leader that has sent the handshake m.
func (g *Group) adoptHistory(m *Message, out *Effects) {
	// From now on the leader decides which entries are the same. All entries before the leader's history are settled,
	// even those that only this log has.
	if first := m.Runs[0].First; g.history[0].First < first && g.last > 0 {
		out.add(Effect{Do: SettleRanges, Ranges: []Range{{From: 1, To: min(first-1, g.last)}}})
	}
	if !slices.Equal(g.history, m.Runs) { // most queues are empty, and share a history
		g.history = m.Runs
	}
	g.history.cut(g.last)
}

// match tells the leader that this log is a prefix of the leader's log.
func (g *Group) match(out *Effects) {
	g.respond(Message{Kind: Match, Last: g.last, Stored: g.stored, Watermark: g.watermark}, out)
}

// respond sends m to the leader, in the current round.
func (g *Group) respond(m Message, out *Effects) {
	m.Epoch, m.Round = g.epoch, g.round
	out.add(Effect{Do: Send, To: g.leader, Message: m})
}

// fence tells a leader of an older epoch that it is deposed.
func (g *Group) fence(leader NodeID, out *Effects) {
	out.add(Effect{Do: Send, To: leader, Message: Message{Kind: Fenced, Epoch: g.epoch}})
}

// follows reports whether m belongs to the current round of this mirror's leader. If so, the mirror adopts the commit
// index and the watermark of m.
func (g *Group) follows(from NodeID, m *Message, out *Effects) bool {
	if m.Epoch < g.epoch {
		g.fence(from, out)
		return false
	}
	if m.Epoch > g.epoch || g.lead != nil || m.Round != g.round || g.broken {
		return false
	}
	g.committed = max(g.committed, min(m.Committed, g.last))
	g.watermark = max(g.watermark, m.Watermark)
	return true
}

// applyToLog applies a Keep, Settle or Ship of the leader.
func (g *Group) applyToLog(m *Message, out *Effects) {
	switch m.Kind {
	case Keep:
		out.add(Effect{Do: KeepOnly, Last: m.Last, Ranges: m.Ranges, Counts: m.Counts})
		oldest := m.Last
		if len(m.Ranges) > 0 {
			oldest = m.Ranges[0].From
		}
		g.history.trim(oldest)
		if m.Last == g.last {
			out.add(Effect{Do: CaughtUp, Of: g.epoch})
		}
		g.match(out)
	case Settle:
		out.add(Effect{Do: SettleRanges, Ranges: m.Ranges, Counts: m.Counts})
	case Ship:
		switch {
		case m.Prev > g.last:
			g.respond(Message{Kind: Resync}, out)
			return
		case m.Prev < g.last:
			return // the log has them already
		}
		g.history.add(m.Of, m.Prev+1)
		g.last = m.Last
		g.committed = max(g.committed, min(m.Committed, g.last))
		out.add(Effect{Do: Append, Prev: m.Prev, Last: m.Last, Of: m.Of})
	}
}
