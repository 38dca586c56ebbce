package mirror

import (
	"slices"
	"time"
)

// A Group is one node's part in the mirroring of one queue. Its methods are called by one goroutine at a time. Those
// that take Effects are the events of the node: now is the time by its monotonic clock, and the tasks that follow are
// appended to out.
//
// An idle group needs no time and no message: it asks for a Tick by Deadline, and only while something waits. It takes
// 144 bytes, and a leader's 224 more and 96 for each mirror.
type Group struct {
	// immutable
	self Member
	opt  *Options

	decision *Decision // the newest that the node has applied; nil before the first
	version  uint64    // of the newest decision heard of, which the node may not have applied yet
	epoch    Epoch     // the newest heard of: leaders of older ones are refused

	history   history
	last      Index  // last entry of the log
	stored    Index  // last entry that the log has stored
	committed Index  // last entry known to be committed. More may be
	watermark Index  // last entry that may have been delivered: claims.go
	inherited Index  // last entry that the log, when it was opened, recorded as committed
	recent    Index  // as in Inherit, until the log has led or followed; then 0
	damage    *Range // first and last entry that the disk may have lost; nil if the log is intact: repair.go

	broken       bool         // the log stores nothing at present
	deduplicated bool         // see Firm
	verified     bool         // the next greeting may discard the log: see Verified
	quarantined  bool         // the entries that are in doubt in this epoch are safe outside the log
	leader       NodeID       // leader of epoch, once it has greeted
	round        uint32       // its newest one
	lead         *leaderState // nil unless this node leads
}

// unshared is the history of an empty log, and of a log whose queue is not Decision.Shared. Sharing it saves
// each such queue 16 bytes, and is safe because the runs of a history are never changed.
var unshared = history{{Epoch: 1, First: 1}}

// NewGroup returns the part of node self, whose log ends with entry last. runs are the epochs of the entries, from its
// Journal.
func NewGroup(self Member, opt *Options, runs []Run, last Index) *Group {
	return &Group{self: self, opt: opt, epoch: runs[len(runs)-1].Epoch, history: runs,
		last: last, stored: last, watermark: last}
}

// Leads reports whether this node serves the queue, as far as it knows.
func (g *Group) Leads() bool { return g.lead != nil }

// Last returns the last entry of the node's log.
func (g *Group) Last() Index { return g.last }

// LastStored returns the last entry that the node's log cannot lose any more.
func (g *Group) LastStored() Index { return g.stored }

// Committed returns the last entry that is known to be committed. More may be.
func (g *Group) Committed() Index { return g.committed }

// Watermark returns the last entry that may have been delivered, as far as the node knows.
func (g *Group) Watermark() Index { return g.watermark }

// Epoch returns the newest epoch that the group knows.
func (g *Group) Epoch() Epoch { return g.epoch }

// EpochOf returns the epoch in which a live entry was made. Entries with the same index and epoch are the same on all
// nodes.
func (g *Group) EpochOf(i Index) Epoch { return g.history.at(i) }

// A Log tells a group which entries are not settled.
type Log interface {
	// Live reports whether any of the entries from from to to is live.
	Live(from, to Index) bool
}

// Received takes a message of another member. m is borrowed, but its slices may be kept and must not change.
func (g *Group) Received(now time.Duration, from Member, m *Message, log Log, out *Effects) {
	switch m.Kind {
	case Handshake:
		g.handleHandshake(from.Node, m, log, out)
	case Ship, Keep, Settle:
		if g.follows(from.Node, m, out) {
			g.applyToLog(m, out)
		}
	case Watermark:
		g.handleWatermark(from.Node, m, out)
	case Fenced:
		if g.lead != nil && m.Epoch > g.lead.epoch {
			g.stepDown(out)
			g.observeEpoch(m.Epoch)
		}
	case Match, WatermarkAck, Ack, Resync, Ahead:
		if p := g.peer(from.Node); p != nil && m.Epoch == g.lead.epoch && m.Round == p.round {
			g.handleResponse(now, p, from.Boot, m, out)
			g.drain(now, out)
		}
	}
}

// Stored reports that the log keeps its entries up to last as the node's role demands: on a synced disk, or in memory.
// oldest is the first entry that is not settled.
func (g *Group) Stored(now time.Duration, last, oldest Index, out *Effects) {
	g.history.trim(oldest)
	last = min(last, g.last)
	if last <= g.stored || g.Torn() {
		return
	}
	g.stored = last
	if g.lead != nil {
		g.lead.since = now
		g.backfillAll(out)
		g.commit(now, out)
	} else if g.round != 0 {
		g.respond(Message{Kind: Ack, Stored: g.stored, Watermark: g.watermark}, out)
	}
}

// WriteFailed reports that the log could not store its entries up to last, and has forgotten those that were not
// Stored. No other node was told that this one has them.
func (g *Group) WriteFailed(now time.Duration, last Index, out *Effects) {
	again := g.broken
	g.broken = true
	last = min(last, g.last)
	if last <= g.stored {
		return
	}
	if g.lead == nil {
		g.truncate(g.stored, out)
		return
	}
	if g.decision.Policy.Stream || g.deduplicated && (g.othersInSync() || g.lead.proposed != nil) {
		// The next leader may commit the entries after all. If they were settled here, they would be a gap in a
		// stream's offsets, or a message that is confirmed and not mirrored: see Firm. So this log commits nothing
		// more, and is truncated when the epoch ends.
		g.lead.torn = true
		g.pause(0, out)
		if !again { // else after Options.Retry, or nodes with full disks would hand over as fast as they can
			g.askToHandOver(now, out)
		}
		return
	}
	// A leader cannot take back entries that it has shipped. It refuses and settles them, and another node should lead.
	// Entries from before the epoch were not confirmed either, for that takes this log too.
	if old := min(last, g.lead.epochStart); old > g.stored {
		g.lead.failed = slices.Insert(g.lead.failed, 0, Range{g.stored + 1, old})
		out.add(Effect{Do: Fail, Last: old}) // the queue began with them
	}
	g.fail(now, last, out)
	g.stored = last
	g.commit(now, out)
	g.HandOver(0, out)
}

// Torn reports whether the leader's log has lost entries that the next leader may commit. Until the epoch ends, nothing
// may be written to the log: a restart would take the entries in the gap for settled ones.
func (g *Group) Torn() bool { return g.lead != nil && g.lead.torn }

// SetDeduplicated reports that the next leader may confirm any entry that it finds in its log, because it recognises
// the message when its publisher repeats it. A leader whose log breaks then leaves its entries to that one instead of
// refusing them.
func (g *Group) SetDeduplicated() { g.deduplicated = true }

// Writable reports that the log can store again.
func (g *Group) Writable(out *Effects) {
	g.broken = false
	if g.lead == nil && g.round != 0 {
		g.respond(Message{Kind: Resync}, out)
	}
}

// truncate forgets the entries behind last.
func (g *Group) truncate(last Index, out *Effects) {
	g.last, g.stored, g.committed = last, min(g.stored, last), min(g.committed, last)
	g.inherited = min(g.inherited, last)
	g.history.cut(last)
	out.add(Effect{Do: Truncate, Last: last})
}

// Decided reports that the node has applied a decision.
func (g *Group) Decided(now time.Duration, d *Decision, out *Effects) {
	if g.decision != nil && d.Version <= g.decision.Version {
		return
	}
	old := g.decision
	g.decision = d
	if g.lead != nil && d.Leader == g.self && d.Epoch == g.lead.epoch {
		if g.lead.proposed != nil && slices.Equal(d.InSync, old.InSync) && d.Skipped == old.Skipped {
			g.lead.nextRequest = now + g.opt.Retry // refused: the cluster takes a mirror for dead
		}
		if d.Version != old.Version+1 {
			// A snapshot has skipped decisions. A mirror may have been dismissed, have deleted its log, and be one
			// again.
			g.lead.peers = nil
		}
		g.reconcile(now, out)
		return
	}
	if g.lead != nil {
		g.stepDown(out)
	}
	g.observeEpoch(d.Epoch)
	leads := d.Leader == g.self && d.Epoch == g.epoch && g.round == 0
	// Without a leader no greeting will make up for missed claims, and this node may lead next.
	if mayLead := leads || d.Leader.Node == 0 && d.Epoch == g.epoch; mayLead && !g.knewWatermark(old, d) {
		g.watermark = g.last
	}
	switch {
	case leads:
		g.watermark = min(g.watermark, g.last)
		g.becomeLeader(now, out)
	case !g.removed():
	case g.last > 0:
		out.add(Effect{Do: Verify})
	case old == nil || old.Has(g.self.Node):
		g.deleteLog(out)
	}
}

// removed reports whether this node has no part in the queue any more, by the newest decision that it has heard of.
func (g *Group) removed() bool {
	return g.decision != nil && !g.decision.Has(g.self.Node) && g.decision.Version >= g.version
}

// deleteLog deletes the log of a dismissed node.
func (g *Group) deleteLog(out *Effects) {
	*g = Group{self: g.self, opt: g.opt, decision: g.decision, version: g.version, epoch: g.epoch, broken: g.broken,
		history: unshared}
	out.add(Effect{Do: DeleteLog})
}

// observeEpoch notes a newer epoch: from now on, leaders of older ones are refused. It may come from the decision or
// from the new leader, whichever is first, since no decision of a leader depends on when a mirror learns of it.
func (g *Group) observeEpoch(e Epoch) {
	if e > g.epoch {
		g.epoch, g.leader, g.round, g.quarantined = e, 0, 0, false
	}
}

func (g *Group) stepDown(out *Effects) {
	torn := g.lead.torn
	g.lead = nil
	out.add(Effect{Do: StepDown})
	if torn {
		g.truncate(g.stored, out)
	}
}
