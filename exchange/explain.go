package exchange

import (
	"cmp"
	"slices"
	"strings"
)

// An Explanation is the result of Explain: the exchanges that a message would pass, and the queues that the message
// would reach. For an x-random exchange it lists every destination that may be picked.
type Explanation struct {
	Steps  []*Step        // one for each exchange, in the order in which the message may reach them
	Queues []ReachedQueue // sorted by name
	// Delayed exchanges that would hold the message back. The steps after the delay are not included.
	Delayed []*Step
}

// MarkUncertain marks everything in w as uncertain, because the message may not reach the first exchange.
func (w *Explanation) MarkUncertain() {
	for _, s := range w.Steps {
		s.Certain = false
	}
	for i := range w.Queues {
		w.Queues[i].Certain = false
	}
}

// A ReachedQueue is a queue that the message would reach.
type ReachedQueue struct {
	*Queue
	Certain bool // the message gets here whatever is picked at random
}

// A Step describes what one exchange does with the message.
type Step struct {
	Exchange   *Exchange
	Certain    bool // the message gets here whatever is picked at random
	Matched    bool // a binding matches. The message may still be dropped: see x-federation-upstream
	Picks      Pick
	Candidates int // number of destinations to pick from

	// Destinations, sorted by name. If no binding matches, this is the alternate exchange, if there is one. For a
	// random pick these are all candidates.
	Queues    []*Queue
	Exchanges []*Exchange

	table  *Table
	msg    *Msg
	router *Router // shared by all steps
}

// A Pick is the way in which an exchange picks one of several destinations.
type Pick string

// The values of Pick. Most exchange types do not pick.
const (
	PicksNone   Pick = ""
	PicksHash   Pick = "hash"
	PicksRandom Pick = "random"
)

// Explain works out the route of m through t, beginning at x. It uses the matchers that Route uses, so both agree.
// Explain allocates, and is meant for operators, not for the message path. The Explanation belongs to one goroutine,
// and m must not change while the Explanation is in use.
func Explain(t *Table, x *Exchange, m *Msg) *Explanation {
	w := &Explanation{}
	found := map[*Queue]bool{} // true: certain to be reached
	seen := map[*Exchange]bool{}
	r := &Router{}
	certain, uncertain := []*Exchange{x}, []*Exchange(nil)
	for len(certain)+len(uncertain) > 0 { // certain steps first: they may also reach the uncertain ones
		from := &certain
		if len(certain) == 0 {
			from = &uncertain
		}
		x, isCertain := (*from)[0], from == &certain
		*from = (*from)[1:]
		if seen[x] {
			continue
		}
		seen[x] = true
		s := &Step{Exchange: x, Certain: isCertain, table: t, msg: m, router: r}
		if d, ok := x.matcher.(delayedMatcher); ok && d.holds(x, m) {
			w.Delayed = append(w.Delayed, s)
			continue
		}
		s.evaluate()
		w.Steps = append(w.Steps, s)
		goesOn := isCertain && (s.Picks != PicksRandom || s.Candidates <= 1)
		for _, q := range s.Queues {
			found[q] = found[q] || goesOn
		}
		if goesOn {
			certain = append(certain, s.Exchanges...)
		} else {
			uncertain = append(uncertain, s.Exchanges...)
		}
	}
	for q, isCertain := range found {
		w.Queues = append(w.Queues, ReachedQueue{q, isCertain})
	}
	slices.SortFunc(w.Queues, func(a, b ReachedQueue) int { return cmp.Compare(a.Name, b.Name) })
	return w
}

// evaluate fills in the exchange's decision.
func (s *Step) evaluate() {
	x, r := s.Exchange, s.router
	r.begin(s.table, s.msg, nil)
	defer r.end()
	own := x.matcher
	if d, ok := own.(delayedMatcher); ok {
		own = d.inner
	}
	switch p := own.(type) {
	case randomMatcher:
		s.Picks, s.Candidates, s.Matched = PicksRandom, len(p.list), p.list.sendAll(r)
	case consistentMatcher:
		s.Picks, s.Candidates, s.Matched = PicksHash, len(p.list), p.match(r, x, s.msg)
	case modulusMatcher:
		s.Picks, s.Candidates, s.Matched = PicksHash, len(p.list), p.match(r, x, s.msg)
	case superMatcher:
		s.Matched = p.match(r, x, s.msg)
		if p.hashes(x) {
			s.Picks, s.Candidates = PicksHash, len(p.partitions)
		}
	default:
		s.Matched = own.match(r, x, s.msg)
	}
	if alternate := x.Alternate(); !s.Matched && alternate != "" {
		r.addExchangeNamed(alternate)
	}
	s.Queues, s.Exchanges = r.found, slices.Clone(r.work)
	slices.SortFunc(s.Queues, func(a, b *Queue) int { return cmp.Compare(a.Name, b.Name) })
	slices.SortFunc(s.Exchanges, func(a, b *Exchange) int { return cmp.Compare(a.Name, b.Name) })
}

// ByQueue returns the bindings by which the message gets from the step's exchange to one of its Queues, sorted by key.
// The result is empty for the alternate exchange, which no binding leads to.
func (s *Step) ByQueue(name string) []Binding { return s.by(s.table.BindingsToQueue(name)) }

// ByExchange is the same as ByQueue for one of the step's Exchanges.
func (s *Step) ByExchange(name string) []Binding { return s.by(s.table.BindingsToExchange(name)) }

func (s *Step) by(all func(func(Binding) bool)) (out []Binding) {
	for b := range all {
		if b.Source == s.Exchange.Name && s.Matched && s.Matches(&b) {
			out = append(out, b)
		}
	}
	slices.SortFunc(out, func(a, b Binding) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), strings.Compare(a.identity(), b.identity()))
	})
	return out
}

// Matches reports whether b, a binding from the step's exchange, would match the message if b were the only binding.
func (s *Step) Matches(b *Binding) bool {
	to, err := s.table.destination(b, false)
	if err != nil {
		return false
	}
	s.router.begin(s.table, s.msg, nil)
	defer s.router.end()
	l := &bindOp{Binding: b, to: to}
	l.selector, _ = s.Exchange.Selector(b)
	alone := bindOps{{item: l}}
	return s.Exchange.kind.empty(&s.Exchange.Spec).with(alone, 1).match(s.router, s.Exchange, s.msg)
}
