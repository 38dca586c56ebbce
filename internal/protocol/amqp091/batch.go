package amqp091

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/reply"
)

// A batch collects the changes of definitions that a client has pipelined, so that they share one sync, and in a
// cluster one round of agreement: a thousand declarations take hardly longer than one. Answers are sent in request
// order, once the changes are applied. A request that cannot join the batch is handled after it.
type batch struct {
	changes broker.Batch
	frames  []batched // one for each change
}

// A batched is a frame whose change is in the batch.
type batched struct {
	amqp.Frame             // in the reader's buffer
	last       string      // the channel's lastQueue before this frame
	answer     amqp.Method // nil if the client wants none
}

// changesDefinitions reports whether f may join a batch.
func changesDefinitions(f amqp.Frame) bool {
	if f.Type != amqp.FrameMethod {
		return false
	}
	id := amqp.PeekMethod(f.Payload)
	return id.Class() == 40 || id.Class() == 50 && id != amqp.IDQueuePurge
}

// errWaits means that a frame has to wait for the batch.
var errWaits = errors.New("waiting for earlier changes")

// collect adds the change that m requests to the batch, and reports whether that was possible.
func (ch *channel) collect(f amqp.Frame, m amqp.Method) bool {
	if !changesDefinitions(f) {
		return false
	}
	c := ch.conn
	t, a, last := cmp.Or(c.batch, new(batch)), c.Access(), ch.lastQueue
	var ok, noWait bool
	var answer amqp.Method
	switch m := m.(type) {
	case *amqp.QueueDeclare:
		s := queueSpec(m)
		ok = !m.Passive && !strings.HasPrefix(s.Name, reply.Queue) && t.changes.DeclareQueue(a, s)
		noWait, answer = m.NoWait, &amqp.QueueDeclareOk{Queue: s.Name}
		if ok {
			ch.lastQueue = s.Name
		}
	case *amqp.QueueDelete:
		name, err := ch.queueName(m.Queue)
		ok = err == nil && t.changes.DeleteQueue(a, name, m.IfUnused, m.IfEmpty)
		noWait, answer = m.NoWait, &amqp.QueueDeleteOk{}
		if ok {
			c.holdCancels()
		}
	case *amqp.ExchangeDeclare:
		ok = !m.Passive && t.changes.DeclareExchange(a, exchangeSpec(m))
		noWait, answer = m.NoWait, &amqp.ExchangeDeclareOk{}
	case *amqp.QueueBind:
		b, err := ch.queueBinding(m.Queue, m.Exchange, m.RoutingKey, m.Arguments)
		ok = err == nil && t.changes.Bind(a, b)
		noWait, answer = m.NoWait, &amqp.QueueBindOk{}
	case *amqp.QueueUnbind:
		b, err := ch.queueBinding(m.Queue, m.Exchange, m.RoutingKey, m.Arguments)
		ok = err == nil && t.changes.Unbind(a, b)
		answer = &amqp.QueueUnbindOk{}
	case *amqp.ExchangeBind:
		ok = t.changes.Bind(a, exchangeBinding(m.Destination, m.Source, m.RoutingKey, m.Arguments))
		noWait, answer = m.NoWait, &amqp.ExchangeBindOk{}
	case *amqp.ExchangeUnbind:
		ok = t.changes.Unbind(a, exchangeBinding(m.Destination, m.Source, m.RoutingKey, m.Arguments))
		noWait, answer = m.NoWait, &amqp.ExchangeUnbindOk{}
	}
	if !ok {
		return false
	}
	if noWait {
		answer = nil
	}
	t.frames = append(t.frames, batched{f, last, answer})
	c.batch = t
	return true
}

// commit submits the batch and sends its answers. next, unless it is nil, is a frame that has waited for the batch. An
// error ends the connection.
func (c *conn) commit(next *amqp.Frame) error {
	t := c.batch
	c.batch = nil
	done, ready, refusal := t.changes.Propose()
	c.MarkAlive()
	var answers []byte
	for i, f := range t.frames[:done] {
		if deleted, ok := f.answer.(*amqp.QueueDeleteOk); ok {
			deleted.MessageCount = uint32(ready[i])
		}
		if f.answer != nil {
			answers = amqp.AppendMethod(answers, f.Channel, f.answer)
		}
	}
	if len(answers) > 0 {
		c.Send(answers)
	}
	c.sendCancels()
	rest := t.frames[done:]
	for _, f := range slices.Backward(rest) {
		c.channel(f.Channel).lastQueue = f.last
	}
	if len(rest) > 0 && refusal != nil {
		if err := c.channel(rest[0].Channel).refuse(rest[0].Frame, refusal); err != nil {
			return err
		}
		rest = rest[1:]
	}
	if next != nil {
		rest = append(rest, batched{Frame: *next})
	}
	c.putBack(rest)
	return nil
}

// putBack returns frames to the reader, which handles them as if they had just arrived. They must pass all checks
// again, because a refusal may have closed their channel.
func (c *conn) putBack(frames []batched) {
	if len(frames) == 0 {
		return
	}
	var again []byte
	for _, f := range frames {
		again = amqp.AppendFrame(again, f.Type, f.Channel, f.Payload)
	}
	c.flush()
	c.pin() // PutBack replaces the read buffer
	c.In.PutBack(again)
}
