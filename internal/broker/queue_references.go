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

// find returns the queue that a record refers to; nil if that queue is deleted. id is from the record.
func (n *numbering) find(v *VHost, name string, number, id uint64) *Queue {
	if id != n.id {
		if q, ok := v.Table().Queue(name); ok && n.continues(QueueOf(q), number) {
			return QueueOf(q)
		}
		return nil
	}
	q := queueByNumber(v.Table(), name, number)
	if log, ok := v.broker.renumbered[number]; q == nil && ok {
		q = queueByNumber(v.Table(), name, log)
	}
	if q == nil {
		return nil
	}
	return QueueOf(q)
}

// continues reports whether q continues the queue of its name in a backup or a quarantine, which had the given number.
// With the offsets of another stream, a group would skip records.
func (n *numbering) continues(q *Queue, number uint64) bool {
	switch {
	case !q.target.Stream: // an empty queue has no log, and gets a later number
		return q.number >= n.restored.first
	case n.restored == restoredRange{}:
		return q.Log() == number
	}
	return n.restored.first <= q.number && q.number <= n.restored.last
}
