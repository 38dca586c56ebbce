package broker

import (
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/queue"
)

// consumerTimeouts tracks the consumer timeouts of a vhost's queues.
type consumerTimeouts struct {
	shortest atomic.Int64 // shortest consumer timeout that any queue has had from an argument or a policy; 0: none
}

// add updates the shortest timeout with the timeout of q.
func (p *consumerTimeouts) add(q *Queue) {
	t, ok := q.Resolved().ConsumerTimeout()
	t = max(t, 1) // 0 means no limit, but still is a value of the queue's own
	for ok {
		if old := p.shortest.Load(); old != 0 && old <= int64(t) || p.shortest.CompareAndSwap(old, int64(t)) {
			return
		}
	}
}

// OwnConsumerTimeouts returns the shortest consumer timeout that an argument or a policy has set in v. ok is false if
// there is none.
func (v *VHost) OwnConsumerTimeouts() (least time.Duration, ok bool) {
	t := time.Duration(v.consumerTimeouts.shortest.Load())
	return t, t > 0
}

// ConsumerTimeout returns the time for acknowledging deliveries from q; 0 means no limit. otherwise is the default for
// queues without a timeout of their own.
func (v *VHost) ConsumerTimeout(q *queue.Queue, otherwise time.Duration) time.Duration {
	if listed := v.listed(q); listed != nil {
		if own, ok := listed.Resolved().ConsumerTimeout(); ok {
			return own
		}
	}
	return otherwise
}
