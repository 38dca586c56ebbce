package replica

import (
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// applyEffects applies the effects of an event, in order. The caller is the runner, as for all methods in this file.
func (p *replica) applyEffects(w *work) {
	if trace != nil {
		trace(p, &w.out)
	}
	for i := range w.out.List {
		p.applyEffect(&w.out.List[i], w)
	}
	for i := range w.out.Requests {
		p.ask(&w.out.Requests[i], w)
	}
	w.out.Reset()
}

// ask proposes a request to the consensus group. Requests for another leader wait for finish.
func (p *replica) ask(r *mirror.Request, w *work) {
	if !r.HandOver {
		p.r.requests.add(p.id, r)
		return
	}
	q := *r
	w.handOver = &q
}

// handOver asks for another leader once the queue's publishers on all nodes have their answers. An unanswered publish
// would be sent again to the next leader, and stored twice.
func (p *replica) handOver(r *mirror.Request) {
	p.callHost(func() {
		if p.r.opt.Valid() {
			p.r.opt.Host.FlushConfirms(p.id)
		}
		p.r.requests.add(p.id, r)
	})
}

func (p *replica) applyEffect(e *mirror.Effect, w *work) {
	switch e.Do {
	case mirror.Send:
		p.send(e, w)
	case mirror.Lead:
		p.lead(e.Last, e.Watermark)
	case mirror.Pause:
		p.pause()
	case mirror.Resume:
		p.log.phase.CompareAndSwap(phasePaused, phaseServing)
		p.callHost(func() { p.r.opt.Host.Pause(p.id, false) })
	case mirror.StepDown:
		p.stepDown()
	case mirror.Commit:
		w.outcomes = append(w.outcomes, outcome{e.Last, true})
	case mirror.CommitWatermark:
		p.log.committedWatermark.Store(uint64(e.Watermark))
		w.watermarkRose = true
	case mirror.Fail:
		w.outcomes = append(w.outcomes, outcome{e.Last, false})
	case mirror.Append:
		p.local.hold(w.entries)
		p.append(e.Of, e.Last, w.entries)
	case mirror.Truncate:
		p.local.indexMap.Truncate(e.Last)
	case mirror.SettleRanges:
		p.local.setCounts(e.Counts)
		for _, r := range e.Ranges {
			p.local.settle(r)
		}
	case mirror.KeepOnly:
		p.local.keepOnly(e.Last, e.Ranges)
		p.local.replaceCounts(e.Last, e.Counts)
	case mirror.DeleteLog:
		p.local.forget()
	case mirror.CaughtUp:
		p.local.caughtUp(e.Of)
		p.reportRebuilt()
		p.repairKnown()
	case mirror.Quarantine:
		p.quarantine(e.Of, mirror.Range{From: e.Prev + 1, To: e.Last})
	case mirror.Abandon:
		p.reportAbandoned(mirror.Range{From: e.Prev + 1, To: e.Last})
	case mirror.Verify:
		p.verify()
	}
}

// pause pauses the queue for a hand-over. The event paused follows the queue's last batch.
func (p *replica) pause() {
	p.log.phase.CompareAndSwap(phaseServing, phasePaused)
	l := p.log
	p.callHost(func() {
		p.r.opt.Host.Pause(p.id, true)
		p.post(event{kind: paused, log: l})
	})
}

// lead begins a term of leadership.
func (p *replica) lead(begun, delivered mirror.Index) {
	if p.decision.Replicated && p.group.Damage() != mirror.Unnamed { // a mark would hide the damage from the next start
		p.local.begin(p.decision.Epoch)
	}
	p.log = newLog(p, begun, delivered, !p.decision.Replicated)
	p.leads.Store(true)
}

// stepDown ends the leadership.
func (p *replica) stepDown() {
	l := p.log
	p.log = nil
	p.leads.Store(false)
	l.phase.Store(phaseEnded)
	for _, sq := range p.sendQueues {
		sq.clear()
	}
	p.sendQueues = nil
	l.failWaiters(queue.ErrNotLeader)
	p.deferring = p.deferring || l.direct != nil
	p.callHost(func() {
		if l.leadRequested {
			p.r.opt.Host.StepDown(p.id)
		}
		if l.direct != nil {
			p.post(event{kind: steppedDown})
		}
	})
}

// share completes the switch described at log. From now on the queue's messages go through the replica.
func (p *replica) share(delivered uint64, w *work) {
	p.local.handle(p)
	safe := p.log.direct.redirect()
	p.log.direct = nil
	if last := p.local.adopt(); last > p.group.Last() {
		p.group.Appended(p.r.now(), mirror.Batch{Last: last, Of: p.local.indexMap.Epoch()}, &w.out)
		p.applyEffects(w)
	}
	p.group.Adopted()
	p.stored(safe, w)
	p.group.RaiseWatermark(p.r.now(), mirror.Index(delivered), &w.out)
	p.applyEffects(w)
	if d := p.deferred[0].decision; d.Leader == p.r.self {
		p.local.begin(d.Epoch)
	}
	p.handleDeferred(w)
}

// takeOverDirect takes over the directLog of a queue that this node does not lead any more.
func (p *replica) takeOverDirect(w *work) {
	p.local.handle(p)
	p.local.adopt()
	p.local.safe = p.local.top // no publisher waits for it
	p.group = *mirror.NewGroup(p.r.self, &p.r.opt.Mirror, p.local.indexMap.Runs(), p.local.indexMap.Last())
	if p.decision != nil {
		p.group.Decided(p.r.now(), p.decision, &w.out)
		p.applyEffects(w)
	}
	p.handleDeferred(w)
}

// finish is called after each event. It submits to the log, and then reports outcomes to the queue, which releases the
// confirms. The submission comes first, so that refused messages are already settled when the queue hears of them.
func (p *replica) finish(w *work) {
	if p.gone {
		w.handOver = nil
		return
	}
	p.local.submit()
	p.awaitSettled()
	p.announce()
	p.noteStop()
	if l := p.log; l != nil {
		if w.watermarkRose && len(w.outcomes) == 0 && l.direct == nil {
			// Nothing new is committed, but the queue must read the watermark again.
			w.outcomes = append(w.outcomes, outcome{p.group.Committed(), true})
		}
		for _, f := range w.outcomes {
			l.reportOutcome(f)
		}
		l.releaseWaiters()
		// Without mirrors all is committed.
		if !l.leadRequested && (l.direct != nil || p.group.Committed() >= l.epochStart) {
			l.leadRequested = true
			p.callHost(l.lead)
			p.repairKnown()
		}
	}
	if r := w.handOver; r != nil {
		w.handOver = nil
		p.handOver(r)
	}
	w.outcomes, w.watermarkRose = w.outcomes[:0], false
	clear(w.entries)
	w.entries = w.entries[:0]
	if cap(w.entries) > 1024 {
		w.entries = nil
	}
}
