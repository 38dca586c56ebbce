package mirror

import (
	"slices"
	"time"
)

// Deadline returns the time at which the group needs a Tick; ok is false if it waits for nothing.
func (g *Group) Deadline() (at time.Duration, ok bool) {
	l := g.lead
	if l == nil {
		return 0, false
	}
	want := func(t time.Duration) {
		if !ok || t < at {
			at, ok = t, true
		}
	}
	if l.proposed == nil && g.changes() {
		want(l.nextRequest)
	}
	if t, due := g.handOverDue(); due {
		want(t)
	}
	if t, due := g.refusalDue(); due {
		want(t)
	}
	if g.committed == g.last && l.committedWatermark == g.watermark {
		return at, ok
	}
	for _, m := range g.decision.InSync {
		if p := g.peer(m.Node); p != nil && l.proposed == nil && g.lacks(m) {
			want(max(p.since+g.opt.LagTimeout, l.nextRequest))
		}
	}
	if g.stored < g.last && l.handOver.stage == serving && g.othersInSync() {
		want(l.since + 2*g.opt.LagTimeout)
	}
	return at, ok
}

// Tick reports that the time of Deadline has come.
func (g *Group) Tick(now time.Duration, out *Effects) {
	l := g.lead
	if l == nil {
		return
	}
	if g.stored < g.last && now-l.since >= 2*g.opt.LagTimeout {
		g.HandOver(0, out) // the disk hangs
	}
	if t, due := g.handOverDue(); due && now >= t {
		g.askToHandOver(now, out)
	}
	g.propose(now, out)
	g.tickRefusal(now, out)
}

// othersInSync reports whether another member is in sync, and could lead.
func (g *Group) othersInSync() bool {
	return slices.ContainsFunc(g.decision.InSync, func(m Member) bool { return m != g.self })
}

// propose requests a new in-sync set if the current set should change. Mirrors that keep the others waiting leave, and
// mirrors that have caught up join. A slow mirror is in the set only if the queue needs it, or is idle.
func (g *Group) propose(now time.Duration, out *Effects) {
	l, d := g.lead, g.decision
	leaves := func(m Member) bool {
		return g.overdue(now, m) || m != g.self && g.canExclude(d.InSync, m.Node) && g.lacks(m)
	}
	if l.proposed != nil || now < l.nextRequest || !g.changes() && !slices.ContainsFunc(d.InSync, leaves) {
		return
	}
	var set []Member
	for _, m := range d.InSync {
		switch {
		case g.obsolete(m):
		case g.overdue(now, m):
			g.peer(m.Node).goal = g.last // the mirror must reach this entry before it rejoins
		default:
			set = append(set, m)
		}
	}
	for i := range l.peers {
		if p := &l.peers[i]; g.mayJoin(p) {
			set = append(set, p.Member)
		}
	}
	for _, m := range set {
		if m != g.self && g.canExclude(set, m.Node) {
			set = without(set, m.Node)
		}
	}
	l.proposed = set
	g.request(Request{InSync: set}, out)
}

// overdue reports whether entries wait for an in-sync mirror that makes no progress.
func (g *Group) overdue(now time.Duration, m Member) bool {
	p := g.peer(m.Node)
	return p != nil && g.lacks(m) && now-p.since >= g.opt.LagTimeout
}

// lacks reports whether entries wait for m before they can be committed or delivered.
func (g *Group) lacks(m Member) bool {
	return g.committed < g.last && g.storedBy(m) < g.last ||
		g.lead.committedWatermark < g.watermark && g.watermarkOf(m) < g.watermark
}

// changes reports whether the decision should change for another reason than a mirror's delay.
func (g *Group) changes() bool {
	if _, ok := g.skipped(); ok || g.compared() != 0 {
		return true
	}
	for i := range g.lead.peers {
		p := &g.lead.peers[i]
		if g.mayJoin(p) && !g.canExclude(g.decision.InSync, p.Node) ||
			p.rebuild == wanted && g.decision.IsComplete(p.Node) {
			return true
		}
	}
	return slices.ContainsFunc(g.decision.InSync, g.obsolete)
}

// obsolete reports whether a member of the in-sync set is to be rebuilt, or has restarted. A restarted member that has
// nearly caught up stays, so that a single request can exchange the two incarnations.
func (g *Group) obsolete(m Member) bool {
	p := g.peer(m.Node)
	return p != nil && (p.rebuild == wanted || p.Boot > m.Boot && p.mode != settling)
}

// mayJoin reports whether p should join the in-sync set. p needs every entry that any leader has confirmed. A former
// leader may have confirmed any entry up to epochStart, so p.goal starts there.
func (g *Group) mayJoin(p *peer) bool {
	d := g.decision
	return p.mode == caughtUp && p.acked >= max(p.goal, g.committed) && p.watermark >= g.lead.committedWatermark &&
		p.rebuild == kept && !slices.ContainsFunc(d.InSync, p.within) && slices.Contains(d.Targets, p.Node)
}

func (g *Group) request(r Request, out *Effects) {
	r.From, r.Epoch, r.Version = g.self, g.lead.epoch, g.decision.Version
	for i := range g.lead.peers {
		if p := &g.lead.peers[i]; p.rebuild == wanted && !r.HandOver && g.decision.IsComplete(p.Node) {
			r.To = p.Node
		}
	}
	r.Compared = g.compared()
	r.Skipped, _ = g.skipped()
	r.Refused = g.refusals()
	out.Requests = append(out.Requests, r)
}
