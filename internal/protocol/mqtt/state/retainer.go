package state

import (
	"slices"
	"sort"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
	"github.com/warrenmq/warren/queue"
)

// A new subscription is bound first, and then reads the retained messages. A publisher routes first, and its write
// reaches the store later. A subscription between these two steps would get the message neither live nor retained, and
// would keep the previous value. So the publisher keeps the message until the store has the write. The sessions that
// subscribe meanwhile get the message as a live message.

// A retainer has the messages of one connection that are routed, and whose writes may not have reached the store.
type retainer struct {
	// immutable
	vhost    *broker.VHost
	store    *broker.Queue
	clientID string               // its subscriptions are later than its publishes, and its reads follow its writes
	from     queue.RefusalHandler // gets the store's answers

	// mu guards unstored. It is held while messages are posted, so that no later message overtakes them.
	mu       sync.Mutex
	unstored []unstoredMessage // in order of their numbers
}

type unstoredMessage struct {
	m      *amqp.Message   // with a reference; nil once the write is answered
	table  *exchange.Table // the sessions in this table have the message
	number uint64
}

// RetainRouted is Retain for the message that the Sender has just published, or ClearRetained if m has no body. Each
// session that subscribes to the topic gets m, live or retained. clientID and From, a queue.RefusalHandler, are the
// same in all calls, and the numbers ascend.
func (w Writer) RetainRouted(clientID, topic string, m *amqp.Message, expires int64) error {
	s := w.Sender
	store, err := openStore(s.Access().VHost)
	if err != nil {
		return err
	}
	if s.Observer == nil {
		from := w.From.(queue.RefusalHandler)
		s.Observer = &retainer{vhost: store.vhost, store: store.Queue, clientID: clientID, from: from}
	}
	r := s.Observer.(*retainer)
	w.From = r
	if m.Size == 0 {
		err = w.ClearRetained(topic)
	} else {
		err = w.Retain(topic, m, expires)
	}
	if err == nil {
		m.Retain(1)
		r.mu.Lock()
		r.unstored = append(r.unstored, unstoredMessage{m, s.Table(), w.Number})
		r.mu.Unlock()
	}
	return err
}

// First implements broker.SenderObserver, like the next two. A client that has got a message from this node reads no
// older value afterwards, if this node leads the store.
func (r *retainer) First() *queue.Queue { return r.store.Queue }

// Submitted ends the messages if this node leads the store, because all later reads follow the writes.
func (r *retainer) Submitted() {
	if r.store.Leads() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.catchUpLocked()
		for i := range r.unstored {
			r.unstored[i].end()
		}
		r.trim()
	}
}

// TableChanged keeps the next message from overtaking unstored ones.
func (r *retainer) TableChanged() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.catchUpLocked()
}

// catchUpLocked sends each message to the sessions that have subscribed since its routing.
func (r *retainer) catchUpLocked() {
	now := r.vhost.Table()
	for i := range r.unstored {
		u := &r.unstored[i]
		if u.m == nil || u.table == now {
			continue
		}
		if wanted := r.sessionsFor(u.m, now); len(wanted) > 0 {
			served := map[uint64]bool{}
			for _, q := range r.sessionsFor(u.m, u.table) {
				served[broker.QueueOf(q).Number()] = true
			}
			for _, q := range wanted {
				if to := broker.QueueOf(q); !served[to.Number()] {
					to.Post(queue.Publish(u.m, nil, 0))
				}
			}
		}
		u.table = now
	}
}

// sessionsFor returns the queues of other sessions to which t routes m. A share group gets no retained messages.
func (r *retainer) sessionsFor(m *amqp.Message, t *exchange.Table) []*exchange.Queue {
	return slices.DeleteFunc(broker.Destinations(t, amqp.StringView(m.Exchange()), m), func(q *exchange.Queue) bool {
		id, _, ok := mqttsession.ParseQueueName(q.Name)
		return !ok || id == r.clientID
	})
}

func (u *unstoredMessage) end() {
	if u.m != nil {
		u.m.Release(1)
		u.m, u.table = nil, nil
	}
}

// trim removes the answered messages from the front.
func (r *retainer) trim() {
	const keptMax = 16 // an idle connection keeps no longer list
	switch n := slices.IndexFunc(r.unstored, func(u unstoredMessage) bool { return u.m != nil }); {
	case n >= 0:
		r.unstored = r.unstored[n:]
	case cap(r.unstored) > keptMax:
		r.unstored = nil
	default:
		r.unstored = r.unstored[:0]
	}
}

// answered ends the messages with the numbers, before their publisher learns of the answer.
func (r *retainer) answered(numbers ...uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range numbers {
		i := sort.Search(len(r.unstored), func(i int) bool { return r.unstored[i].number >= n })
		if i == len(r.unstored) || r.unstored[i].number != n {
			continue
		}
		if r.unstored[i].table != r.vhost.Table() {
			r.catchUpLocked()
		}
		r.unstored[i].end()
	}
	r.trim()
}

// Confirmed implements queue.RefusalHandler, like Refused.
func (r *retainer) Confirmed(numbers []uint64, ok bool) {
	r.answered(numbers...)
	r.from.Confirmed(numbers, ok)
}

func (r *retainer) Refused(number uint64, why queue.Refusal) {
	r.answered(number)
	r.from.Refused(number, why)
}
