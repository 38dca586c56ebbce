package queue

import "github.com/warrenmq/warren/amqp"

// gateway is the Engine of a queue that passes messages on to queues of the type QoS0 on its node. So a message crosses
// the link once, whatever the number of its subscribers there. The gateway has that type too, and keeps nothing.
//
// Its runner runs these queues, as a publisher would. That bounds their inboxes. It cannot deadlock, because it never
// waits for them.
type gateway struct {
	classic
	find func(targets string, to []*Queue) []*Queue

	targets string  // of events
	events  []Event // with references to their messages
	found   []*Queue
}

// Gateway returns the engine of a gateway. Each of its messages names its queues in amqp.AnnotationTargets. find
// appends the queues for such a value that still exist, and must not block.
func Gateway(find func(targets string, to []*Queue) []*Queue) EngineFactory {
	return func(h Host) Engine { return &gateway{classic: classic(h), find: find} }
}

func (g *gateway) Publish(_ int64, p *Publication, out *Effects) {
	all := p.msg.Annotations()
	if targets := all.Get(amqp.AnnotationTargets); targets != g.targets {
		g.pass(out)
		g.targets = targets
	}
	m := p.msg.Reannotated(all.Without(amqp.AnnotationTargets))
	g.events = append(g.events, Event{kind: kindPublish, msg: m, again: p.again})
	out.answer((*Event)(p))
}

func (g *gateway) EndBatch(_ int64, out *Effects) {
	g.pass(out)
	g.targets, g.events, g.found = "", nil, nil
}

// pass submits the collected events to their queues.
func (g *gateway) pass(out *Effects) {
	if len(g.events) == 0 {
		return
	}
	g.found = g.find(g.targets, g.found[:0])
	for i := range g.events {
		if m := g.events[i].msg.Share(len(g.found)); m != nil {
			g.events[i].msg.Release(1)
			g.events[i].msg = m
		}
	}
	for _, q := range g.found {
		out.flusher.offer(q, g.events)
	}
	releaseEvents(g.events)
	g.events = g.events[:0]
}
