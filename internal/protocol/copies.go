package protocol

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/queue"
)

// copies bounds the unacknowledged deliveries of an in-process client, which is a link, by their bytes. The client
// keeps a copy of each delivery in this process, and a prefetch count says nothing about their size. The copies are
// charged to the vhost. Out guards the fields.
type copies struct {
	charges map[uint64]int64 // bytes
	bytes   int64            // sum of charges
	waiting []*queue.Queue   // queues that got no room
	retry   *time.Timer      // resumes waiting; nil before its first use
}

// countCopies prepares the channel for a consumer. It does nothing for a client in another process.
func (d *Deliveries) countCopies() {
	if !d.ch.session.InProcess() {
		return
	}
	d.ch.session.Out.Lock()
	defer d.ch.session.Out.Unlock()
	if d.copies == nil {
		d.copies = &copies{charges: make(map[uint64]int64)}
	}
}

// chargeCopy charges for the delivery of m with the given tag. Out is locked, as for the next three methods.
func (d *Deliveries) chargeCopy(tag uint64, m *amqp.Message) {
	bytes := int64(budget.CopyFactor*m.Footprint() + budget.CopyOverhead)
	d.copies.charges[tag] = bytes
	d.copies.bytes += bytes
	d.ch.session.vhost.Links.Add(bytes)
}

// releaseCopy undoes chargeCopy for a settled delivery, and resumes the waiting queues. The caller is the reader.
func (d *Deliveries) releaseCopy(tag uint64) {
	c := d.copies
	bytes := c.charges[tag]
	delete(c.charges, tag)
	c.bytes -= bytes
	d.ch.session.vhost.Links.Add(-bytes)
	for _, q := range c.waiting {
		d.ch.session.AddEvent(q, queue.Resumed(nil, 0))
	}
	c.waiting = slices.Delete(c.waiting, 0, len(c.waiting))
}

// releaseCopies releases all charges, at the end of the channel.
func (d *Deliveries) releaseCopies() {
	c := d.copies
	d.ch.session.vhost.Links.Add(-c.bytes)
	if c.retry != nil {
		c.retry.Stop()
	}
	*c = copies{}
}

// roomForCopies returns how many bytes of messages q may deliver. If the result is 0, q is resumed later.
func (d *Deliveries) roomForCopies(q *queue.Queue) int {
	if d.ch.ended {
		return 0
	}
	c, links := d.copies, &d.ch.session.vhost.Links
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
		c.retry = time.AfterFunc(budget.LinkRetry, d.retryCopies)
	} else {
		c.retry.Reset(budget.LinkRetry)
	}
	return 0
}

// retryCopies resumes the waiting queues. Out is not locked.
func (d *Deliveries) retryCopies() {
	d.ch.session.Out.Lock()
	waiting := d.copies.waiting
	d.copies.waiting = nil
	d.ch.session.Out.Unlock()
	for _, q := range waiting {
		q.Post(queue.Resumed(nil, 0))
	}
}
