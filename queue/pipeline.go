package queue

import (
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
)

// A Pipeline keeps the order of a publisher that has many publishes to one queue in flight, and repeats those that are
// refused. The first refusal breaks the Pipeline, and the queue then refuses all further publishes until Reset. So no
// message overtakes a message that has yet to be repeated. The rule holds at each step of a publish:
//
//	the inbox                 Effects.overtakes
//	a Proxy's open publishes  Proxy.refuseOvertaking
//	the link to the leader    publishLog.isBroken, or a gatewayPublisher
//	the log                   state.setStickyFailure, for messages with an idempotency key
//
// The zero value is intact. Any goroutine may use a Pipeline.
type Pipeline struct {
	broken atomic.Bool
	number atomic.Uint32 // see id; 0 before its first call
}

// Break must be called by the publisher's Confirmed for each refusal, before Confirmed returns.
func (p *Pipeline) Break() { p.broken.Store(true) }

// Reset makes p intact. All publishes must have had their answers.
func (p *Pipeline) Reset() { p.broken.Store(false) }

// id identifies p at a gateway, and is not 0. Two Pipelines with one id would only share their refusals.
func (p *Pipeline) id() uint32 {
	if p.number.Load() == 0 {
		p.number.CompareAndSwap(0, max(uint32(rpcSessions.Add(1)), 1))
	}
	return p.number.Load()
}

// A PipelinedPublisher is a Publisher that may have a Pipeline. Its messages must have annotations.
type PipelinedPublisher interface {
	Publisher
	// Pipeline returns nil if the order of the publishes does not matter after a refusal.
	Pipeline() *Pipeline
}

// pipelineOf returns the Pipeline of a publish; nil if it has none.
func pipelineOf(m *amqp.Message, from Publisher) *Pipeline {
	if !m.Annotated() { // the usual case, and cheaper than the assertion
		return nil
	}
	if p, ok := from.(PipelinedPublisher); ok {
		return p.Pipeline()
	}
	return nil
}

// overtakes reports whether a publish of this node follows a refused publish of its Pipeline.
func (out *Effects) overtakes(m *amqp.Message, from Publisher) bool {
	p := pipelineOf(m, from)
	if p == nil {
		return false
	}
	out.breakPipelines()
	return p.broken.Load()
}

// breakPipelines applies the refusals of the present batch, which their publishers get only at its end.
func (out *Effects) breakPipelines() {
	for _, c := range out.confirms[out.examined:] {
		if c.ok {
			continue
		}
		switch to := c.to.(type) {
		case *publishLog:
			to.noteRefusal(c.seq)
		case PipelinedPublisher:
			if p := to.Pipeline(); p != nil {
				p.Break()
			}
		}
	}
	out.examined = len(out.confirms)
}

// refuseOvertaking refuses the unanswered publishes of broken Pipelines, before they are repeated to a leader that does
// not know of the refusal.
func (px *Proxy) refuseOvertaking(out *Effects) {
	for k, p := range px.sent.All() {
		if out.overtakes(p.Message, p.Data.from) {
			px.resolve(k, false, out)
		}
	}
}

// noteRefusal records that a publish of the other node is refused.
func (m *publishLog) noteRefusal(number uint64) {
	if number > m.first && m.outcomes[number-m.first-1] == outcomePipelined {
		m.brokenAt = max(m.brokenAt, number)
	}
}

// isBroken reports whether the other node has yet to learn that a publish of a Pipeline is refused. From then on its
// Proxy refuses the publishes of that Pipeline. Until then all Pipelines of the node count as broken.
func (m *publishLog) isBroken(out *Effects) bool {
	out.breakPipelines()
	return m.brokenAt > m.first
}
