package member

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A nodeTable maps between node numbers, which the consensus group and mirrors use, and node IDs, which the network
// uses. The table also tracks the links that are not yet reported to replica because their nodes had no number.
type nodeTable struct {
	names atomic.Pointer[names]

	mu       sync.Mutex                      // guards the fields below, and orders the calls about links
	linked   map[cluster.ID]cluster.Identity // current links
	reported map[cluster.ID]mirror.Member
}

// names are immutable, and are replaced when a node comes or goes.
type names struct {
	ids     map[mirror.NodeID]cluster.ID
	numbers map[cluster.ID]mirror.NodeID
	texts   map[mirror.NodeID]string // node names for operators
	disks   map[mirror.NodeID]bool
}

func newNodeTable() *nodeTable {
	b := &nodeTable{linked: map[cluster.ID]cluster.Identity{}, reported: map[cluster.ID]mirror.Member{}}
	b.update(nil)
	return b
}

// id returns a node's ID, zero if it is not known.
func (b *nodeTable) id(n mirror.NodeID) cluster.ID { return b.names.Load().ids[n] }

// name returns a node's name, "" if it is not known.
func (b *nodeTable) name(n mirror.NodeID) string { return b.names.Load().texts[n] }

// onDisk reports whether a node keeps its messages on disk.
func (b *nodeTable) onDisk(n mirror.NodeID) bool { return b.names.Load().disks[n] }

// number returns a node's number, 0 if it has none yet.
func (b *nodeTable) number(id cluster.ID) mirror.NodeID { return b.names.Load().numbers[id] }

// update replaces the names with those from the group's registry.
func (b *nodeTable) update(nodes []consensus.Node) {
	n := &names{map[mirror.NodeID]cluster.ID{}, map[cluster.ID]mirror.NodeID{}, map[mirror.NodeID]string{},
		map[mirror.NodeID]bool{}}
	for _, one := range nodes {
		n.disks[one.Number] = one.Role == mirror.Disk
		n.ids[one.Number], n.numbers[one.Who.Node], n.texts[one.Number] = one.Who.Node, one.Number, one.Name
	}
	b.names.Store(n)
}

// isLinked reports whether there is a link with a node.
func (b *nodeTable) isLinked(id cluster.ID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, ok := b.linked[id]
	return ok
}

// reportLinks calls f once for each link, as soon as its node has a number.
func (b *nodeTable) reportLinks(f func(mirror.Member)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, who := range b.linked {
		m := mirror.Member{Node: b.number(id), Boot: who.Start}
		if _, reported := b.reported[id]; !reported && m.Node != 0 {
			b.reported[id] = m
			f(m)
		}
	}
}

// updateNodes updates the node table from the group's registry. Then it reports to the replicas the links whose nodes
// now have a number.
func (m *Member) updateNodes() {
	if g := m.running(); g != nil {
		nodes := g.Registry()
		m.nodes.update(nodes)
		for _, n := range nodes {
			m.hub.Name(n.Who.Node, n.Name)
		}
		m.nodes.reportLinks(m.Replicas.Linked)
	}
}

// Linked implements cluster.Handler.
func (m *Member) Linked(who cluster.Identity) {
	<-m.made
	m.nodes.mu.Lock()
	m.nodes.linked[who.Node] = who
	m.nodes.mu.Unlock()
	m.hub.Linked(who)
	m.endpoints.follow(m.Net, who.Node)
	m.nodes.reportLinks(m.Replicas.Linked)
}

// Unlinked implements cluster.Handler.
func (m *Member) Unlinked(who cluster.Identity, why error) {
	m.log.Debug("cluster link lost", "node", who.Node.String(), "reason", why)
	m.hub.Unlinked(who)
	m.endpoints.forget(who.Node)
	m.nodes.mu.Lock()
	defer m.nodes.mu.Unlock()
	if n, reported := m.nodes.reported[who.Node]; reported {
		m.Replicas.Unlinked(n.Node)
	}
	delete(m.nodes.linked, who.Node)
	delete(m.nodes.reported, who.Node)
}

// Received implements cluster.Handler.
func (m *Member) Received(from cluster.ID, k cluster.Kind, body []byte, b *amqp.Buffer) {
	switch k {
	case cluster.Mirror:
		if n := m.nodes.number(from); n != 0 {
			m.Replicas.Received(n, body, b)
		}
	case cluster.Queue:
		m.hub.Received(from, body, b)
	}
}

var ErrNotYet = errors.New("the node is still starting")

// Called implements cluster.Handler.
func (m *Member) Called(ctx context.Context, from cluster.ID, body []byte) ([]byte, error) {
	<-m.made
	g := m.running()
	switch {
	case len(body) > 0 && body[0] == callEndpoints:
		return m.endpoints.answer(ctx, body[1:])
	case g == nil || len(body) == 0:
		return nil, ErrNotYet
	case body[0] == consensus.CallPrefix:
		return g.Called(ctx, from, body)
	case body[0] == callQuotas:
		return m.broker.Quotas().Answer(body[1:])
	case body[0] == callTakeover:
		return m.broker.ClientIDs.AnswerTakeover(ctx, body[1:])
	case body[0] == callAnnounce:
		return m.broker.Announcer.Answer(ctx, body[1:])
	case body[0] == callTime:
		return ReadClocks().encode(), nil
	case body[0] == callProbe:
		return nil, m.answerProbe(body[1:])
	case body[0] == callDigests:
		return m.answerScrubber(ctx, body[1:])
	case body[0] == callRemoveNamesake:
		return nil, m.removeNamesake(ctx, string(body[1:]), from)
	}
	return nil, m.answer(body[0], string(body[1:]))
}

// PassReply implements reply.Peers.
func (m *Member) PassReply(to mirror.NodeID, r *amqp.Message) bool {
	return m.hub.Reply(m.nodes.id(to), r)
}

// HasReplier implements reply.Peers.
func (m *Member) HasReplier(at mirror.NodeID, name string) bool {
	ctx, stop := context.WithTimeout(m.ctx, callTimeout)
	defer stop()
	_, err := m.Net.Call(ctx, m.nodes.id(at), append([]byte{callReplier}, name...))
	return err == nil
}

// OtherNodes implements clientid.Peers.
func (m *Member) OtherNodes() []mirror.NodeID {
	self := m.Self()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.nodes.names.Load().ids)),
		func(n mirror.NodeID) bool { return n == self })
}

// IsLinked implements clientid.Peers.
func (m *Member) IsLinked(n mirror.NodeID) bool { return m.Net.Reaches(m.nodes.id(n)) }

// AskTakeover implements clientid.Peers.
func (m *Member) AskTakeover(ctx context.Context, n mirror.NodeID, request []byte) ([]byte, error) {
	return m.Net.Call(ctx, m.nodes.id(n), append([]byte{callTakeover}, request...))
}

// Announce implements broker.Nodes.
func (m *Member) Announce(ctx context.Context, n mirror.NodeID, request []byte) ([]byte, error) {
	return m.Net.Call(ctx, m.nodes.id(n), append([]byte{callAnnounce}, request...))
}

// AwaitApplied implements broker.Nodes.
func (m *Member) AwaitApplied(ctx context.Context, index uint64) error {
	g := m.running()
	if g == nil {
		return ErrNotYet
	}
	return g.AwaitApplied(ctx, index)
}

// Route implements broker.Nodes.
func (m *Member) Route(number uint64, q *queue.Queue, node mirror.NodeID) {
	if q == nil {
		m.hub.Remove(number)
		return
	}
	m.hub.Add(number, q)
	if !q.Leads() {
		m.hub.Follow(number, m.nodes.id(node), m.nodes.name(node))
	}
}

// replied delivers a direct reply from another node, unless its channel is gone.
func (m *Member) replied(r *amqp.Message) {
	if to, ok := m.broker.Replies.Replier(string(r.RoutingKey())); ok {
		to.Reply(r)
	}
}

// mirrorNet is replica.Net.
type mirrorNet struct{ m *Member }

func (n mirrorNet) Send(to mirror.NodeID, f amqp.NodeFrame) error {
	return n.m.Net.Send(n.m.nodes.id(to), cluster.Mirror, f)
}

func (n mirrorNet) Room(to mirror.NodeID) <-chan struct{} {
	return n.m.Net.Room(n.m.nodes.id(to), cluster.Mirror)
}
