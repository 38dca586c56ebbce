package protocol

import (
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue"
)

// TransferOnce is Transfer with a confirm, for a message that no queue may get twice. After Failed some queues may have
// the message. The cluster version must allow broker.Sender.PublishDirectly.
func (p *Publisher) TransferOnce(m *amqp.Message) (Routing, error) {
	out, s := broker.Publishing{Message: m, Number: p.last + 1}, p.ch.session
	p.begin(&out)
	out.From, out.MayWait = p.from(), p.pipeline.mayWait(out.Number, s.Seconds())
	routed, err := s.ownSender().PublishDirectly(&out)
	return p.transferred(&out, m, len(out.Queues), routed, err)
}

// A Relay publishes p through a protocol's system queue, in place of broker.Sender.Publish. from gets the given number
// of answers under p.Number. The error is ErrFailed, or an error of broker.Sender.Route.
type Relay func(s *broker.Sender, p *broker.Publishing, from queue.RefusalHandler) (answers int, routed bool, err error)

// ErrFailed is the error of a Relay whose publish is to have the Outcome Failed.
var ErrFailed = errors.New("the request cannot be stored now")

// TransferVia is Transfer with a confirm, through a Relay. A later Transfer may overtake the message. Routed tells
// whether the message has a destination now.
func (p *Publisher) TransferVia(m *amqp.Message, relay Relay) (Routing, error) {
	out := broker.Publishing{Message: m, Number: p.last + 1}
	p.begin(&out)
	answers, routed, err := relay(p.ch.session.ownSender(), &out, (*queuePublisher)(p))
	return p.transferred(&out, m, answers, routed, err)
}

// transferred gives out, the publish of m, its place among the confirms.
func (p *Publisher) transferred(
	out *broker.Publishing, m *amqp.Message, answers int, routed bool, err error,
) (Routing, error) {
	switch {
	case err == ErrFailed:
		p.count(nil, true)
		p.add(failedEntry)
	case err != nil:
		return routingOf(out, true), p.notRouted(err, m, false, confirming)
	default:
		p.count(out, routed)
		p.add(uint32(answers))
	}
	return routingOf(out, routed), nil
}

// Request is like Submit, for a request that frees resources. So the client does not count as a publisher, and an error
// of the request becomes the Outcome Failed.
func (p *Publisher) Request(request Submission) {
	entry := uint32(1)
	if request(p.ch.session.ownSender(), (*queuePublisher)(p), p.last+1) != nil {
		entry = failedEntry
	}
	p.listUnflushed()
	p.add(entry)
}

// add gives the next number to an entry of Confirms.window.
func (p *Publisher) add(entry uint32) {
	p.last++
	p.entries = append(p.entries, entry)
}
