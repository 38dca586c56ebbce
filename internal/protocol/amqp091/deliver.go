package amqp091

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue"
)

// Outbox implements queue.Buffered.
func (ch *channel) Outbox() queue.Outbox { return &ch.conn.Out }

// Deliver implements queue.Session: it numbers and encodes a batch.
func (ch *channel) Deliver(qc *queue.Consumer, batch []queue.Delivery) {
	c := ch.conn
	if qc.Queue() != nil && c.vhost.Watched() { // a direct reply comes from no queue
		all := c.vhost.Tracing()
		for i := range batch {
			if all || batch[i].Message.Trace() != "" {
				c.vhost.Seen(ch, &batch[i], qc.Tag, qc.NoAck)
			}
		}
	}
	cons := qc.Data.(*consumer)
	out := &c.Out
	out.Lock()
	defer out.Unlock()
	if ch.ended || out.Dead() {
		return // the queue requeues them when the channel leaves it
	}
	if cons.queue == nil && ch.reply != cons {
		return // the client has cancelled the consumer, and accepts no more direct replies for it
	}
	out.Prepare()
	now := c.Seconds()
	if qc.NoAck {
		ch.counts.deliverNoAck += int64(len(batch))
	} else {
		ch.counts.deliver += int64(len(batch))
	}
	for i := range batch {
		d := &batch[i]
		ch.tags++
		if !qc.NoAck {
			ch.unacked.add(unackedDelivery{
				queue: d.Queue, handle: d.Handle, tag: ch.tags, at: now, exempt: cons.stream, timeout: cons.timeout,
			})
			if ch.copies != nil {
				ch.chargeCopy(d.Message)
			}
		}
		if d.Redelivered {
			ch.counts.redeliver++
		}
		out.Buf = amqp.AppendDeliver(out.Buf, cons.head, ch.tags, d.Redelivered, d.Message.Address)
		c.content(ch.id, d.Message)
	}
	out.Wake()
}

// Got implements queue.Session.
func (ch *channel) Got(d queue.Delivery, noAck bool, ready int) {
	c := ch.conn
	if c.vhost.Watched() {
		c.vhost.Seen(ch, &d, "", noAck)
	}
	out := &c.Out
	out.Lock()
	defer out.Unlock()
	if ch.ended || out.Dead() {
		return
	}
	out.Prepare()
	ch.tags++
	if noAck {
		ch.counts.getNoAck++
	} else {
		ch.counts.get++
		ch.unacked.add(unackedDelivery{queue: d.Queue, handle: d.Handle, tag: ch.tags, at: c.Seconds(), exempt: true})
	}
	if d.Redelivered {
		ch.counts.redeliver++
	}
	out.Buf = amqp.AppendGetOK(out.Buf, ch.id, ch.tags, d.Redelivered, d.Message.Address, uint32(ready))
	c.content(ch.id, d.Message)
	out.Wake()
}

// content appends m's header and body frames. c.Out is locked.
func (c *conn) content(ch amqp.ChannelID, m *amqp.Message) {
	out := &c.Out
	if !out.Splices(m) {
		out.Buf = amqp.AppendContent(out.Buf, ch, m, c.frameMax)
		return
	}
	out.Buf = amqp.AppendFrame(out.Buf, amqp.FrameHeader, ch, m.Header)
	m.EachBodyFrame(c.frameMax, func(parts [][]byte, size int) {
		out.Buf = amqp.AppendBodyHead(out.Buf, ch, size)
		for _, p := range parts {
			out.Splice(p)
		}
		out.Buf = amqp.AppendFrameEnd(out.Buf)
	})
	out.Keep(m)
}

// Room implements queue.Session.
func (ch *channel) Room(qc *queue.Consumer) int {
	out := &ch.conn.Out
	out.Lock()
	defer out.Unlock()
	limit := out.Limit()
	if q := qc.Queue(); q != nil && q.Config().Type == queue.Stream {
		limit = 4 * transport.RoomStep
	}
	limited := qc.NoAck && ch.shared.limit > 0
	if limited && !ch.shared.admits(qc.Queue()) {
		return 0
	}
	if ch.copies != nil && !qc.NoAck {
		room := ch.roomForCopies(qc.Queue())
		if room == 0 {
			return 0
		}
		return min(room, out.Room(qc.Queue(), limit))
	}
	room := out.Room(qc.Queue(), limit)
	if limited {
		return min(room, 1) // the prefetch must be checked again for the next message
	}
	return room
}

// Cancelled implements queue.Session: the queue is gone.
func (ch *channel) Cancelled(qc *queue.Consumer) {
	if ch.dropConsumer(qc) {
		ch.tellConsumerGone(qc.Data.(*consumer), false)
	}
}

// dropConsumer removes a consumer whose queue is gone, and notifies the client. It reports whether the consumer was
// still registered.
func (ch *channel) dropConsumer(qc *queue.Consumer) bool {
	c := ch.conn
	out := &c.Out
	out.Lock()
	defer out.Unlock()
	if ch.ended || out.Dead() {
		return false
	}
	cons := ch.consumers[qc.Tag]
	if cons == nil || &cons.Consumer != qc {
		return false // the client has cancelled it meanwhile, and may have reused the tag
	}
	delete(ch.consumers, qc.Tag)
	c.memory.Shrink(cons.footprint())
	m := &amqp.BasicCancel{ConsumerTag: qc.Tag, NoWait: true}
	switch {
	case !c.canCancel:
	case c.cancels != nil:
		c.cancels = amqp.AppendMethod(c.cancels, ch.id, m)
	default:
		out.Prepare()
		out.Buf = amqp.AppendMethod(out.Buf, ch.id, m)
		out.Wake()
	}
	return true
}

// holdCancels holds back each basic.cancel until sendCancels, so that a client that deletes a queue it consumes from
// gets queue.delete-ok first, as with RabbitMQ. Libraries treat an earlier basic.cancel as a failure of the deletion.
func (c *conn) holdCancels() {
	c.Out.Lock()
	defer c.Out.Unlock()
	if c.cancels == nil {
		c.cancels = []byte{}
	}
}

// sendCancels sends the methods that holdCancels has held back.
func (c *conn) sendCancels() {
	c.Out.Lock()
	held := c.cancels
	c.cancels = nil
	c.Out.Unlock()
	c.sendEncoded(held)
}

// sendEncoded sends methods that are encoded already.
func (c *conn) sendEncoded(methods []byte) {
	if len(methods) == 0 {
		return
	}
	c.Out.Lock()
	c.Out.Prepare()
	c.Out.Buf = append(c.Out.Buf, methods...)
	c.Out.Unlock()
	c.Out.Flush()
}

var (
	_ queue.Session  = (*channel)(nil)
	_ queue.Buffered = (*channel)(nil)
)
