package broker

import (
	"encoding/binary"
	"slices"
	"strings"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// A forwarding waits until a dead letter or a delayed message is safe in all of its destinations.
type forwarding struct {
	done    func(ok bool)  // ok is false if the message is to be sent again; nil if the source cannot resend
	from    *store.Origin  // see queue.OriginPublisher
	attempt *queue.Attempt // may be nil
	source  forwardSource

	published   bool // a delayed message, not a dead letter, see exchange.Msg.Deduplicate
	atLeastOnce bool // see queue.Settings; done and attempt are set
	copiesWait  bool // the dead letter waits if it would multiply, see VHost.copiesWait; done is set
	kept        bool // the original stays in a stream
	posted      int  // the number of queues that send has got, if there were several

	mu      sync.Mutex  // guards the fields below
	left    int         // answers to wait for, including the sender's own
	taken   bool        // a queue has the message, or has refused it for good
	failed  bool        // the message is to be sent again
	cause   queue.Cause // of failed
	lacking []string    // queues that have caused failed, as by RemainingName
	dropped bool        // the message is lost for a destination, or has none
}

// resends returns the kinds of refusal after which the message is sent again.
func (a *forwarding) resends() queue.Resends {
	switch {
	case a.atLeastOnce:
		return queue.ResendsAlways
	case a.done != nil:
		return queue.ResendsUnlessFull
	}
	return queue.ResendsNever
}

// remaining returns the queues that lack a message which other queues have; "" if there are none. a may be nil.
func (a *forwarding) remaining() string {
	if a == nil || a.attempt == nil {
		return ""
	}
	return a.attempt.Remaining
}

// send adds m, which is borrowed, to the inboxes of queues. a may be nil.
func (a *forwarding) send(m *amqp.Message, queues []*exchange.Queue) {
	if a != nil && len(queues) > 1 {
		a.posted = len(queues)
		a.from = nil // with several queues, the original must stay until each queue has a copy
		if a.attempt == nil && a.done != nil && a.sendFailingFirst(m, queues) {
			return
		}
	}
	a.post(m, queues)
}

// sendFailingFirst is send for a dead letter whose source cannot remember which queues have received it. Such a source
// has refused the dead letter of another queue, and dead-letters it anew at each retry. So the queues whose last dead
// letter failed get m first, and the other queues get m only after the first queues have confirmed m. If no queue has
// failed, sendFailingFirst sends nothing and reports false.
func (a *forwarding) sendFailingFirst(m *amqp.Message, queues []*exchange.Queue) bool {
	var failing, others []*exchange.Queue
	for _, q := range queues {
		if QueueOf(q).letterFailed.Load() {
			failing = append(failing, q)
		} else {
			others = append(others, q)
		}
	}
	if failing == nil {
		return false
	}
	m.Retain(1)
	a.expect()
	first := &forwarding{left: 1, source: a.source, done: func(ok bool) {
		if ok {
			a.post(m, others)
		}
		m.Release(1)
		a.mu.Lock()
		a.failed = a.failed || !ok
		a.mu.Unlock()
		a.answered()
	}}
	first.post(m, failing)
	first.answered()
	return true
}

func (a *forwarding) post(m *amqp.Message, queues []*exchange.Queue) {
	if shared := m.Share(len(queues)); shared != nil {
		m = shared
		defer m.Release(1)
	}
	for _, q := range queues {
		to := QueueOf(q)
		ev := queue.Publish(m, nil, 0)
		if a != nil {
			d := &destination{a, to, len(queues) > 1}
			d.count(1)
			a.expect()
			ev = queue.PublishDeadLetter(m, d)
			if !a.published { // only the removal of the original waits for a dead letter
				ev.Unawaited()
			}
		}
		next := to.nextHop(&ev, m, 0)
		next.Post(ev)
	}
}

func (a *forwarding) expect() {
	a.mu.Lock()
	a.left++
	a.mu.Unlock()
}

// fail records that the message has not reached the queue to. to is nil if the message has no destination. If the
// source resends for this cause, the message is sent again. Otherwise the message is dropped. a may be nil.
func (a *forwarding) fail(cause queue.Cause, to *Queue) {
	if a == nil {
		return
	}
	again := a.atLeastOnce || a.done != nil && cause == queue.Unavailable
	a.mu.Lock()
	firstDrop := !again && !a.dropped
	if again {
		if to != nil {
			a.lacking = append(a.lacking, to.RemainingName())
		}
		if !a.failed || cause < a.cause { // the same cause in whatever order the queues answer
			a.cause = cause
		}
		a.failed = true
	} else {
		a.dropped, a.taken = true, true
	}
	a.mu.Unlock()
	if again {
		a.source.reportWaiting(cause, to)
	} else if firstDrop {
		a.source.reportDropped(cause, to)
	}
}

// answered records the answer of a queue, or records that the message has been sent to all queues.
func (a *forwarding) answered() {
	a.mu.Lock()
	a.left--
	last := a.left == 0
	a.mu.Unlock()
	if !last || a.done == nil {
		return
	}
	if a.attempt != nil {
		slices.Sort(a.lacking)
		a.attempt.Cause, a.attempt.Failed = a.cause, strings.Join(a.lacking, "")
		if a.taken {
			a.attempt.Remaining = a.attempt.Failed
		}
	}
	a.done(!a.failed)
}

// A destination receives the answer of one queue for a forwarding.
type destination struct {
	of    *forwarding
	queue *Queue
	many  bool // the message has other destinations
}

// count counts the publish to d while it is on its way: n is 1 or -1.
func (d *destination) count(n int) {
	if a := d.of; a.attempt != nil && a.attempt.Copies != nil {
		a.attempt.Copies.Add(n)
	} else if d.many {
		a.source.vhost.letterCopies.Add(int64(n))
	}
}

// Origin implements queue.OriginPublisher.
func (d *destination) Origin() *store.Origin { return d.of.from }

// Confirmed implements queue.Publisher.
func (d *destination) Confirmed(_ []uint64, ok bool) {
	d.queue.letterFailed.Store(!ok)
	if ok {
		d.of.mu.Lock()
		d.of.taken = true
		d.of.mu.Unlock()
	} else {
		d.of.fail(queue.Unavailable, d.queue)
	}
	d.count(-1)
	d.of.answered()
}

// Refused implements queue.RefusalHandler.
func (d *destination) Refused(_ uint64, why queue.Refusal) {
	cause := queue.Unavailable
	switch why {
	case queue.Full:
		cause = queue.TargetFull
	case queue.Unroutable:
		cause = queue.NoRoute
	}
	d.queue.letterFailed.Store(cause == queue.Unavailable)
	d.of.fail(cause, d.queue)
	d.count(-1)
	d.of.answered()
}

// Resends implements queue.DeadLetterSource.
func (d *destination) Resends() queue.Resends { return d.of.resends() }

// Kinds of names in queue.Attempt.Remaining. The values are stored.
const (
	ownedByExchange = 'x' // the name is that of the exchange that owns the system queue
	listedQueue     = 'q'
	numberedQueue   = 'n' // a listed queue, whose number follows its name; needs versions.QueueChanges
)

// RemainingName returns q's part of queue.Attempt.Remaining: the kind of its name, the name's length, and the name.
func (q *Queue) RemainingName() string {
	name := q.Config().Name
	part := append(binary.AppendUvarint([]byte{listedQueue}, uint64(len(name))), name...)
	if q.system != nil {
		part[0] = ownedByExchange
	} else if q.vhost.broker.gate.Allows(versions.QueueChanges) {
		part[0] = numberedQueue
		part = binary.AppendUvarint(part, q.number)
	}
	return string(part)
}

// namedQueues returns the queues in remaining, except those that have been deleted. route returns the queues to which
// the message would be routed now.
func namedQueues(t *exchange.Table, remaining string, route func() []*exchange.Queue) (queues []*exchange.Queue) {
	for r := (amqp.Cursor{Rest: []byte(remaining)}); len(r.Rest) > 0 && !r.Bad; {
		switch kind, name := r.Octet(), string(r.Take(r.Uvarint())); kind {
		case ownedByExchange:
			if x, ok := t.Exchange(name); ok && x.SystemQueue() != nil {
				queues = append(queues, x.SystemQueue())
			}
		case numberedQueue:
			if q := queueByNumber(t, name, r.Uvarint()); q != nil {
				queues = append(queues, q)
				continue
			}
			fallthrough // a conversion to a stream and a restore give a queue a new number
		case listedQueue:
			queues = append(queues, queuesNamed(t, name, route)...)
		}
	}
	return queues
}

// queuesNamed returns the queues that a stored name stands for. If several queues have or had the name, the route
// chooses among them, because the present holder may have nothing to do with the message.
func queuesNamed(t *exchange.Table, name string, route func() []*exchange.Queue) []*exchange.Queue {
	q, ok := t.Formerly(name)
	if !ok {
		return nil
	}
	if t.NextGeneration(name) > 0 { // a queue has given the name up
		routed := slices.DeleteFunc(route(), func(to *exchange.Queue) bool {
			return to != q && (to.Names == nil || !slices.Contains(to.Names.Former, name))
		})
		if len(routed) > 0 {
			return routed
		}
	}
	return []*exchange.Queue{q}
}

// Queues find these interfaces by type assertions.
var (
	_ queue.RefusalHandler   = (*destination)(nil)
	_ queue.DeadLetterSource = (*destination)(nil)
	_ queue.OriginPublisher  = (*destination)(nil)
)
