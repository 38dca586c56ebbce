package broker

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/announce"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// An exclusive queue and its bindings are unlogged: they end with their node's process, so they need neither an entry
// in the log of definitions nor a disk. Their node changes its own table, and announces the change to the other nodes
// (announcement.go). Where a name is taken twice, a logged queue wins, and else the queue with the later timestamp.
// Each node that ends a queue announces that too. docs/decisions/0053-unlogged-queues.md has the reasons.
//
// Unless stated otherwise, the callers of this file's methods hold Broker.applying.

// Nodes are the other nodes of a cluster, for unlogged queues.
type Nodes interface {
	announce.Cluster
	// Route makes q known by a number, and says which node has its messages. A nil q undoes that. It does not wait.
	Route(number uint64, q *queue.Queue, node mirror.NodeID)
}

// unloggedBit is set in the numbers of unlogged queues alone.
const unloggedBit = 1 << 62

// unloggedQueues are a broker's unlogged queues, of all nodes.
type unloggedQueues struct {
	// guarded by Broker.applying
	number    uint64 // the latest of this process
	timestamp uint64 // the latest of any queue
	reserved  map[reservation]int
	released  sync.Cond // signals a change of reserved

	// tombstones are the queues of other nodes that this node has ended, until their own node has ended them too. They
	// are part of this node's state, because that node may be away.
	tombstones map[uint64]tombstone

	mu       sync.Mutex // with Broker.applying it is held to change the maps below; either is enough to read
	byNumber map[uint64]*Queue
	gateways map[gatewayKey]*gateway
}

type tombstone struct {
	node mirror.NodeID
	kind uint64 // announceRemove or announceEvict
}

// unlogged is the part of a Queue that only unlogged queues have.
type unlogged struct {
	// immutable
	node      mirror.NodeID
	own       bool     // node is this node
	timestamp uint64   // nanoseconds; later than those of all queues that its node had heard of
	gateway   *gateway // nil on a single node

	// for an own queue, guarded by Broker.applying
	declared  bool   // its client has got the answer
	changedAt uint64 // position of its last announcement
}

func (u *unloggedQueues) newNumber() uint64 {
	u.number = cmp.Or(u.number, unloggedBit|rand.Uint64()>>3) + 1 // so the processes' numbers do not meet
	return u.number
}

// numbered returns the queue with a number; nil if there is none. Any goroutine may call it.
func (u *unloggedQueues) numbered(number uint64) *Queue {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.byNumber[number]
}

// where returns the queues that which selects, sorted by number.
func (u *unloggedQueues) where(which func(*Queue) bool) (list []*Queue) {
	for _, q := range u.byNumber {
		if which(q) {
			list = append(list, q)
		}
	}
	slices.SortFunc(list, func(a, b *Queue) int { return cmp.Compare(a.number, b.number) })
	return list
}

// UnloggedNode returns the node that has the exclusive queue with a number. ok is false if the cluster's log says where
// the queue is, or there is no such queue. Any goroutine may call it.
func (b *Broker) UnloggedNode(number uint64) (n mirror.NodeID, ok bool) {
	if number&unloggedBit != 0 {
		if q := b.unlogged.numbered(number); q != nil {
			return q.unlogged.node, true
		}
	}
	return 0, false
}

// logged returns the table for a change from the log: see exchange.Table.Logged.
func (v *VHost) logged() *exchange.Table { return v.Table().Logged() }

// table returns the table of v for the change.
func (env changeEnv) table(v *VHost) *exchange.Table {
	if env.unlogged {
		return v.Table()
	}
	return v.logged()
}

// setTable publishes the next table, and ends what a logged change has displaced.
func (v *VHost) setTable(next *exchange.Table) {
	next, displaced := next.Merged()
	v.table.Store(next)
	for _, entry := range displaced.Queues {
		QueueOf(entry).evict(nameTakenReason)
	}
	for _, b := range displaced.Bindings { // another node may apply the binding after the next exchange of that name
		if entry, ok := next.Queue(b.Destination); ok && entry.Unlogged && QueueOf(entry).unlogged.own {
			QueueOf(entry).announce(&announcement{kind: announceUnbind, bindings: []exchange.Binding{b}})
			v.broker.Announcer.Send()
		}
	}
}

// declareOwn creates an exclusive queue for a client of this node.
func (o *newQueue) declareOwn(b *Broker, by Owner) error {
	v, u := o.v, &b.unlogged
	u.awaitRelease(reservation{v, o.cfg.Name, false})
	if b.find(v.Name) != v {
		return errVHostDeleted(v.Name)
	}
	if _, taken := v.Table().Resolve(o.cfg.Name); taken {
		return errExists
	}
	if err := v.config.Load().checkQueueLimit(v.Table().QueueCount(), &o.cfg); err != nil {
		return err
	}
	about := &unlogged{node: b.opt.Cluster.Self(), own: true}
	about.timestamp = max(u.timestamp+1, uint64(clock.Now().UnixNano()))
	if b.opt.Nodes != nil {
		about.gateway = b.gatewayFor(gatewayKey{v, about.node, o.cfg.Type}, 0)
	}
	o.made = v.addUnlogged(o.cfg, by, u.newNumber(), about)
	o.made.announce(o.made.declaration(nil))
	b.Totals.Count(stats.QueuesDeclared, 1)
	b.Totals.Count(stats.QueuesCreated, 1)
	v.emitQueueCreated(&o.cfg, by)
	return nil
}

// addUnlogged creates a queue whose name is free.
func (v *VHost) addUnlogged(cfg queue.Config, owner Owner, number uint64, about *unlogged) *Queue {
	b, u := v.broker, &v.broker.unlogged
	q := v.allocateQueue(&cfg, Past{}, owner, number, nil)
	q.unlogged, q.target.Unlogged = about, true
	q.open(&cfg, v.Table())
	if !about.own {
		q.SetGateway(about.gateway.Queue, number-about.gateway.number)
	}
	u.timestamp = max(u.timestamp, about.timestamp)
	u.mu.Lock()
	container.Put(&u.byNumber, number, q)
	u.mu.Unlock()
	if b.opt.Nodes != nil {
		b.opt.Nodes.Route(number, q.Queue, about.node)
	}
	v.table.Store(v.Table().AddQueue(&q.target))
	return q
}

// forget ends an unlogged queue on this node, unless it has ended. by is the source, for events. It announces nothing.
func (q *Queue) forget(by Owner) (existed bool) {
	v, b := q.vhost, q.vhost.broker
	if b.unlogged.byNumber[q.number] != q {
		return false
	}
	var removed []exchange.Binding
	if entry, _ := v.Table().Queue(q.Name()); entry == &q.target { // else it is displaced
		var next *exchange.Table
		next, removed, _ = v.Table().RemoveQueue(q.Name())
		v.table.Store(next)
	}
	b.unlogged.mu.Lock()
	delete(b.unlogged.byNumber, q.number)
	b.unlogged.mu.Unlock()
	q.leaveStatistics()
	q.releaseIDs()
	b.endUnlogged(q.number, q.Queue)
	q.leftTable()
	changeEnv{by: by}.count(b, stats.QueuesDeleted, 1)
	v.emitBindings(admission.Unbind, removed, sideEffectOwner(by))
	v.emitQueueDeleted(q.Config(), by)
	if q.unlogged.own {
		v.mayUnpin(removed)
	}
	return true
}

// endUnlogged ends the queue.Queue of an unlogged queue or of a gateway.
func (b *Broker) endUnlogged(number uint64, q *queue.Queue) {
	if b.opt.Nodes != nil {
		b.opt.Nodes.Route(number, nil, 0)
	}
	if s := b.logState; s.beginTask() {
		q.StartRemove(s.tasks.Done)
	}
}

// removeUnlogged ends an unlogged queue on all nodes, unless it has ended here.
func (q *Queue) removeUnlogged(by Owner) {
	if q.forget(by) {
		q.announce(&announcement{kind: announceRemove})
	}
}

// evict is removeUnlogged against the will of the queue's client. The client would not notice the loss, so its
// connection is closed.
func (q *Queue) evict(why string) {
	var by Owner
	if !q.unlogged.own {
		by = q.owner
	}
	if !q.forget(by) {
		return
	}
	q.announce(&announcement{kind: announceEvict})
	q.vhost.broker.Announcer.Send()
	if c, ok := q.owner.(connection.Client); ok && q.unlogged.declared {
		c.Close(fmt.Sprintf("exclusive %s was deleted: %s", q.Config(), why))
	}
}

// The reasons of evict.
const (
	nameTakenReason = "another queue has taken its name"
	cutOffReason    = "this node was cut off from its cluster" // the other nodes do not have the queue
)

// dropUnloggedOf ends the unlogged queues of a node whose process counts as ended.
func (b *Broker) dropUnloggedOf(n mirror.NodeID) {
	for _, q := range b.unlogged.where(func(q *Queue) bool { return q.unlogged.node == n }) {
		if q.unlogged.own {
			q.evict(cutOffReason)
		} else {
			q.forget(q.owner)
		}
	}
	maps.DeleteFunc(b.unlogged.tombstones, func(_ uint64, t tombstone) bool { return t.node == n })
	if n != b.opt.Cluster.Self() {
		b.dropGateways(func(g *gateway) bool { return g.node == n })
	}
}

// dropUnlogged ends the unlogged queues of a deleted vhost.
func (v *VHost) dropUnlogged(by Owner) {
	for _, q := range v.broker.unlogged.where(func(q *Queue) bool { return q.vhost == v }) {
		if q.unlogged.own { // another node may apply its declaration after the next vhost of that name
			q.removeUnlogged(by)
		} else {
			q.forget(by)
		}
	}
	v.broker.Announcer.Send()
	v.broker.dropGateways(func(g *gateway) bool { return g.vhost == v })
}
