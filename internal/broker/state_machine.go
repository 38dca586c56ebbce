package broker

import (
	"fmt"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
)

// StateMachine is a broker's state machine: internal/cluster/consensus calls its methods, one at a time and in the same
// order on all nodes.
type StateMachine struct{ b *Broker }

// StateMachine returns b's state machine.
func (b *Broker) StateMachine() StateMachine { return StateMachine{b} }

// Apply executes a change. by is the node that has proposed the change. The result is an error, or the change with its
// results, for the proposing broker. After an error that wraps errors.ErrUnsupported no further change may be applied.
func (a StateMachine) Apply(index uint64, by mirror.NodeID, op []byte, p mirror.Placement) (result any) {
	a.b.applying.Lock()
	defer a.b.applying.Unlock()
	a.b.logState.index.Store(index)
	return a.b.logState.withNumbers(rangeOf(op), func() any { return a.b.apply(by, op, p) })
}

func (b *Broker) apply(by mirror.NodeID, op []byte, p mirror.Placement) (result any) {
	o, token, lost, err := b.decodeCommitted(op, p != nil)
	if err != nil {
		return err
	}
	if lost != nil {
		if _, ok := o.(*removeQueue); ok {
			return o // with its vhost
		}
		return lost
	}
	env := changeEnv{by: remoteOwner{node: by}, node: by, placement: p, budgeted: op[0] > unbudgeted}
	own := by == b.opt.Cluster.Self()
	if own {
		env.proposal = b.logState.pending(token)
		if env.proposal != nil {
			env.by = env.proposal.by
		}
	}
	defer func() { b.Logs.Applied(b.logState.next.Load()) }()
	if env.budgeted {
		err = checkChange(o, leeway)
	}
	if err == nil {
		err = o.do(b, env)
	}
	if env.proposal != nil {
		b.logState.mu.Lock()
		env.proposal.next = b.logState.next.Load()
		b.logState.mu.Unlock()
	}
	if err != nil {
		return changeError{err}
	}
	if n, ok := o.(*newQueue); ok && own && n.made != nil && n.cfg.Exclusive && b.logState.abandoned(token) {
		b.removeLater(n.made) // its client has got an error
	}
	return o
}

func errVHostDeleted(name string) error {
	return amqp.Errorf(amqp.NotFound, "vhost '%s' is deleted", name)
}

// Restarted handles the end of a node's former process or, if Boot is 0, the node's removal from the cluster. It
// deletes the exclusive queues of that node's connections, and transient queues that only that node had.
func (a StateMachine) Restarted(m mirror.Member, p mirror.Placement) {
	a.b.applying.Lock()
	defer a.b.applying.Unlock()
	a.nodeGone(m.Node, p)
	for _, id := range a.b.openRestores() {
		(&endRestore{id}).do(a.b, changeEnv{placement: p}) // never fails
	}
	a.b.applyMirrorPolicies(p, nil) // a policy may name a node that is new
}

// Silent handles a node without a lease. Its queues stay, because its clients may still be connected.
func (a StateMachine) Silent(n mirror.NodeID) { a.b.incarnations.setSilent(n, true) }

// Down handles a node that has stopped, or has been silent for long. It deletes the same queues as Restarted, so that
// clients can declare these queues again elsewhere. If the node's process continues after all, that node closes the
// connections that have lost exclusive queues. Otherwise their clients would not notice the loss.
func (a StateMachine) Down(n mirror.NodeID, p mirror.Placement) {
	a.b.applying.Lock()
	defer a.b.applying.Unlock()
	a.nodeGone(n, p)
	if n != a.b.opt.Cluster.Self() {
		return
	}
	for _, v := range a.b.VHosts() {
		for _, t := range a.b.opt.SystemQueues {
			if s := v.SystemQueue(t); s != nil && t.CountedAsStopped != nil {
				t.CountedAsStopped(s)
			}
		}
	}
}

// SetVersion opens the Gate for the features of the cluster's version.
func (a StateMachine) SetVersion(s *versions.State) error {
	a.b.gate.Set(s)
	if m := a.b.Logs; m != nil {
		m.Store().StoreEntryIDs(a.b.gate.Allows(versions.EntryIDs))
	}
	return nil
}

// Recovered handles the recovery of a cluster from one node. That node may have missed the latest queues, so their
// numbers are skipped.
func (a StateMachine) Recovered() { a.b.logState.next.Add(logs.RecoveryGap) }

func (a StateMachine) nodeGone(n mirror.NodeID, p mirror.Placement) {
	env := changeEnv{by: remoteOwner{node: n}, node: n, placement: p}
	a.b.abortConversionsOf(n, env)
	a.b.incarnations.setSilent(n, false)
	a.b.Announcer.Ended(n)
	a.b.dropUnloggedOf(n)
	a.b.unpinAll(env)
	lost := func(q *Queue) bool { return !q.target.Durable && (q.node() == n || onlyAt(p, q, n)) }
	for _, q := range a.b.queuesWhere(lost) {
		o := removeQueue{v: q.vhost, queue: q}
		if err := o.do(a.b, env); err != nil { // removeQueue never fails
			panic(fmt.Sprintf("broker: a queue cannot go: %v", err))
		}
		if c, ok := q.owner.(connection.Client); ok {
			c.Close(fmt.Sprintf("exclusive %s was deleted while this node was cut off from its cluster", q.Config()))
		}
	}
	if n == a.b.opt.Cluster.Self() {
		return
	}
	left := a.b.queuesWhere(func(q *Queue) bool {
		if !q.used.Load() {
			return false
		}
		d := p.Decision(mirror.GroupID(q.number))
		return d != nil && d.Leader.Node == a.b.opt.Cluster.Self()
	})
	if len(left) > 0 {
		a.b.logState.background(func() { a.b.deleteUnusedLater(left) }) // ends with Stop, or when they are deleted
	}
}

// consumerReturnTime is the time within which consumers of other nodes register with a queue's new leader.
const consumerReturnTime = 10 * time.Second

// deleteUnusedLater deletes auto-delete queues that this node may have taken over, if their last consumers were lost
// with the former leader.
func (b *Broker) deleteUnusedLater(queues []*Queue) {
	if pulse.Sleep(b.logState.stopped.Done(), consumerReturnTime) {
		for _, q := range queues {
			q.vhost.Unused(q)
		}
	}
}

// onlyAt reports whether n is the only node with q's messages.
func onlyAt(p mirror.Placement, q *Queue, n mirror.NodeID) bool {
	d := p.Decision(mirror.GroupID(q.number))
	if d == nil {
		return false
	}
	other := func(m mirror.Member) bool { return m.Node != n }
	return !slices.ContainsFunc(d.InSync, other) && !slices.ContainsFunc(d.Eligible, other)
}
