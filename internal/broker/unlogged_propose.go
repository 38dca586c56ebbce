package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/container"
)

// firstRun returns how many changes at the start of list are of one sort, and whether they are unlogged.
func (b *Broker) firstRun(list []change) (n int, unlogged bool) {
	var created map[string]bool // by list; true for an exclusive queue
	toUnlogged := func(o *bind) bool {
		if exclusive, ok := created[o.binding.Destination]; ok || o.binding.ToExchange {
			return exclusive && !o.binding.ToExchange
		}
		q, ok := o.v.Table().Queue(o.binding.Destination)
		return ok && q.Unlogged
	}
	for i, o := range list {
		is := false
		switch o := o.(type) {
		case *newQueue:
			is = o.cfg.Exclusive && b.gate.Allows(versions.UnloggedQueues)
			if i < len(list)-1 {
				container.Put(&created, o.cfg.Name, is)
			}
		case *removeQueue:
			is = o.queue.unlogged != nil
		case *bind:
			is = toUnlogged(o)
		case *unbind:
			is = toUnlogged((*bind)(o))
		}
		if i > 0 && is != unlogged {
			return i, unlogged
		}
		unlogged = is
	}
	return len(list), unlogged
}

// proposeUnlogged is proposeAll for changes of unlogged queues.
func (b *Broker) proposeUnlogged(by Owner, list []change) (done []any, err error) {
	if b.standalone == nil { // a single node's full disk is no obstacle
		if err := b.ready(); err != nil {
			return nil, err
		}
	}
	var unpins []reservation
	for _, o := range list {
		err = b.applyOwn(o, by, &unpins)
		if err != nil {
			break
		}
		done = append(done, o)
	}
	unheard := b.awaitAnnounced()
	b.applying.Lock()
	for i, o := range done {
		if failure := b.conclude(o.(change), by, unheard); failure != nil && i < len(done) {
			done, err = done[:i], failure
		}
	}
	b.applying.Unlock()
	b.unpinUnused(unpins)
	return done, err
}

// awaitAnnounced returns nil when each node that may route has the announcements so far. The error is for the client.
func (b *Broker) awaitAnnounced() error {
	if b.opt.Nodes == nil {
		return nil
	}
	ctx, stop := context.WithTimeout(b.untilFailPending(), quorumTimeout)
	defer stop()
	if b.Announcer.Await(ctx) != nil {
		return clientError(cmp.Or(b.opt.Cluster.Ready(), errors.New("another node has not answered in time")))
	}
	return b.ready() // without a lease this node may not know all nodes
}

// applyOwn applies the change of a client of this node, and appends its announcement. It adds to unpins the
// exchanges that may have lost their last binding.
func (b *Broker) applyOwn(o change, by Owner, unpins *[]reservation) error {
	if o, binds := o.(*bind); binds {
		return o.bindOwn(b, by)
	}
	b.applying.Lock()
	defer b.applying.Unlock()
	defer func() { *unpins = b.takeUnpins(*unpins) }()
	switch o := o.(type) {
	case *newQueue:
		return o.declareOwn(b, by)
	case *removeQueue:
		o.queue.removeUnlogged(by)
	case *unbind:
		if q := o.v.ownQueue(o.binding.Destination); q != nil && o.v.Table().HasBinding(&o.binding) {
			q.announce(&announcement{kind: announceUnbind, bindings: []exchange.Binding{o.binding}})
			o.v.mayUnpin([]exchange.Binding{o.binding})
			return o.do(b, changeEnv{by: by, unlogged: true})
		}
	}
	return nil
}

// ownQueue returns the unlogged queue of this node that has a name; nil if there is none.
func (v *VHost) ownQueue(name string) *Queue {
	if entry, ok := v.Table().Queue(name); ok && entry.Unlogged && QueueOf(entry).unlogged.own {
		return QueueOf(entry)
	}
	return nil
}

// bindOwn is applyOwn for a binding. It pins an auto-delete exchange first.
func (o *bind) bindOwn(b *Broker, by Owner) error {
	v, source := o.v, o.binding.Source
	if x, ok := v.Table().Exchange(source); ok && x.AutoDelete {
		v.pinning.Lock()
		defer v.pinning.Unlock()
		if err := v.pin(&o.binding); err != nil {
			return err
		}
	}
	b.applying.Lock()
	defer b.applying.Unlock()
	b.unlogged.awaitRelease(reservation{v, source, true})
	q := v.ownQueue(o.binding.Destination)
	if x, ok := v.Table().Exchange(source); !ok || x.AutoDelete && !b.hasPinned(x) { // it was replaced just now
		return v.errNoExchange(source)
	} else if q == nil {
		v.mayUnpin([]exchange.Binding{o.binding})
		return v.errNoQueue(o.binding.Destination)
	}
	before := v.Table()
	err := o.do(b, changeEnv{by: by, unlogged: true})
	if v.Table() != before {
		q.announce(&announcement{kind: announceBind, bindings: []exchange.Binding{o.binding}})
	}
	return err
}

// conclude returns the client's error for a change that applyOwn has applied; nil if the change stands. unheard is the
// result of awaitAnnounced. The caller holds b.applying.
func (b *Broker) conclude(o change, by Owner, unheard error) error {
	switch o := o.(type) {
	case *newQueue:
		switch q := o.made; {
		case b.unlogged.byNumber[q.number] != q:
			return cmp.Or(unheard, errExists)
		case unheard != nil:
			q.removeUnlogged(by)
			b.Announcer.Send()
		default:
			q.unlogged.declared = true
		}
	case *bind:
		if _, ok := o.v.Table().Exchange(o.binding.Source); !ok { // a deletion with if-unused has not seen the binding
			return cmp.Or(unheard, o.v.errNoExchange(o.binding.Source))
		}
	}
	return unheard
}

// A reservation is the name of a queue that a client of this node is declaring in the log, or of an exchange that it is
// deleting with if-unused. The log cannot see unlogged queues, so they wait for the outcome.
type reservation struct {
	vhost    *VHost
	name     string
	exchange bool
}

// awaitRelease returns when r is not reserved. The caller holds Broker.applying, which is released meanwhile.
func (u *unloggedQueues) awaitRelease(r reservation) {
	for u.reserved[r] > 0 {
		u.released.Wait()
	}
}

// reserve checks logged changes against the unlogged queues. It returns the changes before the first that fails, and
// that change's error. The caller must release the reservations when the changes have had their outcome.
func (b *Broker) reserve(list []change) (_ []change, reserved []reservation, err error) {
	needs := func(o change) bool {
		x, deletes := o.(*deleteExchange)
		_, declares := o.(*newQueue)
		return declares || deletes && x.ifUnused
	}
	if !slices.ContainsFunc(list, needs) {
		return list, nil, nil
	}
	b.applying.Lock()
	defer b.applying.Unlock()
	added := 0 // queues
	for i, o := range list {
		var r reservation
		switch o := o.(type) {
		case *newQueue:
			t := o.v.Table()
			if q, taken := t.Resolve(o.cfg.Name); taken && q.Unlogged {
				err = errExists
			} else if !taken && t.UnloggedCount() > 0 {
				err = o.v.config.Load().checkQueueLimit(t.QueueCount()+added, &o.cfg)
			}
			r, added = reservation{o.v, o.cfg.Name, false}, added+1
		case *removeQueue:
			added--
		case *deleteExchange:
			if x, ok := o.v.Table().Exchange(o.name); ok && o.ifUnused && x.Used() {
				err = o.errInUse()
			}
			r = reservation{o.v, o.name, true}
		}
		if err != nil {
			return list[:i], reserved, err
		}
		if needs(o) {
			reserved = append(reserved, r)
			container.Put(&b.unlogged.reserved, r, b.unlogged.reserved[r]+1)
		}
	}
	return list, reserved, nil
}

func (b *Broker) release(reserved []reservation) {
	if len(reserved) == 0 {
		return
	}
	b.applying.Lock()
	defer b.applying.Unlock()
	u := &b.unlogged
	for _, r := range reserved {
		u.reserved[r]--
		if u.reserved[r] == 0 {
			delete(u.reserved, r)
		}
	}
	u.released.Broadcast()
}

// Abandon deletes the exclusive queues of a connection that has ended. With wait it returns when no node routes to them
// any more, unless this node is cut off. So the client can declare them again at any node.
func (b *Broker) Abandon(queues []*Queue, wait bool) {
	for _, q := range queues {
		q.Remove()
	}
	b.applying.Lock()
	logged := slices.DeleteFunc(queues, func(q *Queue) bool {
		if q.unlogged != nil {
			q.removeUnlogged(nil)
		}
		return q.unlogged != nil
	})
	unpins := b.takeUnpins(nil)
	b.applying.Unlock()
	if !wait || b.cutOff() || b.awaitAnnounced() != nil {
		b.Announcer.Send()
	}
	b.unpinUnused(unpins)
	if len(logged) > 0 {
		b.abandonLogged(logged)
	}
}
