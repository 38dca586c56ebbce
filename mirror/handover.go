package mirror

import "time"

// A handOver is the leader's state while it transfers the leadership to another node. The leader drains the queue
// before it makes the request, because the decision travels through the consensus group and can overtake the messages
// to the mirrors. Without draining, a publish in flight would be stored twice, and a message whose settlement is in
// flight would be delivered again. Draining only avoids duplicates, so the leader gives it up after Options.Retry
// without progress.
type handOver struct {
	stage stage
	to    NodeID        // the preferred next leader; 0: any
	since time.Duration // when the queue had paused, or when the request was last made; 0 while it is pausing
}

// A stage is the progress of a handOver. The stages follow each other in this order, but a leader that cannot drain the
// queue skips to requested.
type stage uint8

const (
	serving    stage = iota // there is no hand-over
	pausing                 // the queue may still append and settle entries
	committing              // the queue has paused, and its last entries are being committed
	flushing                // the mirrors are confirming that they have received all settlements
	requested               // the consensus group was asked for another leader
)

// HandOver asks for another leader: node to, if it can lead (0: any). The queue pauses and is drained first, so that
// clients notice a pause at most.
func (g *Group) HandOver(to NodeID, out *Effects) {
	if g.lead != nil && g.othersInSync() {
		g.pause(to, out)
	}
}

// pause begins a hand-over, unless one has begun.
func (g *Group) pause(to NodeID, out *Effects) {
	if h := &g.lead.handOver; h.stage == serving {
		*h = handOver{stage: pausing, to: to}
		out.add(Effect{Do: Pause})
	}
}

// Paused reports that the effect Pause is complete: Appended and Settled have reported all that the queue has done.
func (g *Group) Paused(now time.Duration, out *Effects) {
	if l := g.lead; l != nil && l.handOver.stage == pausing {
		l.handOver.stage, l.handOver.since = committing, now
		g.drain(now, out)
	}
}

// drain takes a hand-over to its next stage, if the current stage is complete.
func (g *Group) drain(now time.Duration, out *Effects) {
	h := &g.lead.handOver
	if h.stage == committing && g.committed == g.last {
		h.stage = flushing
		// A mirror does not answer a Settle, but its WatermarkAck proves that it has received all earlier messages. A
		// Watermark can overtake only messages that wait behind a Ship, and the in-sync mirrors have acknowledged every
		// Ship.
		g.broadcast(Message{Kind: Watermark}, out)
	}
	if h.stage == flushing && g.CaughtUp() && !g.awaitsWatermarkAck() {
		g.askToHandOver(now, out)
	}
}

// awaitsWatermarkAck reports whether an in-sync mirror has yet to answer a Watermark.
func (g *Group) awaitsWatermarkAck() bool {
	for _, m := range g.decision.InSync {
		if p := g.peer(m.Node); p != nil && p.watermarksInFlight != 0 {
			return true
		}
	}
	return false
}

// handOverDue returns when the leader stops draining the queue, or repeats its request. ok is false if there is no
// hand-over, or if the leader only waits for Paused.
func (g *Group) handOverDue() (at time.Duration, ok bool) {
	l := g.lead
	if l.handOver.stage == serving || l.handOver.stage == pausing && g.committed == g.last {
		return 0, false
	}
	return max(l.handOver.since, l.oldest) + g.opt.Retry, true
}

// askToHandOver requests another leader, whether the queue is drained or not.
func (g *Group) askToHandOver(now time.Duration, out *Effects) {
	l := g.lead
	l.handOver.stage, l.handOver.since = requested, now
	r := Request{HandOver: true, To: l.handOver.to, Torn: l.torn}
	if l.successor.Node != 0 {
		r.Yield, r.InSync = true, []Member{l.successor}
	}
	g.request(r, out)
}
