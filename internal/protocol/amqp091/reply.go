package amqp091

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// consumeReplies handles basic.consume of amq.rabbitmq.reply-to: replies to this channel's requests are delivered
// directly to it.
func (ch *channel) consumeReplies(m *amqp.BasicConsume) error {
	if !m.NoAck {
		return amqp.Errorf(amqp.PreconditionFailed, "reply consumer cannot acknowledge")
	}
	if ch.reply != nil {
		return amqp.Errorf(amqp.PreconditionFailed, "reply consumer already set")
	}
	tag, err := ch.newTag(m.ConsumerTag)
	if err != nil {
		return err
	}
	r := &consumer{Consumer: queue.Consumer{Session: ch, Tag: tag, NoAck: true}, head: amqp.NewDeliverHead(ch.id, tag)}
	r.Data = r
	r.name = ch.conn.srv.opt.Broker.OpenReply(ch)
	ch.conn.Out.Lock()
	ch.reply = r
	ch.conn.Out.Unlock()
	ch.answer(m.NoWait, &amqp.BasicConsumeOk{ConsumerTag: tag})
	return nil
}

// Reply implements broker.Replier: it delivers the direct reply m on this channel.
func (ch *channel) Reply(m *amqp.Message) {
	out := &ch.conn.Out
	out.Lock()
	r := ch.reply
	taken := r != nil && out.TakesReply(m.Size)
	out.Unlock()
	if !taken { // replies are at most once: a client that does not read loses them
		return
	}
	if out.Hold() {
		defer out.Flush()
	}
	ch.Deliver(&r.Consumer, []queue.Delivery{{Message: m}})
}
