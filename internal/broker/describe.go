package broker

import (
	"fmt"

	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/queue"
)

// This file describes queues for operators.

// resolved returns the effective values for q.
func (q *Queue) resolved() args.Resolved { return args.Resolve(q.Config(), q.Effective().Definition) }

// DeadLetterTarget returns the present dead-letter exchange of q and the routing key; "" means that messages keep their
// own key. ok is false if there is no dead-letter exchange.
func (q *Queue) DeadLetterTarget() (exchange, key string, ok bool) {
	return q.resolved().DeadLetterTarget()
}

// DeadLettersAtDeliveryLimit reports whether q has a delivery limit, and a dead-letter exchange for the messages that
// reach that limit.
func (q *Queue) DeadLettersAtDeliveryLimit() bool {
	set := q.resolved().Settings()
	return set.DeliveryLimit >= 0 && set.DeadLetter
}

// DeadLettersAtTTL reports whether q has a message TTL, and a dead-letter exchange for the expired messages.
func (q *Queue) DeadLettersAtTTL() bool {
	set := q.resolved().Settings()
	return set.TTL >= 0 && set.DeadLetter
}

// segmentBytes is RabbitMQ's default size of a stream's segments.
const segmentBytes = 500_000_000

// Segments returns the number of segments that the retained messages of a stream would fill, at least 1. A stream has
// no files of its own; the number is for tools that estimate a stream's size from its segments, as in RabbitMQ.
func (q *Queue) Segments(st *queue.Stats) int64 {
	size := q.resolved().Settings().SegmentBytes
	if size <= 0 {
		size = segmentBytes
	}
	return 1 + max(0, st.Stream.Bytes-1)/size
}

// Grouping returns the effective settings for order by key. ok is false if the messages of q have no keys.
func (q *Queue) Grouping() (g queue.Grouping, ok bool) {
	g = q.resolved().Grouping()
	return g, g != queue.Grouping{}
}

// Deduplicates reports whether q checks the header x-deduplication-header.
func (q *Queue) Deduplicates() bool {
	return q.resolved().Deduplication() != queue.Deduplication{}
}

// KeepsAcked reports whether q keeps acknowledged messages, see queue.Settings.KeepAcked.
func (q *Queue) KeepsAcked() bool { return q.resolved().KeepsAcked() }

// SelectorText returns the selector of a subscription as it was declared; "" if there is none.
func (q *Queue) SelectorText() string {
	v, _ := q.Config().Args.Lookup(args.Selector)
	text, _ := v.(string)
	return text
}

// TransactionQueue returns the vhost's queue of transactions; nil if it has never had any.
func (v *VHost) TransactionQueue() *Queue { return v.transactions() }

// SystemQueues returns the queues of the vhost's exchanges that a cluster places on its nodes, in no particular order.
func (v *VHost) SystemQueues() (list []*Queue) {
	v.eachSystemQueue(func(q *Queue) {
		if q.number != 0 {
			list = append(list, q)
		}
	})
	return list
}

// IsSystem reports whether q is the queue of an exchange.
func (q *Queue) IsSystem() bool { return q.system != nil }

// Delays reports whether q is the system queue with the delayed messages of an exchange.
func (q *Queue) Delays() bool { return q.system != nil && delays(&q.system.spec) }

// MirroredAs returns the type of queue whose rules for mirrors apply to q. The queue of an exchange is as safe as a
// quorum queue, unless a policy gives it an ha-mode.
func (q *Queue) MirroredAs() queue.Type {
	if q.system != nil && q.policyDefinition()["ha-mode"] == nil {
		return queue.Quorum
	}
	return q.Config().Type
}

// ReadableName describes q for operators, who know a system queue only by its purpose.
func (q *Queue) ReadableName() string {
	cfg, what := q.Config(), "queue"
	switch index, isPartition := q.PartitionIndex(); {
	case isPartition:
		what = fmt.Sprintf("partition %d of queue", index)
	case q.system == nil:
	case q.Delays():
		what = delayedMessages.Purpose + " of exchange"
	case q.system.of.Name == "":
		what = q.system.of.Purpose + " of exchange"
	default:
		return fmt.Sprintf("%s of vhost '%s'", q.system.of.Purpose, cfg.VHost)
	}
	return fmt.Sprintf("%s '%s' in vhost '%s'", what, cfg.Name, cfg.VHost)
}
