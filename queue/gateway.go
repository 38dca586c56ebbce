package queue

import (
	"cmp"
	"slices"
	"sync"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue/rpc"
)

// gateway is the Engine of a queue that takes other nodes' publishes for queues that never leave its node. So a message
// crosses the link once, and these queues need no RPC session each. A gateway keeps nothing.
//
// Each publish names one queue, its target, and gets that queue's answer. So the Proxy and the Peer number, repeat and
// limit these publishes like any others. Only their message is shared: see package inflight.
//
// The runner runs the targets, as a publisher would. It cannot deadlock, because it never waits for them.
type gateway struct {
	classic
	find func(target uint64) *Queue

	// owned by the runner
	events []Event // of this batch, with references to their messages
	spare  []gatewayAnswer

	mu      sync.Mutex // guards the fields below
	answers []gatewayAnswer
	due     bool // the runner will take answers
}

// A gatewayAnswer is the answer of a target to a publish of another node.
type gatewayAnswer struct {
	to     *publishLog
	number uint64
	is     outcome
}

// Gateway returns the engine of a gateway. find returns the queue for a target, or nil if that queue is deleted. It
// must not block. The gateway must have the type QoS0 if its targets have that type.
func Gateway(find func(target uint64) *Queue) EngineFactory {
	return func(h Host) Engine { return &gateway{classic: classic(h), find: find} }
}

// SetTarget names the queue for which the proxy of a gateway gets a publish. Publishes to other queues have 0.
func (ev *Event) SetTarget(target uint64) { ev.handle = handleOf(target) }

// SetGateway makes a new proxy pass its publishes on to the proxy of a gateway. So they keep their order with the
// publishes that are submitted there directly. q must not be shared yet.
func (q *Queue) SetGateway(gateway *Queue, target uint64) {
	q.proxy.gateway, q.proxy.target = gateway, target
}

// put takes the publish ev, which has come in n.
func (g *gateway) put(log *publishLog, n *rpc.Message, ev Event) {
	from := log.publishers[n.Consumer]
	if from == nil {
		from = &gatewayPublisher{gateway: g, log: log, ordered: n.Has(rpc.Pipelined)}
		container.Put(&log.publishers, n.Consumer, from)
	}
	from.last, ev.from = n.Number, from
	ev.SetTarget(n.Amount)
	if n.Has(rpc.Needed) {
		ev.role = roleNeeded
	}
	ev.msg.Retain(1)
	g.events = append(g.events, ev)
}

func (g *gateway) EndBatch(_ int64, out *Effects) {
	g.mu.Lock()
	g.due = true
	g.mu.Unlock()
	g.pass(out.flusher)
	g.answer(out)
}

// pass submits the events, in one batch for each target. The targets of a message keep one copy of it.
func (g *gateway) pass(f *Flusher) {
	for run := range container.Runs(g.events, func(a, b *Event) bool { return a.msg == b.msg }) {
		if shared := run[0].msg.Share(len(run)); shared != nil {
			shared.Retain(int32(len(run) - 1))
			run[0].msg.Release(int32(len(run)))
			for i := range run {
				run[i].msg = shared
			}
		}
	}
	slices.SortFunc(g.events, func(a, b Event) int {
		return cmp.Or(cmp.Compare(a.handle.number(), b.handle.number()), cmp.Compare(a.seq, b.seq))
	})
	for run := range container.Runs(g.events, func(a, b *Event) bool { return a.handle == b.handle }) {
		if q := g.find(run[0].handle.number()); q != nil {
			f.offer(q, run) // the unanswered publishes of each node are limited, so the inbox is too
		} else {
			refuse(run, deleted)
		}
	}
	g.events = releaseEvents(g.events)[:0]
}

// answer sends the targets' answers so far. They are sorted, so that one rpc.Outcome covers many.
func (g *gateway) answer(out *Effects) {
	g.mu.Lock()
	all := g.answers
	g.answers, g.due = g.spare, false
	g.mu.Unlock()
	slices.SortFunc(all, func(a, b gatewayAnswer) int {
		return cmp.Or(cmp.Compare(a.to.number, b.to.number), cmp.Compare(a.number, b.number))
	})
	for run := range container.Runs(all, func(a, b *gatewayAnswer) bool { return a.to == b.to && a.is == b.is }) {
		out.seqs = out.seqs[:0]
		for _, a := range run {
			out.seqs = append(out.seqs, a.number)
		}
		run[0].to.answer(out.seqs, run[0].is)
	}
	clear(all)
	g.spare = container.Trimmed(all)
}

// A gatewayPublisher is the PipelinedPublisher and RefusalHandler that targets answer, on their runners. It stands for
// one Pipeline of another node, or for all its publishers without one. So a refusal does not affect other publishers.
type gatewayPublisher struct {
	// immutable
	gateway *gateway
	log     *publishLog
	ordered bool

	pipeline Pipeline
	last     uint64 // number of its last publish; owned by the gateway's runner
}

func (p *gatewayPublisher) Pipeline() *Pipeline {
	if !p.ordered {
		return nil
	}
	return &p.pipeline
}

func (p *gatewayPublisher) Confirmed(numbers []uint64, ok bool) { p.record(numbers, outcomeOf(ok)) }

func (p *gatewayPublisher) Refused(number uint64, why Refusal) {
	p.record([]uint64{number}, outcomeRefused+outcome(why))
}

func (p *gatewayPublisher) record(numbers []uint64, f outcome) {
	if f != outcomeAccepted {
		p.pipeline.Break()
	}
	g := p.gateway
	g.mu.Lock()
	for _, number := range numbers {
		g.answers = append(g.answers, gatewayAnswer{p.log, number, f})
	}
	due := g.due
	g.due = true
	g.mu.Unlock()
	if !due {
		g.q.Post(Tick())
	}
}
