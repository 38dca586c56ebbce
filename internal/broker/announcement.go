package broker

import (
	"cmp"
	"maps"
	"slices"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/announce"
	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/mirror"
)

// An announcement tells the other nodes of a change of an unlogged queue. Applying it twice does no harm.
type announcement struct {
	kind     uint64
	number   uint64             // of the queue
	bindings []exchange.Binding // those to add or to remove; with announceQueue, all

	// Only with announceQueue:
	vhost, client      string
	spec               QueueSpec
	timestamp, gateway uint64
}

// The kinds of announcements. Only the queue's own node makes the first three.
const (
	announceQueue = iota
	announceBind
	announceUnbind
	announceRemove
	announceEvict // see Queue.evict
)

func (a *announcement) code(c *codec) {
	c.Number(&a.kind)
	c.Number(&a.number)
	fields.List(c, &a.bindings, (*codec).binding)
	if a.kind == announceQueue {
		c.Strings(&a.vhost, &a.client)
		c.queueSpec(&a.spec)
		c.Number(&a.timestamp)
		c.Number(&a.gateway)
	}
}

func (a *announcement) encode() []byte {
	c := codec{Out: make([]byte, 0, 128)}
	a.code(&c)
	return c.Out
}

// declaration returns the announcement of a queue that has the given bindings.
func (q *Queue) declaration(bindings []exchange.Binding) *announcement {
	a := &announcement{number: q.number, bindings: bindings, vhost: q.vhost.Name, spec: specOf(q.Config())}
	a.timestamp = q.unlogged.timestamp
	switch o := q.owner.(type) {
	case remoteOwner:
		a.client = o.name
	case interface{ Name() string }:
		a.client = o.Name()
	}
	if g := q.unlogged.gateway; g != nil {
		a.gateway = g.number
	}
	return a
}

// announce appends an announcement about q. The caller holds Broker.applying.
func (q *Queue) announce(a *announcement) {
	if b := q.vhost.broker; b.opt.Nodes != nil {
		a.number = q.number
		q.unlogged.changedAt = b.Announcer.Append(a.encode())
		if !q.unlogged.own {
			container.Put(&b.unlogged.tombstones, q.number, tombstone{q.unlogged.node, a.kind})
		}
	}
}

// Admitted reports the nodes with clients, whenever one was admitted or has lost its lease.
func (a StateMachine) Admitted(self mirror.NodeID, nodes []mirror.Admission) {
	a.b.Announcer.SetNodes(self, nodes, a.b.gate.Allows(versions.UnloggedQueues))
}

// announceHost is a broker as its announce.Host.
type announceHost struct{ *Broker }

func (b announceHost) Index() uint64 { return b.logState.index.Load() }

func (b announceHost) State(of mirror.NodeID) (list [][]byte, position uint64) {
	b.applying.Lock()
	position, tables := b.Announcer.Position(), []*exchange.Table{}
	for _, v := range b.VHosts() {
		tables = append(tables, v.Table())
	}
	for _, number := range slices.Sorted(maps.Keys(b.unlogged.tombstones)) {
		if of == b.opt.Cluster.Self() {
			list = append(list, (&announcement{kind: b.unlogged.tombstones[number].kind, number: number}).encode())
		}
	}
	b.applying.Unlock()
	for _, t := range tables {
		for entry := range t.Queues() {
			if q := QueueOf(entry); entry.Unlogged && q.unlogged.node == of {
				bindings := slices.Collect(t.BindingsToQueue(entry.Name))[1:] // without the implicit binding
				list = append(list, q.declaration(bindings).encode())
			}
		}
	}
	return list, position
}

func (b announceHost) Apply(from mirror.Member, list [][]byte, is announce.Extent) (refused []uint64, err error) {
	all, named := make([]announcement, len(list)), map[uint64]bool{}
	for i := range all {
		c := decoder(list[i])
		all[i].code(c)
		if !c.Complete() || all[i].kind > announceEvict || all[i].kind == announceQueue && all[i].gateway == 0 {
			return nil, errDamaged
		}
		if is != announce.Changes {
			named[all[i].number] = true
		}
	}
	if is != announce.Changes {
		b.applying.Lock()
		gone := func(q *Queue) bool { return q.unlogged.node == from.Node && !named[q.number] }
		for _, q := range b.unlogged.where(gone) {
			q.forget(q.owner)
		}
		maps.DeleteFunc(b.unlogged.tombstones, func(n uint64, t tombstone) bool {
			return is == announce.Whole && t.node == from.Node && !named[n]
		})
		b.applying.Unlock()
	}
	for i := range all {
		ok, err := b.applyAnnounced(from, &all[i])
		if err != nil {
			return nil, err
		}
		if !ok {
			refused = append(refused, all[i].number)
		}
	}
	return refused, nil
}

// applyAnnounced applies an announcement of another process. ok is false if a queue's name is taken.
func (b *Broker) applyAnnounced(from mirror.Member, a *announcement) (ok bool, err error) {
	b.applying.Lock()
	defer b.applying.Unlock()
	u, v := &b.unlogged, b.find(a.vhost)
	if q := u.byNumber[a.number]; q != nil {
		v = q.vhost
	}
	u.awaitRelease(reservation{v, a.spec.Name, false})
	for i := range a.bindings {
		u.awaitRelease(reservation{v, a.bindings[i].Source, true})
	}
	if b.Announcer.HasEnded(from) { // its queues are dropped, and nothing would drop further ones
		return false, announce.ErrNotUp
	}
	if t, ended := u.tombstones[a.number]; ended {
		if t.node == from.Node && a.kind >= announceRemove {
			delete(u.tombstones, a.number)
		}
		return true, nil
	}
	q, by := u.byNumber[a.number], remoteOwner{from.Node, a.client}
	if q == nil && a.kind == announceQueue && v != nil && v == b.find(a.vhost) {
		q = v.addAnnounced(a, by)
		if q == nil {
			return false, nil
		}
	}
	switch {
	case q == nil:
	case a.kind == announceEvict && q.unlogged.own:
		q.evict(nameTakenReason)
	case a.kind >= announceRemove && q.unlogged.own: // a third node may not have had the declaration yet
		q.removeUnlogged(by)
		b.Announcer.Send()
	case a.kind >= announceRemove:
		q.forget(by)
	default:
		q.changeBindings(a, changeEnv{by: by, unlogged: true})
	}
	return true, nil
}

// addAnnounced creates the queue of another node; nil if a queue that wins has its name.
func (v *VHost) addAnnounced(a *announcement, owner remoteOwner) *Queue {
	if entry, taken := v.Table().Resolve(a.spec.Name); taken {
		old := QueueOf(entry)
		if !entry.Unlogged ||
			cmp.Or(cmp.Compare(old.unlogged.timestamp, a.timestamp), cmp.Compare(old.number, a.number)) > 0 {
			return nil
		}
		old.evict(nameTakenReason)
	}
	cfg, about := configOf(v.Name, a.spec), &unlogged{node: owner.node, timestamp: a.timestamp}
	about.gateway = v.broker.gatewayFor(gatewayKey{v, owner.node, cfg.Type}, a.gateway)
	return v.addUnlogged(cfg, owner, a.number, about)
}

// changeBindings applies the bindings of an announcement about q.
func (q *Queue) changeBindings(a *announcement, env changeEnv) {
	v := q.vhost
	add, remove := a.bindings, []exchange.Binding(nil)
	switch a.kind {
	case announceUnbind:
		add, remove = nil, a.bindings
	case announceQueue:
		remove = slices.Collect(q.Bindings())
	}
	t := v.Table()
	for _, b := range remove {
		t, _, _ = t.Unbind(b)
	}
	for _, b := range add { // a binding is refused if the log has deleted its source, and then its node drops it too
		if next, added, _ := t.Bind(b); added {
			t = next
			if a.kind == announceBind {
				defer v.bound(b, env)
			}
		}
	}
	if t != v.Table() {
		v.table.Store(t)
	}
}

func (b announceHost) Refused(refused []uint64) {
	for _, number := range refused {
		b.applying.Lock()
		if q := b.unlogged.byNumber[number]; q != nil {
			q.evict(nameTakenReason)
		}
		b.applying.Unlock()
	}
}

func (b announceHost) Missed(after uint64) {
	b.applying.Lock()
	defer b.applying.Unlock()
	for _, q := range b.unlogged.where(func(q *Queue) bool { return q.unlogged.own && q.unlogged.changedAt > after }) {
		q.evict(cutOffReason)
	}
}
