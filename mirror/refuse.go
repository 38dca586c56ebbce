package mirror

import (
	"slices"
	"time"
)

// A leader cannot take back an entry that it has appended: a mirror that it does not reach may have the entry, and may
// lead next. So the refusal of entries that wait too long is a decision. The leader requests the refusal, commits none
// of the entries meanwhile, and tells their publishers when it has learned of the decision. Every later leader finds
// the refusal in the decision that elects it.
//
// A leader whose own log fails refuses at once, because the consensus group may be unable to write too. Its next
// request records that refusal.

// A Refusal is a range of entries, made in one epoch, that no leader may take into the queue.
type Refusal struct {
	Epoch Epoch
	Range
}

// refusalsMax is the number of refusals that a decision keeps. Between two refusals an entry is committed, so the
// in-sync set has settled the entries of older ones.
const refusalsMax = 8

// Refusing reports whether the leader waits for the decision to refuse entries.
func (g *Group) Refusing() bool { return g.lead != nil && g.lead.refusing != 0 }

// refusalDue returns when the leader has to request a refusal, or to repeat the request.
func (g *Group) refusalDue() (at time.Duration, ok bool) {
	l := g.lead
	if l.refusing != 0 {
		return l.refusingAt + g.opt.Retry, true
	}
	return l.oldest + g.opt.Hold, g.answeredFor() < g.last && !g.decision.Policy.Stream
}

// askToRefuse requests the refusal of the entries whose publishers have no answer.
func (g *Group) askToRefuse(now time.Duration, out *Effects) {
	l := g.lead
	if l.refusingAt = now; l.refusing == 0 {
		l.refusing = g.last
	}
	g.request(Request{}, out)
}

// concludeRefusal ends the wait for a requested refusal, since a new decision has granted it or made it obsolete.
func (g *Group) concludeRefusal(now time.Duration, out *Effects) {
	last := g.lead.refusing
	g.lead.refusing = 0
	if last != 0 && refuses(g.decision.Refused, g.history.at(last), last) {
		g.fail(now, last, out)
	}
}

// refuses reports whether list has entry i of epoch e.
func refuses(list []Refusal, e Epoch, i Index) bool {
	return slices.ContainsFunc(list, func(r Refusal) bool { return r.Epoch == e && r.From <= i && i <= r.To })
}

// refusals returns the refusals for the next decision: those of the present decision, and this leader's own.
func (g *Group) refusals() []Refusal {
	l, list := g.lead, slices.Clone(g.decision.Refused)
	for _, r := range append(slices.Clone(l.failed), Range{g.answeredFor() + 1, l.refusing}) {
		for from := max(r.From, l.begun+1); from <= r.To; {
			e, to := g.history.at(from), min(g.history.end(from, g.last), r.To)
			switch n := len(list); {
			case refuses(list, e, to):
			case n > 0 && refuses(list[n-1:], e, from-1):
				list[n-1].To = to
			default:
				list = append(list, Refusal{e, Range{from, to}})
			}
			from = to + 1
		}
	}
	return list[max(len(list)-refusalsMax, 0):]
}

// refused returns the entries of this log that the decision refuses, in order.
func (g *Group) refused() (list []Range) {
	for _, run := range g.history {
		for _, r := range g.decision.Refused {
			from, to := max(r.From, run.First), min(r.To, g.history.end(run.First, g.last), g.last)
			if r.Epoch == run.Epoch && from <= to {
				list = append(list, Range{from, to})
			}
		}
	}
	return list
}

// withdraw settles refused entries as soon as they are committed: see settle.
func (g *Group) withdraw(out *Effects) {
	l := g.lead
	var done []Range
	for len(l.failed) > 0 && l.failed[0].From <= g.committed {
		r := &l.failed[0]
		done = append(done, Range{r.From, min(r.To, g.committed)})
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
	if n := g.answeredFor(); n < last {
		out.add(Effect{Do: Fail, Last: last})
		g.lead.failed = append(g.lead.failed, Range{n + 1, last})
		g.lead.oldest = now
	}
}

// answeredFor returns the last entry whose publisher has an answer, or will have one without waiting. Entries from
// before the epoch are not this leader's to refuse: a former one may have confirmed them.
func (g *Group) answeredFor() Index {
	n := max(g.committed, g.lead.begun)
	if k := len(g.lead.failed); k > 0 {
		n = max(n, g.lead.failed[k-1].To)
	}
	return n
}
