package protocol

import "github.com/warrenmq/warren/queue"

// KeepOrder is for a client that cannot be told of a refusal, and repeats all its unconfirmed publishes in a new
// connection. After a refusal the queues then refuse the channel's later publishes too, so that none overtakes the
// refused one. The protocol must close the connection at the refusal, and the messages must have annotations.
func (p *Publisher) KeepOrder() { p.inOrder = true }

// from returns who gets the answers to a publish with a confirm.
func (p *Publisher) from() queue.Publisher {
	if p.inOrder {
		return orderedPublisher{(*queuePublisher)(p)}
	}
	return (*queuePublisher)(p)
}

// An orderedPublisher is a queuePublisher with KeepOrder.
type orderedPublisher struct{ *queuePublisher }

var _ queue.PipelinedPublisher = orderedPublisher{}

func (p orderedPublisher) Pipeline() *queue.Pipeline { return &p.order }

func (p orderedPublisher) Confirmed(numbers []uint64, ok bool) {
	if !ok {
		p.order.Break()
	}
	p.queuePublisher.Confirmed(numbers, ok)
}

func (p orderedPublisher) Refused(number uint64, why queue.Refusal) {
	p.order.Break()
	p.queuePublisher.Refused(number, why)
}
