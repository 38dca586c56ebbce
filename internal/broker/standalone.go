package broker

import (
	"slices"
	"sync"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/mirror"
)

// A Standalone is the Cluster of a single node. A Standalone applies changes without a Placement, and the node leads
// all queues.
type Standalone interface {
	Cluster
	// ProposeLazily is like Propose, but does not wait for the disk, and works even if the disk is full. A crash may
	// undo the changes, until a later Propose has returned.
	ProposeLazily(ops ...[]byte) (results []any, err error)
}

// memoryLog is a Standalone without a disk.
type memoryLog struct {
	b  *Broker
	mu sync.Mutex // held to apply changes
}

func (*memoryLog) Self() mirror.NodeID                          { return 0 }
func (*memoryLog) Ready() error                                 { return nil }
func (f *memoryLog) ProposeLazily(ops ...[]byte) ([]any, error) { return f.Propose(ops...) }

func (f *memoryLog) Propose(ops ...[]byte) (results []any, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.b.StateMachine().Assign(ops)
	for _, op := range ops {
		result := f.b.StateMachine().Apply(0, 0, op, nil)
		if err, failed := result.(error); failed {
			return results, err
		}
		results = append(results, result)
	}
	return results, nil
}

// changesDurable reports whether o is expected to change a definition that survives a restart. A change of a transient
// object may turn out to have a durable effect too: see changeEnv.markDurable.
func changesDurable(o change) bool {
	switch o := o.(type) {
	case *newQueue:
		return o.cfg.Durable
	case *removeQueue:
		return o.queue.target.Durable
	case *newExchange:
		return o.spec.Durable
	case *deleteExchange:
		x, ok := o.v.Table().Exchange(o.name)
		return ok && x.Durable
	case *bind:
		return isDurable(o.v.Table(), &o.binding)
	case *unbind:
		return isDurable(o.v.Table(), &o.binding)
	case *dropTransient, *endRestore, *pinExchange: // the next start repeats them
		return false
	case *abortConversion:
		return !o.lazy
	case *renumber:
		return !o.lazy
	}
	return true
}

// proposeStandalone applies changes on a single node. It waits for the disk only if the changes have a durable effect.
func (b *Broker) proposeStandalone(r *proposal, list []change, ops [][]byte) ([]any, error) {
	if slices.ContainsFunc(list, changesDurable) {
		return b.standalone.Propose(ops...)
	}
	results, err := b.standalone.ProposeLazily(ops...)
	if r.durable {
		if _, err := b.standalone.Propose(); err != nil { // the changes have taken effect, so the client gets no error
			b.opt.Log.Error("change of definitions not saved: a restart may undo it", "error", err)
		}
	}
	return results, err
}

// beginStandalone ends the replay of a single node's log. Until now the queues had no storage, so that no outdated
// policy or deletion could touch their messages.
func (b *Broker) beginStandalone() {
	if slices.ContainsFunc(b.VHosts(), (*VHost).hasTransient) {
		propose(b, &dropTransient{}, remoteOwner{}) // never fails
	}
	for _, id := range b.openRestores() {
		b.EndRestore(id)
	}
	b.abortStandaloneConversions()
	b.matchLogs()
	b.serving = true
	for _, v := range b.VHosts() {
		for entry := range v.Table().Queues() {
			q := QueueOf(entry)
			q.open(q.Config(), v.Table())
		}
	}
	b.eachSystemQueue(func(q *Queue) { q.openSystem(*q.Config()) })
	b.resolveUnclaimed()
	b.eachQueue(func(q *Queue) {
		q.Start()
		q.joinStream()
	})
}

func (v *VHost) hasTransient() bool {
	for q := range v.Table().Queues() {
		if !q.Durable {
			return true
		}
	}
	for x := range v.Table().Exchanges() {
		if !x.Durable || len(x.Pins()) > 0 {
			return true
		}
	}
	return false
}

// dropTransient is the change that deletes all transient queues and exchanges, after a single node has restarted.
type dropTransient struct{}

func (*dropTransient) code(*codec) {}

func (*dropTransient) do(b *Broker, env changeEnv) error {
	for _, v := range b.VHosts() {
		if err := v.dropTransient(env); err != nil {
			return err
		}
	}
	return nil
}

// dropTransient deletes the transient queues and exchanges of v. As in RabbitMQ, a durable auto-delete exchange stays
// even if it loses its last binding in this way.
func (v *VHost) dropTransient(env changeEnv) (err error) {
	old := v.Table()
	next := old
	var unbound, removed []exchange.Binding
	var gone []string
	for q := range old.Queues() {
		if !q.Durable {
			env.unplace(QueueOf(q))
			QueueOf(q).leaveStatistics()
			next, removed, _ = next.RemoveQueue(q.Name)
			unbound, v.ids = append(unbound, removed...), append(v.ids, q.ID)
		}
	}
	for x := range old.Exchanges() {
		for _, node := range x.Pins() {
			next, removed, _ = next.Unpin(x.Name, node)
			unbound = append(unbound, removed...)
		}
		if !x.Durable {
			next, removed, _ = next.DeleteExchange(x.Name)
			unbound, gone = append(unbound, removed...), append(gone, x.Name)
		}
	}
	for x := range old.Exchanges() {
		if _, there := next.Exchange(x.Name); there || !x.Durable {
			continue
		}
		next, err = next.Declare(x.Spec)
		if err != nil {
			return err
		}
		next = next.SetPolicy(x.Name, x.Policy())
		if x.SystemQueue() != nil {
			next = next.SetSystemQueue(x.Name, x.SystemQueue())
		}
	}
	transient := func(b exchange.Binding) bool { return !isDurable(old, &b) }
	next, _, _, err = next.BindAll(slices.DeleteFunc(unbound, transient))
	if err == nil {
		v.replace(env, next, gone)
	}
	return err
}

// Founded handles the founding of a cluster by node n, which may have been a single node before. The existing queues
// are placed on n alone, because n has their messages. Restarted then adds the mirrors, which synchronise first.
func (a StateMachine) Founded(n mirror.NodeID, p mirror.Placement) {
	env := changeEnv{by: remoteOwner{node: n}, node: n, placement: p}
	if err := new(dropTransient).do(a.b, env); err != nil {
		a.b.opt.Log.Error("transient queues of a former single node not deleted", "error", err)
	}
	for _, q := range a.b.queuesWhere(func(*Queue) bool { return true }) {
		env.adopt(q)
	}
}

var _ Standalone = (*memoryLog)(nil)
