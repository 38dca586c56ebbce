package protocol

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// ConsumeReplies is Consume for reply.Queue: the replies to this channel's requests are delivered directly to the
// channel.
func (d *Deliveries) ConsumeReplies(o ConsumeOptions, started func(*Consumer)) error {
	if !o.NoAck {
		return amqp.Errorf(amqp.PreconditionFailed, "reply consumer cannot acknowledge")
	}
	if d.reply != nil {
		return amqp.Errorf(amqp.PreconditionFailed, "reply consumer already set")
	}
	tag, err := d.newTag(o.Tag)
	if err != nil {
		return err
	}
	s := d.ch.session
	c := &Consumer{Data: o.Data, replyName: s.service.Broker.Replies.Open((*queueSession)(d))}
	c.inQueue = queue.Consumer{Session: (*queueSession)(d), Data: c, Tag: tag, NoAck: true}
	started(c)
	s.Out.Lock()
	d.reply = c
	s.Out.Unlock()
	return nil
}

// cancelReplies ends the consumer of direct replies.
func (d *Deliveries) cancelReplies() {
	s, name := d.ch.session, d.reply.replyName
	s.Out.Lock()
	d.reply = nil
	s.Out.Unlock()
	s.service.Broker.Replies.Close(name)
}

// Reply implements broker.Replier.
func (d *queueSession) Reply(m *amqp.Message) {
	out := &d.ch.session.Out
	out.Lock()
	c := d.reply
	taken := c != nil && out.TakesReply(m.Size)
	out.Unlock()
	if !taken { // replies are at most once: a client that does not read loses them
		return
	}
	if out.Hold() {
		defer out.Flush()
	}
	d.Deliver(&c.inQueue, []queue.Delivery{{Message: m}})
}
