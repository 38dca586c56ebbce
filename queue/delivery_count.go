package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster/versions"
)

// A deliveryCount says how often a message was requeued, and how many of these deliveries have failed. The log stores a
// deliveryCount as one number, so mirrors and backups keep both counts together. There are two forms:
//
//	0 | total, 31 bits                       all deliveries have failed
//	1 | failures, 11 bits | total, 20 bits   some have not; needs versions.AMQP10
//
// Counts that do not fit the second form take the first. So the total is always exact, and the failures never decrease.
type deliveryCount uint32

const (
	mixedCount  = 1 << 31 // marks the second form
	totalBits   = 20
	failureBits = 11
)

// total returns how often the message was requeued.
func (c deliveryCount) total() uint32 {
	if c&mixedCount == 0 {
		return uint32(c)
	}
	return uint32(c) & (1<<totalBits - 1)
}

// failures returns how many of these deliveries have failed.
func (c deliveryCount) failures() uint32 {
	if c&mixedCount == 0 {
		return uint32(c)
	}
	return uint32(c&^mixedCount) >> totalBits
}

// plus returns c with one more delivery.
func (c deliveryCount) plus(hasFailed bool) deliveryCount {
	total, failures := min(c.total()+1, mixedCount-1), c.failures()
	if hasFailed {
		failures++
	}
	if failures >= total || total >= 1<<totalBits || failures >= 1<<failureBits {
		return deliveryCount(total)
	}
	return deliveryCount(mixedCount | failures<<totalBits | total)
}

// failures returns the Delivery.Failures of the item. A delivery that a crash, a failover or a shutdown has ended is in
// no count. But JMS tells an application of a redelivery only by this number, so such a message has at least 1.
func (it *item) failures() uint32 {
	if it.redeliver && !it.accounted {
		return max(it.deliveries.failures(), 1)
	}
	return it.deliveries.failures()
}

// returns returns the item's header x-delivery-count. A released delivery is in no count. But RabbitMQ's clients of
// AMQP 1.0 requeue by releasing, and then expect the header. So a released message of that protocol has at least 1.
func (it *item) returns() uint32 {
	if it.redeliver && it.accounted && amqp.HasSections(it.msg.Header) {
		return max(it.deliveries.total(), 1)
	}
	return it.deliveries.total()
}

// markRedelivered records that a delivery of the item has ended with v.
func (it *item) markRedelivered(v Verdict) {
	it.accounted = (it.accounted || !it.redeliver) && v != interrupted
	it.redeliver = true
}

// countAfter returns the count of an item after one more delivery, which ends with v. While a node of the cluster may
// know only the first form of a deliveryCount, each delivery counts as failed.
func (s *state) countAfter(it *item, v Verdict) deliveryCount {
	return it.deliveries.plus(v == failed || !s.storage.account.allows(versions.AMQP10))
}
