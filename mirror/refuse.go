package mirror

import (
	"math"
	"slices"
	"time"
)

// A leader cannot take back an entry that it has appended: an unreachable mirror may have the entry, and may lead next.
// So refusals are part of the decision, where every later leader finds them.
//
// When entries cannot be committed, the leader requests an open refusal. An open refusal has no end: it covers all
// unanswered entries of the epoch, and all future entries. While the refusal is requested or decided, the leader
// commits none of these entries. Once the refusal is decided, the leader may refuse the entries to their publishers. If
// the leader fails, none of the entries enters the queue, whether or not its publisher has an answer. When the queue
// can commit again, the leader requests that the refusal end after the last refused entry.
//
// A leader whose own log fails refuses at once, because the consensus group may be unable to write too. The leader's
// next request records that refusal.

// A Refusal is a range of entries that no later leader accepts into the queue. The refusal applies only to entries that
// were made in Epoch.
type Refusal struct {
	Epoch Epoch
	Range
}

// openEnd is the To of an open refusal.
const openEnd = Index(math.MaxUint64)

// refusalsMax is the number of refusals that a decision keeps. A leader appends entries only when it has committed and
// settled those that its predecessors have refused, so the oldest refusals are not needed.
const refusalsMax = 8

// Refusing reports whether the leader has requested an open refusal, and waits for the decision.
func (g *Group) Refusing() bool { return g.lead != nil && g.lead.refusalAsked && !g.refusalOpen() }

// Adopted reports that the queue has accepted all entries so far by itself, while it had no mirrors. The queue may have
// confirmed these entries, so they are never refused.
func (g *Group) Adopted() {
	if g.lead != nil {
		g.lead.epochStart = g.last
	}
}

// RefuseEmpty refuses the leader's unanswered entries, which must have no messages. A later leader may commit such
// entries without harm, so the refusal needs no decision.
func (g *Group) RefuseEmpty(now time.Duration, out *Effects) { g.fail(now, g.last, out) }

// withoutOpen returns list without its open refusals, for a node that may have missed their end.
func withoutOpen(list []Refusal) []Refusal {
	return slices.DeleteFunc(slices.Clone(list), func(r Refusal) bool { return r.To == openEnd })
}

// refusalOpen reports whether the decision has an open refusal of this leader.
func (g *Group) refusalOpen() bool {
	list := g.decision.Refused
	return len(list) > 0 && list[len(list)-1].Epoch == g.lead.epoch && list[len(list)-1].To == openEnd
}

// unanswered reports whether there are entries that the leader may have to refuse.
func (g *Group) unanswered() bool { return g.answeredFor() < g.last && !g.decision.Policy.Stream }

// refusalDue returns when tickRefusal has something to do.
func (g *Group) refusalDue() (at time.Duration, ok bool) {
	switch l, open := g.lead, g.refusalOpen(); {
	case l.refusalAsked:
		return 0, false
	case l.proposed == nil && (open && g.decision.CanConfirm || !open && !g.decision.CanConfirm && g.unanswered()):
		return 0, true // wait for l.proposed: of two requests on one decision, one is lost
	}
	return g.lead.oldest + g.opt.RefuseAfter, g.unanswered()
}

// tickRefusal refuses the entries that have waited too long, and requests the beginning or the end of an open refusal.
func (g *Group) tickRefusal(now time.Duration, out *Effects) {
	l, open := g.lead, g.refusalOpen()
	if at, due := g.refusalDue(); !due || now < at {
		return
	}
	if open && now-l.oldest >= g.opt.RefuseAfter {
		g.fail(now, g.last, out)
	}
	if !open || g.decision.CanConfirm {
		l.refusalAsked = true
		g.request(Request{}, out)
	}
}

// refusals returns the refusals for the next decision: those of the current decision, and the leader's own.
func (g *Group) refusals() []Refusal {
	l, open, list := g.lead, g.refusalOpen(), slices.Clone(g.decision.Refused)
	if open {
		list = list[:len(list)-1]
	}
	if l.renumbered {
		list = slices.DeleteFunc(list, func(r Refusal) bool { return r.Epoch != l.epoch })
	}
	for _, r := range l.recent { // a mirror may have missed the settlement of committed ranges
		switch n := len(list) - 1; {
		case r.To <= l.epochStart:
		case n >= 0 && list[n].Epoch == l.epoch && r.From <= list[n].To+1:
			list[n].To = max(list[n].To, r.To)
		default:
			list = append(list, Refusal{l.epoch, r})
		}
	}
	if open != l.refusalAsked {
		list = append(list, Refusal{l.epoch, Range{From: g.answeredFor() + 1, To: openEnd}})
	}
	return list[max(len(list)-refusalsMax, 0):]
}

// refused returns the entries of this log that the decision refuses, in order.
func (g *Group) refused() (list []Range) {
	for _, run := range g.history {
		for _, r := range g.decision.Refused {
			from, to := max(r.From, run.First), min(r.To, g.history.end(run.First, g.last), g.last)
			// An empty run begins at an entry of the next run.
			if r.Epoch == run.Epoch && from <= to && g.history.at(from) == r.Epoch {
				list = append(list, Range{From: from, To: to})
			}
		}
	}
	return list
}

// settleRefused settles refused entries as soon as they are committed: see settle.
func (g *Group) settleRefused(out *Effects) {
	l := g.lead
	var done []Range
	for len(l.failed) > 0 && l.failed[0].From <= g.committed {
		r := &l.failed[0]
		done = append(done, Range{From: r.From, To: min(r.To, g.committed)})
		if r.To > g.committed {
			r.From = g.committed + 1
			break
		}
		l.failed = l.failed[1:]
	}
	g.settle(done, nil, out)
}

// fail refuses the entries up to last whose publishers have no answer.
func (g *Group) fail(now time.Duration, last Index, out *Effects) {
	l, r := g.lead, Range{From: g.answeredFor() + 1, To: last}
	if r.From > r.To {
		return
	}
	out.add(Effect{Do: Fail, Last: last})
	l.failed, l.oldest = append(l.failed, r), now
	if n := len(l.recent) - 1; n >= 0 && l.recent[n].To+1 == r.From {
		l.recent[n].To = r.To
	} else {
		l.recent = append(l.recent[max(n+2-refusalsMax, 0):], r)
	}
}

// answeredFor returns the last entry whose publisher has an answer, or gets one without waiting. This leader must not
// refuse entries from before its epoch, because a former leader may have confirmed them.
func (g *Group) answeredFor() Index {
	n := max(g.committed, g.lead.epochStart)
	if k := len(g.lead.failed); k > 0 {
		n = max(n, g.lead.failed[k-1].To)
	}
	return n
}
