package queue

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/rpc"
)

// Answerer is implemented by an Engine whose state any node can read, with Host.Ask.
type Answerer interface {
	// Answer is called on the leader, when all publishes before the question have their outcomes. A question may be
	// repeated, so a change of the state must bear that. The question is borrowed, and the caller owns the answer.
	Answer(now int64, question []byte) []byte
}

// Ask returns the leader's answer to a question. The engine must be an Answerer, and the cluster version must include
// versions.MQTT. Ask fails if the queue has had no leader for LeaderTimeout, or when late fires. The question must not
// change afterwards. Ask belongs to group 3. The error is for the client.
func (h Host) Ask(question []byte, late <-chan time.Time) ([]byte, error) {
	q, w := h.q, &request{kind: rpc.Ask, query: &rpc.Message{More: &rpc.More{Question: question}}}
	c := &call{request: w, done: make(chan callResult, 1)}
	c.f = func(now int64) { w.answer = q.engine.(Answerer).Answer(now, question) }
	q.Post(Event{kind: kindCall, call: c}) // Submit would wait without a limit while the inbox is full
	for committed := (<-chan struct{})(nil); ; {
		select {
		case how := <-c.done:
			switch how {
			case callPostponed:
				committed = w.later
			case callGone:
				return nil, q.Config().ErrGone()
			default:
				return w.answer, w.err
			}
		case <-committed:
			committed = nil
			q.Post(Event{kind: kindCall, call: c})
		case <-late:
			return nil, amqp.Errorf(amqp.ResourceError, "the leader of %s has not answered in time", q.Config())
		}
	}
}

// ask answers an rpc.Ask.
func (p *Peer) ask(now int64, n *rpc.Message) {
	if engine, ok := p.q.engine.(Answerer); ok && n.More != nil {
		if answer := engine.Answer(now, n.More.Question); len(answer) > 0 {
			m := amqp.Compose("", "", &amqp.Properties{}, answer)
			p.Send(rpc.Message{Kind: rpc.Found, Number: n.Number, Message: m})
			m.Release(1)
		}
	}
	p.reply(n.Number, 0, nil)
}

// found applies an rpc.Found, which is a part of the answer to w.
func (w *request) found(n *rpc.Message) {
	if w.browse != nil {
		w.browse.found(n)
	} else {
		w.answer = n.Message.AppendBody(nil)
	}
}
