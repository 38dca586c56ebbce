package broker

import (
	"cmp"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A gateway takes the publishes of other nodes for unlogged queues: see queue.Gateway. It is older than these queues,
// and the target of each is the difference of their numbers.
type gateway struct {
	*queue.Queue
	gatewayKey
	number uint64
}

// A gatewayKey is what the queues of a gateway have in common.
type gatewayKey struct {
	vhost *VHost
	node  mirror.NodeID
	typ   queue.Type // a publisher waits for the other node, unless the type is QoS0
}

// gatewayFor returns a gateway, and creates it if necessary. number is 0 for this node. The caller holds b.applying, as
// for dropGateways.
func (b *Broker) gatewayFor(key gatewayKey, number uint64) *gateway {
	u, v := &b.unlogged, key.vhost
	g := u.gateways[key]
	if g != nil && (number == 0 || number == g.number) {
		return g
	}
	if g != nil { // its vhost was deleted and created again
		b.dropGateways(func(old *gateway) bool { return old == g })
	}
	cfg := queue.Config{VHost: v.Name, Name: SessionQueuePrefix + "*", Type: key.typ, Exclusive: true}
	g, set := &gateway{gatewayKey: key, number: number}, queue.NoSettings()
	if number == 0 {
		g.number = u.newNumber()
		g.Queue = queue.NewWithEngine(queue.Gateway(g.find), cfg, set, v, b.opt.InboxMax, queue.Storage{})
	} else {
		g.Queue = queue.NewProxy(cfg, set, v, b.opt.InboxMax)
	}
	b.opt.Nodes.Route(g.number, g.Queue, key.node)
	u.mu.Lock()
	defer u.mu.Unlock()
	container.Put(&u.gateways, key, g)
	return g
}

// gateways returns all gateways, sorted by number. Any goroutine may call it.
func (b *Broker) gateways() []*gateway {
	b.unlogged.mu.Lock()
	defer b.unlogged.mu.Unlock()
	byNumber := func(x, y *gateway) int { return cmp.Compare(x.number, y.number) }
	return slices.SortedFunc(maps.Values(b.unlogged.gateways), byNumber)
}

// dropGateways ends the gateways that which selects.
func (b *Broker) dropGateways(which func(*gateway) bool) {
	for _, g := range b.gateways() {
		if which(g) {
			b.unlogged.mu.Lock()
			delete(b.unlogged.gateways, g.gatewayKey)
			b.unlogged.mu.Unlock()
			b.endUnlogged(g.number, g.Queue)
		}
	}
}

// find returns the queue for a target of this node's gateway; nil if it has ended.
func (g *gateway) find(target uint64) *queue.Queue {
	if q := g.vhost.broker.unlogged.numbered(g.number + target); q != nil && q.unlogged.gateway == g {
		return q.Queue
	}
	return nil
}

// nextHop returns the queue to which ev, the publish of m, is submitted. For another node's unlogged queue that is the
// gateway, and nextHop sets the target of ev. For all other queues it is PartitionFor.
func (q *Queue) nextHop(ev *queue.Event, m *amqp.Message, publisher uint32) *queue.Queue {
	if u := q.unlogged; u != nil && !u.own {
		ev.SetTarget(q.number - u.gateway.number)
		return u.gateway.Queue
	}
	ev.SetTarget(0)
	return q.PartitionFor(m, publisher)
}
