package protocol

import (
	"context"
	"iter"
	"math"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue"
)

// partitionedConsumer is the additional state of a Consumer of a partitioned queue. The Consumer joins each partition
// with a queue.Consumer, and these share the Consumer's prefetch.
type partitionedConsumer struct {
	wanted func(*broker.Queue) bool // see ConsumeOptions.Partitions; immutable

	// guarded by Out
	joins     []*queue.Consumer // by partition; nil where the Consumer has not joined. Only the reader changes it
	unwatch   func() bool       // ends the wait for new partitions; nil before the start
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
	s, p := d.ch.session, c.partitioned
	p.prefetch = sharedPrefetch{session: s, limit: c.inQueue.Prefetch}
	if err := c.joinWanted(); err != nil {
		c.leaveQueue()
		return err
	}
	started()
	s.Out.Lock()
	c.holdPartitions()
	p.started = true
	cancelled := p.cancelled
	s.Out.Unlock()
	if cancelled {
		c.cancelEverywhere()
		return nil
	}
	for part := range c.queue.Parts {
		part.Resume()
	}
	c.followPartitions()
	return nil
}

// holdPartitions makes the deliveries of all partitions lead to the prefetch of c. Out is locked.
func (c *Consumer) holdPartitions() {
	if c.ownPrefetch() != nil {
		for h := range c.holders() {
			container.Put(&c.Channel().Deliveries.partitioned, h, c)
		}
	}
}

// followPartitions is UpdatePartitions for a consumer whose queue may have grown. After an error the consumer would
// miss messages, so it is cancelled.
func (c *Consumer) followPartitions() {
	if err := c.UpdatePartitions(); err != nil {
		c.Channel().session.Warn("consumer cancelled", err.Error(), "consumer", c.Tag())
		c.partitionCancelled()
	}
}

// UpdatePartitions makes c join the partitions that ConsumeOptions.Partitions accepts now, and leave the others. Its
// unacknowledged deliveries stay with the channel. The error is for the client, and means that c lacks a partition.
func (c *Consumer) UpdatePartitions() error {
	p, s := c.partitioned, c.Channel().session
	if p == nil {
		return nil
	}
	parts, current := c.queue.WatchPartitions()
	s.Out.Lock()
	ended := p.removed || p.cancelled
	if !ended && (p.unwatch == nil || len(parts) > len(p.joins)) {
		before := c.footprint()
		p.joins = append(p.joins, make([]*queue.Consumer, len(parts)-len(p.joins))...)
		s.memory.Resize(s.memory.Bytes() + c.footprint() - before)
		c.holdPartitions()
		p.unwatch = context.AfterFunc(current, func() { s.Interrupt(c.followPartitions) })
	}
	s.Out.Unlock()
	if ended {
		return nil
	}
	return c.joinWanted()
}

// joinWanted implements UpdatePartitions for the partitions that c knows. It stops at the first error.
func (c *Consumer) joinWanted() error {
	p, out := c.partitioned, &c.Channel().session.Out
	for i, part := range c.queue.Partitions()[:len(p.joins)] {
		wanted, join := p.wanted == nil || p.wanted(part), p.joins[i]
		if wanted == (join != nil) {
			continue
		}
		if wanted {
			join = new(c.inQueue)
			if err := part.Consume(join, func() {}); err != nil {
				return err
			}
		}
		out.Lock()
		p.joins[i] = nil
		stays := wanted && !p.cancelled // cancelEverywhere may have passed this partition
		if stays {
			p.joins[i] = join
		}
		out.Unlock()
		if !stays {
			part.Cancel(join)
		}
	}
	return nil
}

// joined returns the queue.Consumer of c in each partition that c has joined. Any goroutine may call it.
func (c *Consumer) joined() []*queue.Consumer {
	out := &c.Channel().session.Out
	out.Lock()
	defer out.Unlock()
	return slices.DeleteFunc(slices.Clone(c.partitioned.joins), func(join *queue.Consumer) bool { return join == nil })
}

// leaveQueue ends the deliveries to c, and reports whether c was the last consumer of a queue that is not partitioned.
// The first partition comes last, as in broker.Queue.Leave.
func (c *Consumer) leaveQueue() (last bool) {
	if c.partitioned == nil {
		return c.queue.Cancel(&c.inQueue)
	}
	for _, join := range slices.Backward(c.joined()) {
		join.Queue().Cancel(join)
	}
	return false
}

// partitionCancelled handles the end of c in one partition. Any goroutine may call it.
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
	return slices.ContainsFunc(c.joined(), func(join *queue.Consumer) bool { return join.Queue().IsActive(join) })
}
