package jms

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/selector"
)

// A Browser reads the ready messages of a queue without consuming them, on any node. A Browser holds only its position,
// and so needs no closing. One goroutine at a time may use a Browser.
type Browser struct {
	selector     *selector.Selector // nil: any message
	subscription *selector.Selector // of a subscription, which lists the messages that it will skip
	pacer        fair.Pacer
	parts        []browsedPart
	turn         int // index of the part for the next step
	ahead        int // messages that a step examines, unless more are wanted; it grows while selectors reject messages
}

// A browsedPart is the position of a Browser in one of Queue.Parts.
type browsedPart struct {
	queue *broker.Queue
	at    queue.Place
}

// browseAheadMax limits Browser.ahead.
const browseAheadMax = 1024

// NewBrowser returns a Browser at the head of q, for the messages that sel selects. sel may be nil. The caller must
// check the client's permission, and that the cluster version includes versions.AMQP10.
func NewBrowser(q *broker.Queue, sel *selector.Selector, pacer fair.Pacer) *Browser {
	b := &Browser{selector: sel, subscription: q.Selector(), pacer: pacer}
	for part := range q.Parts {
		b.parts = append(b.parts, browsedPart{part, queue.Front})
	}
	return b
}

// Next returns the next ready messages in delivery order; partitions take turns. The list has at most n messages, and
// ends once their size reaches maxBytes; both must be positive. The caller must release the messages with
// queue.ReleaseFound.
//
// A call does bounded work, so list may be empty although done is false. done means that the Browser has passed all
// messages that are ready now, and list is then empty. A later call returns the messages that have arrived since,
// unless they come before the Browser's position, as those of a higher priority do.
//
// Next may wait for the disk or for other nodes, and continues with the next leader after a failover. The error is an
// *amqp.Error: the queue is deleted, is a stream, has no leader, or cannot be read. An error leaves the position as it
// is.
func (b *Browser) Next(n, maxBytes int) (list []queue.Found, done bool, err error) {
	for range b.parts {
		p := &b.parts[b.turn]
		list, next, done, err := p.queue.BrowseNext(p.at, max(n, b.ahead), maxBytes)
		if err != nil {
			return nil, false, err
		}
		p.at, b.turn = next, (b.turn+1)%len(b.parts)
		if !done {
			return b.filter(p, list, n), false, nil
		}
	}
	return nil, true, nil
}

// filter keeps the first n messages that the selectors select, and releases the others. If filter stops early, p goes
// back to the first message that was not examined.
func (b *Browser) filter(p *browsedPart, list []queue.Found, n int) []queue.Found {
	if b.selector == nil && b.subscription == nil {
		return list
	}
	defer b.pacer.Rest()
	selected, steps := list[:0], 0
	for i, f := range list {
		b.pacer.Step()
		if len(selected) == n || steps >= selector.MaxSteps {
			p.at, b.ahead = f.Place, i
			queue.ReleaseFound(list[i:])
			return selected
		}
		if b.selects(p.queue, &f, &steps) {
			selected = append(selected, f)
		} else {
			f.Message.Release(1)
		}
	}
	if len(selected) < n {
		b.ahead = min(max(b.ahead, 2*len(list)), browseAheadMax)
	}
	return selected
}

// selects reports whether the selectors select a message of q, and adds their steps to *steps. A selector that runs out
// of steps has the same effect as for a consumer.
func (b *Browser) selects(q *broker.Queue, f *queue.Found, steps *int) bool {
	m := selector.Message{Address: f.Message.Address, Header: f.Message.Header}
	result, spent := b.subscription.Evaluate(&m, selector.MaxSteps)
	*steps += spent
	if result == selector.Rejected {
		return false
	}
	m.Redelivered, m.Deliveries = f.Redelivered, f.Deliveries
	result, spent = b.selector.Evaluate(&m, selector.MaxSteps)
	*steps += spent
	if result == selector.StepLimit {
		q.VHost().SelectorStepLimit(q.Queue, false)
	}
	return result == selector.Selected
}
