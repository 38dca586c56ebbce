package queue

import (
	"cmp"
	"slices"
	"sort"
)

// lanes is the part of transactions that chooses the next messages to route. Each owner has a lane, and each lane gets
// a slice of work in a batch. So a large commit holds up the later commits of its own owner only.
//
// A commit is confirmed when all its messages are routed, and a queue gets its messages in the order of routing. So
// no commit overtakes one that was confirmed before it was sent.
type lanes struct {
	active []*lane // of the owners that have anything to route

	// recovered has the transactions of all owners that a start has found decided. It comes before all other lanes,
	// because the log does not tell which of these commits were confirmed.
	recovered lane
	replaying int // first steps of recovered, whose messages the former checkpoint covers

	rolledBack []*transaction // with messages that are not settled yet
	resuming   bool           // the inbox has a call that causes the next batch
}

// A lane is a sequence of messages to route.
type lane struct {
	steps []routingStep
	spent int // of sliceCost, in the present batch
}

// A routingStep stands for the messages of a transaction in halves[from:end].
type routingStep struct {
	*transaction
	from, end int
}

// The work for one lane in one batch, and for all rollbacks, in arbitrary units.
const (
	sliceCost = 4096
	routeCost = 16 // of a message, and 1 more for each of its queues; settling a message costs 1
)

// lineUp puts a decided transaction into the lane of its owner.
func (h *transactions) lineUp(t *transaction) {
	l := &t.account.lane
	if len(l.steps) == 0 {
		h.active = append(h.active, l)
	}
	l.steps = append(l.steps, routingStep{t, 0, len(t.halves)})
}

// lineUpRecovered moves all transactions to the lane recovered. The messages that the former checkpoint covers come
// first, because no new checkpoint can be taken before they are routed again.
func (h *transactions) lineUpRecovered() {
	var covered, rest []routingStep
	for _, step := range h.allSteps() {
		front := h.former.of(step.account).front
		n := sort.Search(step.end, func(i int) bool { return front.before(position{step.decision, step.halves[i]}) })
		if n > 0 {
			covered = append(covered, routingStep{step.transaction, 0, n})
		}
		if n < step.end {
			rest = append(rest, routingStep{step.transaction, n, step.end})
		}
		step.account.lane.steps = nil
	}
	h.active, h.recovered.steps, h.replaying = nil, append(covered, rest...), len(covered)
}

// allSteps returns the steps of all lanes, in the order of the decisions.
func (h *transactions) allSteps() []routingStep {
	all := slices.Clone(h.recovered.steps)
	for _, l := range h.active {
		all = append(all, l.steps...)
	}
	slices.SortFunc(all, func(a, b routingStep) int { return cmp.Compare(a.decision, b.decision) })
	return all
}

// route routes a slice of each lane, the earliest decision first. It returns a list for each lane that has stopped at
// a message which is not in memory: the numbers of that message and of some that follow.
func (h *transactions) route(now int64, out *Effects) (missing [][]uint64) {
	ready := h.active
	if len(h.recovered.steps) > 0 {
		ready = []*lane{&h.recovered}
	}
	for _, l := range ready {
		l.spent = 0
	}
	for len(ready) > 0 {
		first := 0
		for i, l := range ready {
			if l.steps[0].decision < ready[first].steps[0].decision {
				first = i
			}
		}
		l := ready[first]
		switch h.routeStep(l, out) {
		case stepRouted:
			if len(l.steps) > 0 {
				continue
			}
			if l == &h.recovered && len(h.active) > 0 {
				h.resume()
			}
		case stepSliced:
			h.resume()
		case stepPaused: // other vhosts may free memory
			h.retryAt = now + retry
		case stepUnread:
			missing = append(missing, l.upcoming())
		}
		last := len(ready) - 1
		ready[first], ready[last] = ready[last], l
		ready = ready[:last]
	}
	h.active = slices.DeleteFunc(h.active, func(l *lane) bool { return len(l.steps) == 0 })
	return missing
}

// A stepOutcome tells how far routeStep has got.
type stepOutcome uint8

const (
	stepRouted stepOutcome = iota // to the end of the step
	stepSliced                    // to the end of the lane's slice
	stepPaused                    // see mayRoute
	stepUnread                    // to a message that is not in memory
)

// routeStep routes the first step of a lane, and removes it if it is complete.
func (h *transactions) routeStep(l *lane, out *Effects) stepOutcome {
	t, end := l.steps[0].transaction, l.steps[0].end
	for ; t.routed < end; t.routed++ {
		m, kept := h.kept[t.halves[t.routed]]
		switch {
		case !h.mayRoute(t.account):
			return stepPaused
		case l.spent >= sliceCost:
			return stepSliced
		case !kept:
			return stepUnread
		}
		l.spent += routeCost + h.address(t, t.halves[t.routed], m)
	}
	l.steps[0] = routingStep{}
	l.steps = l.steps[1:]
	if len(l.steps) == 0 {
		l.steps = nil
	}
	h.replaying = max(h.replaying-1, 0)
	if end == len(t.halves) {
		out.confirms, t.waiting = append(out.confirms, t.waiting...), nil
		h.close(t)
	}
	return stepRouted
}

// upcoming returns the numbers of the next messages of l, at most relayMax.
func (l *lane) upcoming() (seqs []uint64) {
	for _, step := range l.steps[:min(len(l.steps), relayMax)] {
		rest := step.halves[max(step.from, step.routed):step.end]
		seqs = append(seqs, rest[:min(len(rest), relayMax-len(seqs))]...)
	}
	return seqs
}

// settleRolledBack settles a slice of the messages that are rolled back.
func (h *transactions) settleRolledBack() {
	for spent := 0; len(h.rolledBack) > 0; spent++ {
		if spent == sliceCost {
			h.resume()
			return
		}
		t := h.rolledBack[0]
		h.settle(t, t.halves[len(t.halves)-t.left])
		if t.left == 0 {
			h.rolledBack[0] = nil
			h.rolledBack = h.rolledBack[1:]
			h.close(t)
		}
	}
	h.rolledBack = nil
}

// resume causes another batch, which begins with the events that have arrived meanwhile.
func (h *transactions) resume() {
	if !h.resuming {
		h.resuming = true
		h.q.post(inTurn, func(int64) { h.resuming = false }, nil)
	}
}
