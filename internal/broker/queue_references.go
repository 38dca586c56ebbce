package broker

import (
	"math/rand/v2"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
)

// refersToQueues reports whether the system queue of s has records about other queues: MQTT's sessions, or the streams
// of Kafka's groups. It drops the records about a queue that does not exist.
func refersToQueues(s *exchange.Spec) bool {
	return s.Type == exchange.MQTTType || s.Type == exchange.KafkaType
}

// A numbering says how the records of such a system queue find their queues. The exchange's arguments store it.
type numbering struct {
	id       uint64        // identifies the exchange's definition; each record has the id under which it was written
	restored restoredRange // of the restore that has created the exchange
}

// A restoredRange has the lowest and the highest number of the logs of a restore. The zero value is no restore.
type restoredRange struct{ first, last uint64 }

const (
	storeIDArgument       = "x-store-id"
	firstRestoredArgument = "x-first-restored"
	lastRestoredArgument  = "x-last-restored"
)

// newNumberingArgs returns the arguments for a new definition.
func newNumberingArgs(restored restoredRange) amqp.Table {
	args := amqp.Table{
		{Name: storeIDArgument, Value: int64(rand.Uint32())},
		{Name: firstRestoredArgument, Value: int64(restored.first)},
		{Name: lastRestoredArgument, Value: int64(restored.last)},
	}
	if restored == (restoredRange{}) {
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
	restored := restoredRange{number(firstRestoredArgument), number(lastRestoredArgument)}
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
		return n.restored.first <= q.number && q.number <= n.restored.last
	}
	return q.number >= n.restored.first // an empty queue has no log, and gets a later number
}

func (n *numbering) isRestored() bool { return n.restored != restoredRange{} }
