package amqp091

import (
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/reply"
	"github.com/warrenmq/warren/queue"
)

func (ch *channel) queueDeclare(m *amqp.QueueDeclare) error {
	c := ch.conn
	name := amqp.StripName(m.Queue)
	if strings.HasPrefix(name, reply.Queue) {
		return ch.declareReply(name, m.NoWait)
	}
	if m.Passive {
		q, err := c.Access().VHost.Queue(name, c)
		if err != nil {
			return err
		}
		st, ok, err := q.Touch() // it counts as use, as in RabbitMQ
		if err != nil {
			return err
		}
		if !ok {
			return amqp.Errorf(amqp.NotFound, "no %s", q.Config())
		}
		ch.declared(name, m.NoWait, st)
		return nil
	}
	spec := queueSpec(m)
	_, st, err := c.DeclareQueue(spec)
	if err != nil {
		return err
	}
	ch.declared(spec.Name, m.NoWait, st)
	return nil
}

func queueSpec(m *amqp.QueueDeclare) broker.QueueSpec {
	s := broker.QueueSpec{
		Name: amqp.StripName(m.Queue), Durable: m.Durable, Exclusive: m.Exclusive, AutoDelete: m.AutoDelete,
		Args: m.Arguments,
	}
	if s.Name == "" {
		s.Name, s.Generated = amqp.GeneratedName("amq.gen-"), true
	}
	return s
}

func (ch *channel) declared(name string, noWait bool, st queue.Stats) {
	ch.lastQueue = name
	ch.answer(noWait, &amqp.QueueDeclareOk{
		Queue: name, MessageCount: uint32(st.Ready), ConsumerCount: uint32(st.Consumers),
	})
}

// declareReply answers queue.declare for a direct reply name, which has no real queue.
func (ch *channel) declareReply(name string, noWait bool) error {
	if name != reply.Queue {
		if !ch.conn.srv.service.Broker.Replies.HasReplier(name) {
			return amqp.Errorf(amqp.NotFound, "no queue '%s' in vhost '%s'", name, ch.conn.VHost())
		}
	}
	ch.declared(name, noWait, queue.Stats{Consumers: 1})
	return nil
}

func (ch *channel) queueBind(m *amqp.QueueBind) error {
	b, err := ch.queueBinding(m.Queue, m.Exchange, m.RoutingKey, m.Arguments)
	if err != nil {
		return err
	}
	return ch.answerUnless(ch.conn.Access().Bind(b), m.NoWait, &amqp.QueueBindOk{})
}

func (ch *channel) queueUnbind(m *amqp.QueueUnbind) error {
	b, err := ch.queueBinding(m.Queue, m.Exchange, m.RoutingKey, m.Arguments)
	if err != nil {
		return err
	}
	return ch.answerUnless(ch.conn.Access().Unbind(b), false, &amqp.QueueUnbindOk{})
}

// queueBinding returns the binding that a method describes. An empty queue name means the last queue declared; if the
// key is empty too, it is that queue's name.
func (ch *channel) queueBinding(q, x, key string, args amqp.Table) (exchange.Binding, error) {
	name, err := ch.queueName(q)
	if q == "" && key == "" {
		key = name
	}
	return exchange.Binding{Source: amqp.StripName(x), Destination: name, Key: key, Args: args}, err
}

func (ch *channel) queuePurge(m *amqp.QueuePurge) error {
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	q, err := ch.conn.Access().ReadableQueue(name)
	if err != nil {
		return err
	}
	n, err := ch.conn.Access().Purge(q)
	return ch.answerUnless(err, m.NoWait, &amqp.QueuePurgeOk{MessageCount: uint32(n)})
}

func (ch *channel) queueDelete(m *amqp.QueueDelete) error {
	c := ch.conn
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	c.holdCancels()
	defer c.sendCancels()
	n, err := c.DeleteQueue(name, m.IfUnused, m.IfEmpty)
	return ch.answerUnless(err, m.NoWait, &amqp.QueueDeleteOk{MessageCount: uint32(n)})
}
