package amqp091

import (
	"fmt"
	"log/slog"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/reply"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/protocol"
)

// queueName resolves the queue name in a method: an empty name means the last queue declared on the channel.
func (ch *channel) queueName(name string) (string, error) {
	name = amqp.StripName(name)
	if name != "" {
		return name, nil
	}
	if ch.lastQueue == "" {
		return "", amqp.Errorf(amqp.NotFound, "no previously declared queue")
	}
	return ch.lastQueue, nil
}

// basicQos limits unacknowledged deliveries: with global for the whole channel, otherwise for each future consumer. The
// second form also lifts the channel's limit. That is a quirk of RabbitMQ; without it a client that switches to the
// second form would wait for messages in vain.
func (ch *channel) basicQos(m *amqp.BasicQos) error {
	if m.PrefetchSize != 0 {
		return amqp.Errorf(amqp.NotImplemented, "prefetch_size!=0 (%d)", m.PrefetchSize)
	}
	if m.Global {
		ch.Deliveries.SetSharedPrefetch(int(m.PrefetchCount))
	} else {
		ch.Deliveries.SetPrefetch(int(m.PrefetchCount))
		ch.Deliveries.SetSharedPrefetch(0)
	}
	ch.send(&amqp.BasicQosOk{})
	return nil
}

func (ch *channel) basicConsume(m *amqp.BasicConsume) error {
	o := protocol.ConsumeOptions{Tag: m.ConsumerTag, NoAck: m.NoAck, Exclusive: m.Exclusive, Args: m.Arguments}
	started := func(c *protocol.Consumer) {
		c.Prefix = amqp.NewDeliverHead(ch.Number(), c.Tag())
		ch.answer(m.NoWait, &amqp.BasicConsumeOk{ConsumerTag: c.Tag()})
	}
	if m.Queue == reply.Queue {
		return ch.Deliveries.ConsumeReplies(o, started)
	}
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	return ch.Deliveries.Consume(name, o, started)
}

func (ch *channel) basicCancel(m *amqp.BasicCancel) error {
	ch.Deliveries.Cancel(m.ConsumerTag)
	ch.answer(m.NoWait, &amqp.BasicCancelOk{ConsumerTag: m.ConsumerTag})
	return nil
}

// RevokeConsumer implements protocol.Handler. A client that does not accept basic.cancel would not notice the end of
// its consumer, so its channel is closed instead.
func (c *conn) RevokeConsumer(consumer *protocol.Consumer, refusal *amqp.Error) {
	ch := consumer.Channel()
	if !c.canCancel {
		ch.Handler().Fail(refusal)
		return
	}
	consumer.Revoke()
	if c.ShouldLog(refusal.Text) {
		text := fmt.Sprintf("Consumer '%s' on connection %s, channel %d is cancelled: %s",
			logging.Clean(consumer.Tag()), c.logName(c.logDetails()...), ch.Number(), logging.Clean(refusal.Text))
		c.log(slog.LevelWarn, c.srv.channelLog, text)
	}
}

func (ch *channel) basicGet(m *amqp.BasicGet) error {
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	got, err := ch.Deliveries.Get(name, m.NoAck)
	if err == nil && !got {
		ch.send(&amqp.BasicGetEmpty{})
	}
	return err
}

// verdict returns the meaning of basic.ack, basic.nack or basic.reject.
func verdict(id amqp.MethodID, requeue bool) protocol.Verdict {
	switch {
	case id == amqp.IDBasicAck:
		return protocol.Ack
	case !requeue:
		return protocol.Reject
	case id == amqp.IDBasicNack:
		return protocol.Return
	}
	return protocol.RejectRequeue
}

// recover handles basic.recover, and without answer basic.recover-async.
func (ch *channel) recover(requeue, answer bool) error {
	if !requeue {
		return amqp.Errorf(amqp.NotImplemented, "requeue=false")
	}
	if answer {
		ch.conn.AnswerAhead(func() { ch.send(&amqp.BasicRecoverOk{}) }, ch.Deliveries.RequeueAll)
	} else {
		ch.Deliveries.RequeueAll()
	}
	return nil
}
