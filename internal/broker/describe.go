package broker

import (
	"fmt"

	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/queue"
)

// This file describes queues for operators.

// Resolved returns the effective values for q.
func (q *Queue) Resolved() args.Resolved { return args.Resolve(q.Config(), q.Effective().Definition) }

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
