package server

import (
	"errors"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
)

// together collects the changes of definitions that a client of a cluster has pipelined, so that the cluster agrees on
// them in one round: a thousand declarations take hardly longer than one. Answers are sent in request order, once all
// nodes have applied the changes. A request that cannot join the batch is handled after it.
type together struct {
	batch   *broker.Batch // nil on a single node
	wishes  []wish        // one for each change in the batch
	answers []byte        // encoded
}

// A wish is a frame whose change is in the batch.
type wish struct {
	f        amqp.Frame // in the reader's buffer
	last     string     // the channel's lastQueue before this frame
	answered int        // length of together.answers up to and including this frame's answer
}

// errWaits means that a frame has to wait for the batch.
var errWaits = errors.New("waiting for earlier changes")

func (t *together) waits() bool { return len(t.wishes) > 0 }

// collect adds the change that m requests to the batch, and reports whether that was possible.
func (ch *channel) collect(f amqp.Frame, m amqp.Method) bool {
	t, a, last := &ch.conn.together, ch.conn.access(), ch.lastQueue
	var ok, noWait bool
	var answer amqp.Method
	switch m := m.(type) {
	case *amqp.QueueDeclare:
		s := queueSpec(m)
		ok = !m.Passive && !strings.HasPrefix(s.Name, broker.ReplyQueue) && t.batch.DeclareQueue(a, s)
		noWait, answer = m.NoWait, &amqp.QueueDeclareOk{Queue: s.Name}
		if ok {
			ch.lastQueue = s.Name
		}
	case *amqp.ExchangeDeclare:
		ok = !m.Passive && t.batch.DeclareExchange(a, exchangeSpec(m))
		noWait, answer = m.NoWait, &amqp.ExchangeDeclareOk{}
	case *amqp.QueueBind:
		b, err := ch.queueBinding(m.Queue, m.Exchange, m.RoutingKey, m.Arguments)
		ok = err == nil && t.batch.Bind(a, b)
		noWait, answer = m.NoWait, &amqp.QueueBindOk{}
	case *amqp.QueueUnbind:
		b, err := ch.queueBinding(m.Queue, m.Exchange, m.RoutingKey, m.Arguments)
		ok = err == nil && t.batch.Unbind(a, b)
		answer = &amqp.QueueUnbindOk{}
	case *amqp.ExchangeBind:
		ok = t.batch.Bind(a, exchangeBinding(m.Destination, m.Source, m.RoutingKey, m.Arguments))
		noWait, answer = m.NoWait, &amqp.ExchangeBindOk{}
	case *amqp.ExchangeUnbind:
		ok = t.batch.Unbind(a, exchangeBinding(m.Destination, m.Source, m.RoutingKey, m.Arguments))
		noWait, answer = m.NoWait, &amqp.ExchangeUnbindOk{}
	}
	if !ok {
		return false
	}
	if !noWait {
		t.answers = amqp.AppendMethod(t.answers, ch.id, answer)
	}
	t.wishes = append(t.wishes, wish{f, last, len(t.answers)})
	return true
}

// agree submits the batch to the cluster and sends the answers. If a change was not made, the frames after it are put
// back to be handled again. So is next, a frame that has waited for the batch, unless it is nil. An error ends the
// connection.
func (c *conn) agree(next *amqp.Frame) error {
	t := &c.together
	done, refusal := t.batch.Agree()
	c.Heard()
	list, answers := t.wishes, t.answers
	t.wishes, t.answers = nil, nil
	if done > 0 {
		c.sendEncoded(answers[:list[done-1].answered])
	}
	list = list[done:]
	for i := len(list) - 1; i >= 0; i-- {
		c.channels[list[i].f.Channel].lastQueue = list[i].last
	}
	var again []byte
	if len(list) > 0 && refusal != nil {
		f := list[0].f
		if err := c.channels[f.Channel].refuse(f, refusal); err != nil {
			return err
		}
		list = list[1:]
	}
	for i := range list {
		f := &list[i].f
		again = amqp.AppendFrame(again, f.Type, f.Channel, f.Payload)
	}
	if next != nil {
		again = amqp.AppendFrame(again, next.Type, next.Channel, next.Payload)
	}
	if len(again) > 0 {
		c.flush()
		c.pin() // PutBack replaces the read buffer
		c.In.PutBack(again)
	}
	return nil
}
