package system

import (
	"cmp"
	"slices"
	"sort"

	"github.com/warrenmq/warren/queue"
)

// backlogs is the part of transactions that chooses the next messages to route. Each owner has a backlog. Each backlog
// gets a slice of work in a batch. So a large commit holds up only the later commits of the same owner.
//
// A commit is confirmed when all its messages are routed. A queue gets its messages in the order of routing. So a
// commit that is sent after the confirm of another commit never overtakes the other commit.
type backlogs struct {
	active []*backlog // of the owners that have anything to route

	// priority is routed before all other backlogs. It has the commits of all owners that may have been confirmed
	// before their routing: those that Recover has found, and those that a hand-over has confirmed.
	priority  backlog
	replaying int // first steps of priority, whose messages the previous checkpoint covers

	rolledBack []*transaction // with messages that are not settled yet
	resuming   bool           // the inbox has a call that causes the next batch
}

// A backlog is a sequence of messages to route.
type backlog struct {
	steps []routingStep
	spent int // of sliceCost, in the present batch
}

// A routingStep stands for the messages of a transaction in prepared[from:end].
type routingStep struct {
	*transaction
	from, end int
}

// The work for one backlog in one batch, and for all rollbacks, in arbitrary units.
const (
	sliceCost = 4096
	routeCost = 16 // of a message, and 1 more for each of its queues; settling a message costs 1
)

// enqueue puts a decided transaction into the backlog of its owner.
func (x *transactions) enqueue(t *transaction) {
	b := &t.account.backlog
	if len(b.steps) == 0 {
		x.active = append(x.active, b)
	}
	b.steps = append(b.steps, routingStep{t, 0, len(t.prepared)})
}

// prioritise moves the backlog of an owner to the end of the priority backlog.
func (x *transactions) prioritise(a *account) {
	x.priority.steps = append(x.priority.steps, a.backlog.steps...)
	a.backlog.steps = nil
	x.active = slices.DeleteFunc(x.active, func(b *backlog) bool { return b == &a.backlog })
}

// enqueueRecovered moves all transactions to the priority backlog. The messages that the previous checkpoint covers
// come first. No new checkpoint can be taken until these messages are routed again.
func (x *transactions) enqueueRecovered() {
	var covered, rest []routingStep
	for _, step := range x.allSteps() {
		front := x.previous.of(step.account).front
		n := sort.Search(step.end, func(i int) bool {
			return front.before(position{step.decisionSeq, step.prepared[i]})
		})
		if n > 0 {
			covered = append(covered, routingStep{step.transaction, 0, n})
		}
		if n < step.end {
			rest = append(rest, routingStep{step.transaction, n, step.end})
		}
		step.account.backlog.steps = nil
	}
	x.active, x.priority.steps, x.replaying = nil, append(covered, rest...), len(covered)
}

// allSteps returns the steps of all backlogs, in the order of the decisions.
func (x *transactions) allSteps() []routingStep {
	all := slices.Clone(x.priority.steps)
	for _, b := range x.active {
		all = append(all, b.steps...)
	}
	slices.SortFunc(all, func(a, b routingStep) int { return cmp.Compare(a.decisionSeq, b.decisionSeq) })
	return all
}

// route routes a slice of each backlog, the earliest decision first. A backlog stops at a message that is not in
// memory. The result has a list for each such backlog, with the numbers of that message and of some later messages.
func (x *transactions) route(now int64, out *queue.Effects) (missing [][]uint64) {
	ready := x.active
	if len(x.priority.steps) > 0 {
		ready = []*backlog{&x.priority}
	}
	for _, b := range ready {
		b.spent = 0
	}
	for len(ready) > 0 {
		first := 0
		for i, b := range ready {
			if b.steps[0].decisionSeq < ready[first].steps[0].decisionSeq {
				first = i
			}
		}
		b := ready[first]
		switch x.routeStep(b, out) {
		case stepRouted:
			if len(b.steps) > 0 {
				continue
			}
			if b == &x.priority && len(x.active) > 0 {
				x.resume()
			}
		case stepSliced:
			x.resume()
		case stepPaused: // other vhosts may free memory
			x.retryAt = now + RetryDelay
		case stepUnread:
			missing = append(missing, b.upcoming())
		}
		last := len(ready) - 1
		ready[first], ready[last] = ready[last], b
		ready = ready[:last]
	}
	x.active = slices.DeleteFunc(x.active, func(b *backlog) bool { return len(b.steps) == 0 })
	return missing
}

// A stepOutcome tells how far routeStep has got.
type stepOutcome uint8

const (
	stepRouted stepOutcome = iota // to the end of the step
	stepSliced                    // to the end of the backlog's slice
	stepPaused                    // see mayRoute
	stepUnread                    // to a message that is not in memory
)

// routeStep routes the first step of a backlog. A complete step is removed from the backlog.
func (x *transactions) routeStep(b *backlog, out *queue.Effects) stepOutcome {
	t, end := b.steps[0].transaction, b.steps[0].end
	for ; t.routed < end; t.routed++ {
		m, kept := x.kept[t.prepared[t.routed]]
		switch {
		case !x.mayRoute(t.account):
			return stepPaused
		case b.spent >= sliceCost:
			return stepSliced
		case !kept:
			return stepUnread
		}
		b.spent += routeCost + x.routeMessage(t, t.prepared[t.routed], m)
	}
	b.steps[0] = routingStep{}
	b.steps = b.steps[1:]
	if len(b.steps) == 0 {
		b.steps = nil
	}
	x.replaying = max(x.replaying-1, 0)
	if end == len(t.prepared) {
		t.confirmDecisions(out)
		x.close(t)
	}
	return stepRouted
}

// upcoming returns the numbers of the next messages of b, at most forwardMax.
func (b *backlog) upcoming() (seqs []uint64) {
	for _, step := range b.steps[:min(len(b.steps), forwardMax)] {
		rest := step.prepared[max(step.from, step.routed):step.end]
		seqs = append(seqs, rest[:min(len(rest), forwardMax-len(seqs))]...)
	}
	return seqs
}

// settleRolledBack settles a slice of the messages that are rolled back.
func (x *transactions) settleRolledBack() {
	for spent := 0; len(x.rolledBack) > 0; spent++ {
		if spent == sliceCost {
			x.resume()
			return
		}
		t := x.rolledBack[0]
		x.settle(t, t.prepared[len(t.prepared)-t.left])
		if t.left == 0 {
			x.rolledBack[0] = nil
			x.rolledBack = x.rolledBack[1:]
			x.close(t)
		}
	}
	x.rolledBack = nil
}

// resume causes another batch, which begins with the events that have arrived meanwhile.
func (x *transactions) resume() {
	if !x.resuming {
		x.resuming = true
		x.host.Post(func(int64) { x.resuming = false }, nil)
	}
}
