package protocol

import (
	"iter"
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue"
)

// partitionedConsumer is the additional state of a Consumer of a partitioned queue. The Consumer joins each partition
// with a queue.Consumer, and these share the Consumer's prefetch.
type partitionedConsumer struct {
	joins []queue.Consumer // by partition; immutable once the Consumer has started

	// guarded by Out
	prefetch  sharedPrefetch
	started   bool // the client knows of the consumer, so the partitions may deliver
	cancelled bool // a partition has cancelled the consumer
	removed   bool // the consumer is no longer among the channel's consumers, and gets no more slots
}

// ownPrefetch returns the prefetch that the partitions of c's queue share, which may have no limit. The result is nil
// if c needs no acknowledgements or has a Credit, or if its queue is not partitioned.
func (c *Consumer) ownPrefetch() *sharedPrefetch {
	if c.partitioned == nil || c.inQueue.NoAck || c.credit != nil {
		return nil
	}
	return &c.partitioned.prefetch
}

// holders yields the holder of c's deliveries for each of its queue's Parts.
func (c *Consumer) holders() iter.Seq[holder] {
	return func(yield func(holder) bool) {
		for part := range c.queue.Parts {
			if !yield(holder{part.Queue, c.number}) {
				return
			}
		}
	}
}

// nextNumber returns the Consumer.number for a new consumer of q. In a partitioned queue the number must be unique,
// because it leads from a delivery to its prefetch. The error is for the client.
func (d *Deliveries) nextNumber(q *broker.Queue) (uint8, error) {
	out := &d.ch.session.Out
	out.Lock()
	defer out.Unlock()
	for range math.MaxUint8 {
		d.lastNumber = d.lastNumber%math.MaxUint8 + 1
		if d.partitioned[holder{q.Queue, d.lastNumber}] == nil {
			return d.lastNumber, nil
		}
	}
	return 0, amqp.Errorf(amqp.PreconditionFailed, "a channel can have at most %d consumers of the partitioned %s",
		math.MaxUint8, q.Config())
}

// releasePartitioned frees a delivery's slot in the prefetch of its consumer, if that has a partitioned queue. The
// caller is the reader, and Out is locked.
func (d *Deliveries) releasePartitioned(u *unackedDelivery) {
	if c := d.partitioned[holder{u.queue, u.consumer}]; c != nil {
		c.partitioned.prefetch.used--
		c.partitioned.prefetch.scheduleGrants()
		d.forgetIfEnded(c)
	}
}

// forgetIfEnded frees the number of a consumer of a partitioned queue, if the consumer is removed and has no
// deliveries. Out is locked.
func (d *Deliveries) forgetIfEnded(c *Consumer) {
	if p := c.partitioned; !p.removed || p.prefetch.used > 0 {
		return
	}
	for h := range c.holders() {
		if d.partitioned[h] == c {
			delete(d.partitioned, h)
		}
	}
}

// joinPartitions is broker.Queue.Consume for a partitioned queue. No partition delivers before all have accepted the
// consumer, so after an error the client has got nothing.
func (d *Deliveries) joinPartitions(c *Consumer, started func()) error {
	s, parts := d.ch.session, c.queue.Partitions()
	p := &partitionedConsumer{joins: make([]queue.Consumer, 0, len(parts))}
	p.prefetch = sharedPrefetch{session: s, limit: c.inQueue.Prefetch}
	c.partitioned = p
	for i, part := range parts {
		p.joins = append(p.joins, c.inQueue)
		if err := part.Consume(&p.joins[i], func() {}); err != nil {
			p.joins = p.joins[:i]
			c.leaveQueue()
			return err
		}
	}
	started()
	s.Out.Lock()
	if c.ownPrefetch() != nil {
		for h := range c.holders() {
			container.Put(&d.partitioned, h, c)
		}
	}
	p.started = true
	cancelled := p.cancelled
	s.Out.Unlock()
	if cancelled {
		c.cancelEverywhere()
		return nil
	}
	for _, part := range parts {
		part.Resume()
	}
	return nil
}

// leaveQueue ends the deliveries to c, and reports whether c was the last consumer of a queue that is not partitioned.
// The first partition comes last, as in broker.Queue.Leave.
func (c *Consumer) leaveQueue() (last bool) {
	if c.partitioned == nil {
		return c.queue.Cancel(&c.inQueue)
	}
	for i := len(c.partitioned.joins) - 1; i >= 0; i-- { // not slices.Backward, which copies what the runners own
		join := &c.partitioned.joins[i]
		join.Queue().Cancel(join)
	}
	return false
}

// partitionCancelled handles the end of c in one partition. The caller is that partition's runner.
func (c *Consumer) partitionCancelled() {
	p, out := c.partitioned, &c.Channel().session.Out
	out.Lock()
	first := p.started && !p.cancelled
	p.cancelled = true
	out.Unlock()
	if first {
		go c.cancelEverywhere() // ends when the partitions have answered
	}
}

// cancelEverywhere ends c in all partitions, and only then tells the client. So no delivery follows the notification.
func (c *Consumer) cancelEverywhere() {
	c.leaveQueue()
	c.notifyCancelled()
}

// isActive reports whether c gets messages, from any partition.
func (c *Consumer) isActive() bool {
	if c.partitioned == nil {
		return c.queue.IsActive(&c.inQueue)
	}
	for i := range c.partitioned.joins {
		if join := &c.partitioned.joins[i]; join.Queue().IsActive(join) {
			return true
		}
	}
	return false
}
