package amqp091

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/budget"
	"github.com/warrenmq/warren/queue"
)

// copies bounds the unacknowledged deliveries of an in-process client, which is a link, by their bytes. The client
// keeps a copy of each delivery in this process, and a prefetch count says nothing about their size. The copies are
// charged to the vhost. conn.Out guards the fields.
type copies struct {
	charges map[amqp.DeliveryTag]int64 // bytes
	bytes   int64                      // sum of charges
	waiting []*queue.Queue             // queues that got no room
	retry   *time.Timer                // resumes waiting; nil before its first use
}

// countCopies prepares the channel for a consumer. It does nothing for a client in another process.
func (ch *channel) countCopies() {
	if !ch.conn.InProcess() {
		return
	}
	ch.conn.Out.Lock()
	defer ch.conn.Out.Unlock()
	if ch.copies == nil {
		ch.copies = &copies{charges: make(map[amqp.DeliveryTag]int64)}
	}
}

// chargeCopy charges for the delivery of m with the latest tag. conn.Out is locked, as for the next three methods.
func (ch *channel) chargeCopy(m *amqp.Message) {
	bytes := int64(budget.CopyFactor*m.Footprint() + budget.CopyOverhead)
	ch.copies.charges[ch.tags] = bytes
	ch.copies.bytes += bytes
	ch.conn.vhost.Links.Add(bytes)
}

// releaseCopy undoes chargeCopy for a settled delivery, and resumes the waiting queues. The caller is the reader.
func (ch *channel) releaseCopy(tag amqp.DeliveryTag) {
	c := ch.copies
	bytes := c.charges[tag]
	delete(c.charges, tag)
	c.bytes -= bytes
	ch.conn.vhost.Links.Add(-bytes)
	for _, q := range c.waiting {
		ch.conn.add(q, queue.Resumed(nil, 0))
	}
	c.waiting = slices.Delete(c.waiting, 0, len(c.waiting))
}

// releaseCopies releases all charges, at the end of the channel.
func (ch *channel) releaseCopies() {
	c := ch.copies
	ch.conn.vhost.Links.Add(-c.bytes)
	if c.retry != nil {
		c.retry.Stop()
	}
	*c = copies{}
}

// roomForCopies returns how many bytes of messages q may deliver. If the result is 0, q is resumed later.
func (ch *channel) roomForCopies(q *queue.Queue) int {
	if ch.ended {
		return 0
	}
	c, links := ch.copies, &ch.conn.vhost.Links
	if room := links.Room(c.bytes) / budget.CopyFactor; room > 0 {
		return int(min(room, 1<<30))
	}
	if c.bytes == 0 {
		links.Account.Report("links wait until other links have moved their messages", "queue", q.Config().Name)
	}
	if !slices.Contains(c.waiting, q) {
		c.waiting = append(c.waiting, q)
	}
	if c.retry == nil {
		c.retry = time.AfterFunc(budget.LinkRetry, ch.retryCopies)
	} else {
		c.retry.Reset(budget.LinkRetry)
	}
	return 0
}

// retryCopies resumes the waiting queues. conn.Out is not locked.
func (ch *channel) retryCopies() {
	ch.conn.Out.Lock()
	waiting := ch.copies.waiting
	ch.copies.waiting = nil
	ch.conn.Out.Unlock()
	for _, q := range waiting {
		q.Post(queue.Resumed(nil, 0))
	}
}
