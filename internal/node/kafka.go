package node

import (
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol/kafka"
	"github.com/warrenmq/warren/internal/transport"
)

// soleNodeID is the id of a standalone node for Kafka's clients, and of any node that is a client's only address.
// Behind a load balancer the client's next connection may reach another node, which must seem to be the same.
const soleNodeID = 0

// KafkaNodes implements kafka.Directory.
func (d *directory) KafkaNodes(c *transport.Conn) []kafka.Node {
	a, r, m := d.now.Load(), routeOf(c), d.member
	r.kafka = true
	self, only := a.self(r)
	sole := []kafka.Node{{ID: soleNodeID, Address: self}}
	if m == nil || only {
		return sole
	}
	nodes := []kafka.Node{{ID: int32(m.Self()), Address: self}}
	for _, n := range m.group.Registry() {
		s := m.endpoints.of(m.nodes.id(n.Number))
		if s == nil {
			continue
		}
		switch at, ok := a.other(s, r); {
		case ok && at == self: // the nodes advertise a load balancer
			return sole
		case ok && m.group.Up(n.Number):
			nodes = append(nodes, kafka.Node{ID: int32(n.Number), Address: at})
		}
	}
	if len(nodes) > 1 && a.listenerSet(r).Closed {
		return nodes[1:]
	}
	return nodes
}

// Placement implements kafka.Directory.
func (d *directory) Placement(q *broker.Queue) (p kafka.Placement, ok bool) {
	m := d.member
	if m == nil {
		return kafka.Placement{Leader: soleNodeID}, true
	}
	decision := m.group.Decision(group(q.Number()))
	if decision == nil || !m.group.Up(decision.Leader.Node) {
		return p, false
	}
	p.Leader = int32(decision.Leader.Node)
	for _, n := range decision.Targets {
		p.Replicas = append(p.Replicas, int32(n))
	}
	for _, one := range decision.InSync {
		if slices.Contains(decision.Targets, one.Node) {
			p.InSync = append(p.InSync, int32(one.Node))
		}
	}
	return p, true
}

// LacksReplicas implements kafka.Directory.
func (d *directory) LacksReplicas(q *broker.Queue) bool {
	if d.member == nil {
		return false
	}
	decision := d.member.group.Decision(group(q.Number()))
	return decision != nil && decision.Leader.Node != 0 && !decision.CanConfirm
}
