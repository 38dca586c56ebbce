package broker

import (
	"encoding/binary"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A gateway is the way to the unlogged queues of the type QoS0 that a vhost has on one node: see queue.Gateway. A
// message names each of its queues by the difference of their numbers, as a varint.
type gateway struct {
	*queue.Queue
	number uint64
	node   mirror.NodeID
}

// gatewayOn returns the gateway to a node, and creates it if necessary. number is 0 for this node. The caller holds
// Broker.applying, as for dropGateway.
func (v *VHost) gatewayOn(node mirror.NodeID, number uint64) *gateway {
	b, g := v.broker, v.gateways[node]
	if g != nil && (number == 0 || number == g.number) {
		return g
	}
	v.dropGateway(node) // its vhost was deleted and created again
	cfg := queue.Config{VHost: v.Name, Name: SessionQueuePrefix + "*", Type: queue.QoS0, Exclusive: true}
	g = &gateway{number: number, node: node}
	if number == 0 {
		g.number = b.unlogged.newNumber()
		g.Queue = queue.NewWithEngine(queue.Gateway(func(targets string, to []*queue.Queue) []*queue.Queue {
			return b.unlogged.find(g.number, targets, to)
		}), cfg, queue.NoSettings(), v, b.opt.InboxMax, queue.Storage{})
	} else {
		g.Queue = queue.NewProxy(cfg, queue.NoSettings(), v, b.opt.InboxMax)
	}
	b.opt.Nodes.Route(g.number, g.Queue, node)
	container.Put(&v.gateways, node, g)
	return g
}

func (v *VHost) dropGateway(node mirror.NodeID) {
	if g := v.gateways[node]; g != nil {
		delete(v.gateways, node)
		v.broker.endUnlogged(g.number, g.Queue)
	}
}

// find appends the queues that a message of the gateway with a number names.
func (u *unloggedQueues) find(gateway uint64, targets string, to []*queue.Queue) []*queue.Queue {
	u.mu.Lock()
	defer u.mu.Unlock()
	for rest := []byte(targets); len(rest) > 0; {
		offset, n := binary.Varint(rest)
		if n <= 0 {
			break
		}
		if q := u.byNumber[gateway+uint64(offset)]; q != nil {
			to = append(to, q.Queue)
		}
		rest = rest[n:]
	}
	return to
}

// A crossing has the queues of a message that are behind one gateway.
type crossing struct {
	gateway *gateway
	targets []byte
	queues  int
}

// cross notes that the current message goes to q, through g.
func (s *Sender) cross(g *gateway, q *Queue) {
	i := slices.IndexFunc(s.crossings, func(c crossing) bool { return c.gateway == g })
	if i < 0 {
		i, s.crossings = len(s.crossings), slices.Grow(s.crossings, 1)[:len(s.crossings)+1]
		s.crossings[i].gateway = g
	}
	c := &s.crossings[i]
	c.targets = binary.AppendVarint(c.targets, int64(q.number-g.number))
	c.queues++
}

// sendCrossings collects m once for each gateway that cross has noted. p.From gets an answer for each queue.
func (s *Sender) sendCrossings(m *amqp.Message, p *Publishing) {
	for i := range s.crossings {
		c := &s.crossings[i]
		named := m.Reannotated(m.Annotations().With(amqp.AnnotationTargets, amqp.StringView(c.targets)))
		s.made = append(s.made, named)
		ev := queue.Publish(named, p.From, p.Number)
		s.add(c.gateway.Queue, &ev)
		ev = queue.Resumed(p.From, p.Number) // it has no effect but the answer
		for n := 1; n < c.queues && p.From != nil; n++ {
			s.add(c.gateway.Queue, &ev)
		}
		*c = crossing{targets: c.targets[:0]}
	}
	s.crossings = s.crossings[:0]
}
