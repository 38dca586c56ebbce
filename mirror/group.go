package mirror

import (
	"slices"
	"time"
)

// A Group is the state machine of one replica: one node's view of one queue. One goroutine at a time calls its methods.
// The methods that take Effects are events: now is the time by the node's monotonic clock, and the resulting tasks are
// appended to out.
//
// An idle group needs no timer and no message. Deadline asks for a Tick only while something waits. A Group takes 144
// bytes; a leader needs 224 more, and 96 for each mirror.
type Group struct {
	// immutable
	self Member
	opt  *Options

	decision *Decision // the newest that the node has applied; nil before the first
	version  uint64    // of the newest known decision, which the node may not have applied yet
	epoch    Epoch     // the newest known; leaders of older epochs are fenced

	history   runList
	last      Index // last entry of the log
	stored    Index // last entry that the log has stored
	committed Index // last entry known to be committed. More may be
	watermark Index // last entry that may have been delivered: watermark.go
	inherited Index // last entry that the log, when it was opened, recorded as committed
	recent    Index // as in Inherit, until the log has led or followed; then 0

	damage       Damage
	inexact      bool         // see Damaged
	broken       bool         // the log stores nothing at present
	deduplicated bool         // see SetDeduplicated
	verified     bool         // the next handshake may discard the log: see Verified
	quarantined  bool         // the entries that are divergent in this epoch are safe outside the log
	leader       NodeID       // leader of epoch, once its handshake has arrived
	round        uint32       // of that leader's newest handshake
	lead         *leaderState // nil unless this node leads
}

// unreplicated is the history of an empty log, and of a log whose queue is not Decision.Replicated. One common value
// saves each such queue 16 bytes. That is safe because the runs of a history are immutable.
var unreplicated = runList{{Epoch: 1, First: 1}}

// NewGroup returns the group of node self, whose log ends with entry last. runs are the epochs of the entries, from the
// log's IndexMap.
func NewGroup(self Member, opt *Options, runs []Run, last Index) *Group {
	return &Group{self: self, opt: opt, epoch: runs[len(runs)-1].Epoch, history: runs,
		last: last, stored: last, watermark: last}
}

// Leads reports whether this node leads the queue, as far as it knows.
func (g *Group) Leads() bool { return g.lead != nil }

// Last returns the last entry of the node's log.
func (g *Group) Last() Index { return g.last }

// LastStored returns the last entry that the node's log has stored, and so cannot lose by a crash.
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

// Received handles a message of another member. m is borrowed, but the group may keep its slices, so they must not
// change.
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

// Stored reports that the log has stored its entries up to last: synced to disk, or in memory on a RAM node. oldest is
// the first entry that is not settled.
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

// WriteFailed reports that the log could not store its entries up to last, and has forgotten all that were not Stored.
// This node has acknowledged none of the forgotten entries.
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
		// The next leader may still commit the entries. Settling them here would leave a gap in a stream's offsets, or
		// a confirmed message without mirrors: see SetDeduplicated. So this log commits nothing more, and is truncated
		// when the epoch ends.
		g.lead.torn = true
		g.pause(0, out)
		if !again { // else after Options.Retry, or nodes with full disks would hand over as fast as they can
			g.askToHandOver(now, out)
		}
		return
	}
	// A leader cannot take back entries that it has shipped. So the leader refuses and settles them, and hands over.
	// Entries from before the epoch are refused too: they were not confirmed, because a commit needs this log.
	if old := min(last, g.lead.epochStart); old > g.stored {
		g.lead.failed = slices.Insert(g.lead.failed, 0, Range{From: g.stored + 1, To: old})
		out.add(Effect{Do: Fail, Last: old}) // the queue began with them
	}
	g.fail(now, last, out)
	g.stored = last
	g.commit(now, out)
	g.HandOver(0, out)
}

// Torn reports whether the leader's log has lost entries that the next leader may commit. Nothing may be written to a
// torn log until the epoch ends: a restart would mistake the gap for settled entries.
func (g *Group) Torn() bool { return g.lead != nil && g.lead.torn }

// SetDeduplicated reports that the queue deduplicates its messages. The next leader may then confirm any entry in its
// log, because it recognises the message when the publisher repeats it. So after a failed write a leader leaves its
// entries to the next leader, instead of refusing them.
func (g *Group) SetDeduplicated() { g.deduplicated = true }

// Writable reports that the log can store again.
func (g *Group) Writable(out *Effects) {
	g.broken = false
	if g.lead == nil && g.round != 0 {
		g.respond(Message{Kind: Resync}, out)
	}
}

// truncate forgets the entries after last.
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
			// A snapshot has skipped decisions. Meanwhile a mirror may have been removed, have deleted its log, and
			// have been added again. So what the leader knows of its mirrors may be wrong.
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
	// Without a leader no handshake brings the missed watermark, and this node may lead next.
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

// removed reports whether the newest known decision has no replica on this node.
func (g *Group) removed() bool {
	return g.decision != nil && !g.decision.Has(g.self.Node) && g.decision.Version >= g.version
}

// deleteLog deletes the log of a removed replica.
func (g *Group) deleteLog(out *Effects) {
	*g = Group{self: g.self, opt: g.opt, decision: g.decision, version: g.version, epoch: g.epoch, broken: g.broken,
		history: unreplicated}
	out.add(Effect{Do: DeleteLog})
}

// observeEpoch adopts a newer epoch. From then on leaders of older epochs are fenced. The epoch may come from the
// decision or from the new leader, whichever is first: safety does not depend on when a mirror learns of an epoch.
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
