package broker

import (
	"math/rand/v2"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue/table"
)

// refersToQueues reports whether q is a system queue with records about other queues: see SystemQueueType.RefersTo.
func (q *Queue) refersToQueues() bool { return q.system != nil && q.system.of.RefersTo != nil }

// referrers returns the system queues that may have records about q.
func (q *Queue) referrers(yield func(table.References) bool) {
	for _, t := range q.vhost.broker.opt.SystemQueues {
		if t.RefersTo == nil || !t.RefersTo(q) {
			continue
		}
		if s := q.vhost.SystemQueue(t); s != nil && !yield(table.ReferencesOf(s.Queue.Queue)) {
			return
		}
	}
}

// ID identifies the definition of s, for its records. A restore from a backup changes the ID, and the numbers of all
// queues.
func (s *SystemQueue) ID() uint64 { return s.id }

// IsRestored reports whether a restore has created s.
func (s *SystemQueue) IsRestored() bool { return s.isRestored() }

// Find returns the queue that a record refers to, and its present number; nil and 0 if it is deleted. A queue that a
// restore is about to add has only a number. The arguments are from the record: the queue's Name and Log, and ID.
func (s *SystemQueue) Find(name string, log, id uint64) (q *Queue, number uint64) {
	q = s.find(s.vhost.Table(), name, log, id)
	if q == nil && id == s.id {
		if s.vhost.broker.awaitsQueue(log) {
			return nil, log
		}
		q = s.find(s.vhost.Table(), name, log, id) // the restore may have ended just now
	}
	if q == nil {
		return nil, 0
	}
	return q, q.number
}

// LogOf returns the Log of the queue with a number.
func (s *SystemQueue) LogOf(number uint64) uint64 { return s.vhost.broker.Logs.Log(number) }

// QueueByNumber returns the queue with a number, if that queue has or had the name; else nil.
func (v *VHost) QueueByNumber(name string, number uint64) *Queue {
	if q := queueByNumber(v.Table(), name, number); q != nil {
		return QueueOf(q)
	}
	return nil
}

// A numbering says how the records of such a system queue find their queues. The exchange's arguments store it.
type numbering struct {
	// Identifies the exchange's definition; each record has the id under which it was written.
	id       uint64
	restored container.Range[uint64] // numbers of the logs of the restore that has created the queue; zero: none
}

const (
	storeIDArgument       = "x-store-id"
	firstRestoredArgument = "x-first-restored"
	lastRestoredArgument  = "x-last-restored"
)

// newNumberingArgs returns the arguments for a new definition.
func newNumberingArgs(restored container.Range[uint64]) amqp.Table {
	args := amqp.Table{
		{Name: storeIDArgument, Value: int64(rand.Uint32())},
		{Name: firstRestoredArgument, Value: int64(restored.From)},
		{Name: lastRestoredArgument, Value: int64(restored.To)},
	}
	if restored == (container.Range[uint64]{}) {
		return args[:1]
	}
	return args
}

func numberingOf(s *exchange.Spec) numbering {
	number := func(name string) uint64 {
		value, _ := s.Args.Lookup(name)
		n, _ := value.(int64)
		return uint64(n)
	}
	restored := container.Range[uint64]{From: number(firstRestoredArgument), To: number(lastRestoredArgument)}
	return numbering{number(storeIDArgument), restored}
}

// find returns the queue that a record refers to; nil if that queue is deleted. The other arguments are from the
// record. A record has the Queue.Log, because the number of a queue with a returned log changes at the next start.
func (n *numbering) find(t *exchange.Table, name string, log, id uint64) *Queue {
	if q := queueByNumber(t, name, log); q != nil && id == n.id {
		return QueueOf(q)
	}
	if q, ok := t.Queue(name); ok && n.continues(QueueOf(q), log, id) {
		return QueueOf(q)
	}
	return nil
}

// continues reports whether q has more than its name in common with the queue of a record. With the offsets of another
// stream, a group would skip records.
func (n *numbering) continues(q *Queue, log, id uint64) bool {
	switch {
	case id == n.id, q.target.Stream && !n.isRestored():
		return q.Log() == log
	case q.target.Stream:
		return n.restored.Has(q.number)
	}
	return q.number >= n.restored.From // an empty queue has no log, and gets a later number
}

func (n *numbering) isRestored() bool { return n.restored != container.Range[uint64]{} }
