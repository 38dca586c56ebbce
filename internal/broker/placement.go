package broker

import (
	"time"

	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/mirror"
)

// This file assigns queues to nodes while changes are applied, and repeats changes that found no quorum.

// nextNumber returns the number for a new queue: the next number of the change's range, see withNumbers. For a change
// without a range, nextNumber continues the count, as the version that wrote the change did.
func (b *Broker) nextNumber() uint64 { return b.logState.next.Add(1) - 1 }

// count adds to a counter of this node, if the change comes from one of its clients.
func (env changeEnv) count(b *Broker, f stats.Field, n int64) {
	if !isRemote(env.by) {
		b.Totals.Count(f, n)
	}
}

// placeNew chooses the nodes of a new queue.
func (env changeEnv) placeNew(q *Queue) {
	if q.IsPartitioned() {
		for part := range q.Parts {
			env.placeNew(part)
		}
		return
	}
	q.vhost.broker.register(q)
	switch node, uploaded := env.uploaded[q.number]; {
	case uploaded && env.placement != nil: // other nodes would count as in sync
		env.placement.Create(mirror.GroupID(q.number), &mirror.Policy{}, node)
	case q.vhost.broker.serving && q.refersToQueues():
		// Only now has the table the queues of a restore.
		q.Lead(q.vhost.broker.Logs.Storage(q.number))
		q.Start()
	case uploaded && q.vhost.broker.serving:
		q.Start()
	case env.placement != nil && q.number != 0:
		policy := q.mirrorPolicy(env.placement.Named)
		leader := args.Resolve(q.Config(), q.policyDefinition()).Leader(env.node)
		env.placement.Create(mirror.GroupID(q.number), policy, leader)
	}
	q.warnOfMinInSync()
	q.vhost.broker.returnMessages(q)
}

// adopt places a queue of the founding node on that node alone, which has its messages.
func (env changeEnv) adopt(q *Queue) {
	for part := range q.Parts {
		if part.number != 0 {
			q.vhost.broker.register(part)
			env.placement.Create(mirror.GroupID(part.number), &mirror.Policy{}, env.node)
		}
	}
}

// unplace removes a queue from the placement.
func (env changeEnv) unplace(q *Queue) {
	q.vhost.broker.logState.unregister(q)
	if b := q.vhost.broker; b.serving && q.hasNumberedLog() {
		b.Logs.RecordDeletion(q.forLogs())
	}
	q.leaveStream()
	if env.placement != nil && q.number != 0 {
		env.placement.Delete(mirror.GroupID(q.number))
	}
}

// remove ends a queue on all nodes. Its leader has already checked the conditions of the deletion, and has ended the
// queue there.
func (env changeEnv) remove(q *Queue) {
	env.unplace(q)
	if s := q.vhost.broker.logState; env.placement != nil && s.beginTask() {
		q.StartRemove(s.tasks.Done) // one entry may remove very many queues, so no goroutine waits for each
	}
}

// node returns the node that an exclusive queue's owner is connected to, 0 if the queue is not exclusive.
func (q *Queue) node() mirror.NodeID {
	switch o := q.owner.(type) {
	case nil:
		return 0
	case remoteOwner:
		return o.node
	}
	return q.vhost.broker.opt.Cluster.Self()
}

// proposeRetryDelay is the delay before the broker repeats a proposal that has failed.
const proposeRetryDelay = time.Second

// RetryLater calls f in the background, whenever the cluster has a quorum, until f returns nil.
func (b *Broker) RetryLater(f func() error) {
	b.logState.background(func() { // ends when it is done, or with Stop
		for pulse.Sleep(b.logState.stopped.Done(), proposeRetryDelay) {
			if b.opt.Cluster.Ready() == nil && f() == nil {
				return
			}
		}
	})
}

// maxAbandoning is the number of connections whose exclusive queues are deleted at a time. Thousands of connections may
// end at the same moment, and each deletion starts work on all nodes. Go's scheduler has no priorities, so without a
// limit the confirms of other clients would wait behind all of that work. The connections share their commits.
const maxAbandoning = 64

// abandonLogged is Abandon for the queues of an earlier cluster version, which have ended. Without a quorum their
// definitions are removed later.
func (b *Broker) abandonLogged(queues []*Queue) {
	if !b.cutOff() { // otherwise the earlier calls may wait long for a quorum
		b.logState.abandoning <- struct{}{}
		defer func() { <-b.logState.abandoning }()
	}
	if b.cutOff() || b.removeAll(queues) != nil {
		b.removeLater(queues...)
	}
}

// cutOff reports whether this node is in a cluster, and cannot reach a quorum.
func (b *Broker) cutOff() bool { return b.standalone == nil && b.opt.Cluster.Ready() != nil }

// removeAll takes deleted queues out of the tables.
func (b *Broker) removeAll(queues []*Queue) error {
	list := make([]change, len(queues))
	for i, q := range queues {
		list[i] = &removeQueue{v: q.vhost, queue: q}
	}
	_, err := b.proposeAll(nil, list...)
	return err
}

// removeLater removes the definitions of deleted queues as soon as the cluster has a quorum.
func (b *Broker) removeLater(queues ...*Queue) {
	b.RetryLater(func() error {
		b.logState.abandoning <- struct{}{} // all connections that have ended during an outage retry at once
		defer func() { <-b.logState.abandoning }()
		if b.standalone == nil {
			if err := b.opt.Cluster.Ready(); err != nil {
				return err
			}
		}
		return b.removeAll(queues)
	})
}
