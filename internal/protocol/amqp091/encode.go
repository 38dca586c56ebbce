package amqp091

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/queue"
)

// AppendDeliveries implements protocol.ChannelHandler.
func (ch *channel) AppendDeliveries(consumer *protocol.Consumer, firstTag uint64, batch []queue.Delivery) {
	c, id := ch.conn, ch.Number()
	out, tag := &c.Out, amqp.DeliveryTag(firstTag)
	for i := range batch {
		d := &batch[i]
		out.Buf = amqp.AppendDeliver(out.Buf, consumer.Prefix, tag, d.Redelivered, d.Message.Address)
		c.appendContent(id, d.Message)
		tag++
	}
}

// AppendGot implements protocol.Getter.
func (ch *channel) AppendGot(tag uint64, d queue.Delivery, ready int) {
	out, id := &ch.conn.Out, ch.Number()
	out.Buf = amqp.AppendGetOK(out.Buf, id, amqp.DeliveryTag(tag), d.Redelivered, d.Message.Address, uint32(ready))
	ch.conn.appendContent(id, d.Message)
}

var _ protocol.Getter = (*channel)(nil)

// AppendReturn implements protocol.ChannelHandler.
func (ch *channel) AppendReturn(m *amqp.Message, code amqp.Code, text string) {
	out, id := &ch.conn.Out, ch.Number()
	out.Buf = amqp.AppendReturn(out.Buf, id, code, text, m.Address)
	ch.conn.appendContent(id, m)
}

// appendContent appends m's header and body frames. c.Out is locked.
func (c *conn) appendContent(ch amqp.ChannelID, m *amqp.Message) {
	out := &c.Out
	if !out.Splices(m) {
		out.Buf = amqp.AppendContent(out.Buf, ch, m, c.FrameMax)
		return
	}
	out.Buf = amqp.AppendHeaderFrame(out.Buf, ch, m.Header)
	m.EachBodyFrame(c.FrameMax, func(parts [][]byte, size int) {
		out.Buf = amqp.AppendBodyHead(out.Buf, ch, size)
		for _, p := range parts {
			out.Splice(p)
		}
		out.Buf = amqp.AppendFrameEnd(out.Buf)
	})
	out.Keep(m)
}

// AppendConfirms implements protocol.ChannelHandler.
func (ch *channel) AppendConfirms(first, last uint64, o protocol.Outcome) {
	out := &ch.conn.Out
	out.Buf = appendConfirms(out.Buf, ch.Number(), first, last, o)
}

// appendConfirms appends one basic.ack for a run of accepted publishes, and else a basic.nack for each publish.
func appendConfirms(b []byte, id amqp.ChannelID, first, last uint64, o protocol.Outcome) []byte {
	if o == protocol.Accepted {
		return amqp.AppendAck(b, id, last, last > first)
	}
	for tag := first; tag <= last; tag++ {
		b = amqp.AppendNack(b, id, tag, false)
	}
	return b
}

// AppendCancel implements protocol.ChannelHandler.
func (ch *channel) AppendCancel(consumer *protocol.Consumer) {
	c, m := ch.conn, &amqp.BasicCancel{ConsumerTag: consumer.Tag(), NoWait: true}
	switch {
	case !c.canCancel:
	case c.cancels != nil:
		c.cancels = amqp.AppendMethod(c.cancels, ch.Number(), m)
	default:
		c.Out.Buf = amqp.AppendMethod(c.Out.Buf, ch.Number(), m)
	}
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
	c.Send(held)
}
