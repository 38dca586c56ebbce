package protocol

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
)

// PublishOnce is Transfer with a confirm, for a message that each of its queues must get exactly once: MQTT's QoS 2.
// The queues get a channel's messages of PublishOnce in order. A later Transfer may overtake them. Routed tells whether
// the message has a destination now. The errors are those of Transfer, and PublishOnce never flushes.
//
// session is the durable queue of a lasting session, and is the same in all calls on a channel. The cluster then
// remembers packetID until Release, or until that queue is deleted. A message with a remembered id is confirmed without
// an effect, unless its routing key or its body is known to differ. The first call on a channel waits until the
// session's earlier connections can have no more effect. The Outcome of the confirm tells the protocol what to do:
//
//	Accepted  the message is safe: send PUBREC
//	Rejected  no queue has the message, and the id is free; a queue, the vhost or the user's memory is full
//	Failed    the outcome is unknown: close the connection without a PUBREC, so that the client repeats the message
//
// A negative PUBREC frees the id for the client. After an error an earlier connection may have left the id in use. So
// call Release before such a PUBREC, or close the connection.
//
// session is nil for a session that ends with its connection. The protocol then remembers the ids itself, and calls no
// Release. The outcomes are those of Transfer: after Failed some queues may have the message, but none has it twice.
func (p *Publisher) PublishOnce(m *amqp.Message, session *broker.Queue, packetID uint16) (Routing, error) {
	out, s := broker.Publishing{Message: m, Number: p.last + 1}, p.ch.session
	if !p.begin(&out) {
		return Routing{}, ErrHold
	}
	var routed bool
	var answers int
	var err error
	if session == nil {
		out.From, out.MayWait = p.from(), p.pipeline.mayWait(out.Number, s.Seconds())
		routed, err = s.ownSender().PublishDirectly(&out)
		answers = len(out.Queues)
	} else {
		answers, routed, err = p.onceSender(session).Publish(&out, packetID, (*queuePublisher)(p))
	}
	switch {
	case err == broker.ErrNotAttached:
		p.count(nil, true)
		p.add(failedEntry)
	case err != nil:
		return routingOf(&out, true), p.notRouted(err, m, false, confirming)
	default:
		p.count(&out, routed)
		p.add(uint32(answers))
	}
	return routingOf(&out, routed), nil
}

// Release makes the cluster forget a packet id of PublishOnce. session is as for PublishOnce, and not nil. The request
// gets the next number, as with Submit. The client may use the id again after Accepted, and after Rejected, which
// says that the id was unknown. After Failed the protocol must close the connection. Release works during alarms, in a
// full vhost and beyond the rates. It never flushes, and never returns ErrHold. The error is for the client; the
// request then has no number.
func (p *Publisher) Release(session *broker.Queue, packetID uint16) error {
	entry := uint32(1)
	if p.onceSender(session).Release(packetID, (*queuePublisher)(p), p.last+1) != nil {
		entry = failedEntry
	}
	p.listUnflushed()
	p.add(entry)
	return nil
}

// add gives the next number to an entry of Confirms.window.
func (p *Publisher) add(entry uint32) {
	p.last++
	p.entries = append(p.entries, entry)
}

func (p *Publisher) onceSender(session *broker.Queue) *broker.OnceSender {
	if s := p.ch.session; p.once == nil {
		p.once = s.ownSender().NewOnceSender(session, s.Since, p.inOrder)
	}
	return p.once
}
