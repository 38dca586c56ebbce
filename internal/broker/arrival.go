package broker

import (
	"encoding/binary"
	"slices"
	"strings"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// An arrival waits until a dead letter or a delayed message is safe in all of its destinations.
type arrival struct {
	done    func(ok bool)  // may be nil; ok is false if one of the queues could not store the message
	from    *store.Origin  // see queue.Mover
	attempt *queue.Attempt // may be nil

	published bool // it is no letter but a delayed message, see exchange.Msg.Deduplicate

	mu      sync.Mutex // guards the fields below
	left    int        // answers to wait for, including the sender's own
	taken   bool       // a queue has the message
	lacking []string   // queues that could not store the message, as by owedName
}

// owed returns the queues that lack a message which other queues have; "" if there are none. a may be nil.
func (a *arrival) owed() string {
	if a == nil || a.attempt == nil {
		return ""
	}
	return a.attempt.Owed
}

// send adds m, which is borrowed, to the inboxes of queues. a may be nil.
func (a *arrival) send(m *amqp.Message, queues []*exchange.Queue) {
	if a != nil && len(queues) > 1 {
		a.from = nil // with several queues, the original must stay until all of them have a copy
		if a.attempt == nil && a.done != nil && a.sendFailingFirst(m, queues) {
			return
		}
	}
	a.post(m, queues)
}

// sendFailingFirst is send for a letter whose source cannot remember who has it: the source has refused the letter of
// another queue, and dead-letters it anew with each repeat. Queues whose last letter failed get m first, and the others
// only if these have it. It reports false, and sends nothing, if no queue has failed.
func (a *arrival) sendFailingFirst(m *amqp.Message, queues []*exchange.Queue) bool {
	var failing, others []*exchange.Queue
	for _, q := range queues {
		if q.Value.(*Queue).letterFailed.Load() {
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
	first := &arrival{left: 1, done: func(ok bool) {
		if ok {
			a.post(m, others)
		}
		m.Release(1)
		a.answered(failing[0].Value.(*Queue), ok)
	}}
	first.post(m, failing)
	first.answered(nil, true)
	return true
}

func (a *arrival) post(m *amqp.Message, queues []*exchange.Queue) {
	for _, q := range queues {
		switch to := q.Value.(*Queue); {
		case a != nil && a.done != nil:
			a.expect()
			to.Post(queue.PublishLetter(m, &destination{a, to}))
		case a != nil && m.Features != 0 && to.Config().Type != queue.Stream:
			to.Post(queue.PublishLetter(m, nil)) // it must not be taken for a duplicate of its original
		default:
			to.Post(queue.Publish(m, nil, 0))
		}
	}
}

func (a *arrival) expect() {
	a.mu.Lock()
	a.left++
	a.mu.Unlock()
}

// answered records the answer of a queue. With a nil queue it records that the message has been sent to all.
func (a *arrival) answered(q *Queue, ok bool) {
	a.mu.Lock()
	if !ok {
		a.lacking = append(a.lacking, owedName(q))
	}
	a.taken = a.taken || ok && q != nil
	a.left--
	last := a.left == 0
	a.mu.Unlock()
	if !last || a.done == nil {
		return
	}
	if a.attempt != nil && a.taken {
		slices.Sort(a.lacking)
		a.attempt.Owed = strings.Join(a.lacking, "")
	}
	a.done(len(a.lacking) == 0)
}

// A destination receives the answer of one queue for an arrival.
type destination struct {
	of    *arrival
	queue *Queue
}

// Origin implements queue.Mover.
func (d *destination) Origin() *store.Origin { return d.of.from }

// Confirmed implements queue.Publisher.
func (d *destination) Confirmed(_ []uint64, ok bool) {
	d.queue.letterFailed.Store(!ok)
	d.of.answered(d.queue, ok)
}

// Kinds of names in queue.Attempt.Owed. The values are stored.
const (
	ownedByExchange = 'x' // the name is that of the exchange which the queue belongs to
	listedQueue     = 'q'
)

// owedName returns q's part of queue.Attempt.Owed: the kind of its name, the name's length, and the name.
func owedName(q *Queue) string {
	kind, name := byte(listedQueue), q.Config().Name
	if q.held != nil {
		kind = ownedByExchange
	}
	return string(binary.AppendUvarint([]byte{kind}, uint64(len(name)))) + name
}

// namedQueues returns the queues in owed, except those that have been deleted.
func namedQueues(t *exchange.Table, owed string) (queues []*exchange.Queue) {
	for r := (amqp.Cursor{Rest: []byte(owed)}); len(r.Rest) > 0 && !r.Bad; {
		kind, name := r.Octet(), string(r.Take(r.Uvarint()))
		if q, ok := t.Queue(name); ok && kind == listedQueue {
			queues = append(queues, q)
		}
		if x, ok := t.Exchange(name); ok && kind == ownedByExchange && x.OwnQueue() != nil {
			queues = append(queues, x.OwnQueue())
		}
	}
	return queues
}
