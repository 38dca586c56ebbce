package broker

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// This file connects the queues with their logs: see package logs.

// LogOwner returns the identity of q in the catalog. It may be called before q is opened.
func (q *Queue) LogOwner() catalog.Owner {
	o := catalog.Owner{Kind: catalog.KindQueue, VHost: q.vhost.Name, Name: q.Name()}
	switch {
	case q.target.Stream:
		o.Kind = catalog.KindStream
	case q.target.Subscription && q.partitioning != nil:
		o.Kind = catalog.KindSubscriptionOf(q.partitioning.stream)
	case q.target.Subscription:
		o.Kind = catalog.KindSubscription
	case q.partitioning != nil:
		o.Kind = catalog.KindPartition(q.partitioning.index, len(q.partitioning.parts()))
	case q.system != nil:
		o.Kind, o.Name = q.system.of.LogKind, q.system.spec.Name
	}
	return o
}

// Log returns the id of the queue's log in the store. The id is the queue's Number, unless a single node has returned a
// quarantined log to the queue since its start.
func (q *Queue) Log() uint64 { return q.vhost.broker.Logs.Log(q.number) }

// hasNumberedLog reports whether q stores messages under its number. In a cluster transient queues do that too.
func (q *Queue) hasNumberedLog() bool {
	return q.number != 0 && q.unlogged == nil && (q.target.Durable || q.vhost.broker.standalone == nil)
}

// withLogs returns the queues with numbered logs, including system queues.
func (b *Broker) withLogs() (list []*Queue) {
	add := func(q *Queue) {
		if q.hasNumberedLog() {
			list = append(list, q)
		}
	}
	b.eachQueue(add)
	b.eachSystemQueue(add)
	return list
}

// renumber is the change that makes the definitions fit the store. In a cluster it has no queues.
type renumber struct {
	next   uint64 // numbers below next are taken
	queues []renumbered
	lazy   bool // it need not wait for the disk
}

type renumbered struct {
	vhost, name string
	system      bool // name is that of an exchange
	partition   bool
	index       uint64 // of the partition
	number      uint64
}

func (o *renumber) code(c *codec) {
	c.Number(&o.next)
	fields.List(c, &o.queues, func(c *codec, r *renumbered) {
		c.Strings(&r.vhost, &r.name)
		c.Flags(&r.system, &r.partition)
		if r.partition {
			c.Number(&r.index)
		}
		c.Number(&r.number)
	})
}

// do changes queues that have no storage yet: a single node proposes the change before it opens its queues.
func (o *renumber) do(b *Broker, _ changeEnv) error {
	b.logState.next.Store(max(b.logState.next.Load(), o.next))
	var changed []*Queue
	for _, r := range o.queues {
		if q := b.findQueue(r.vhost, r.name, r.system); q != nil {
			if parts := q.Partitions(); r.index < uint64(len(parts)) {
				q = parts[r.index]
			}
			b.logState.unregister(q)
			q.number, changed = r.number, append(changed, q)
		}
	}
	for _, q := range changed { // only now, because a queue may have taken the number of another queue
		b.register(q)
		b.Logs.Define(q.forLogs())
	}
	return nil
}

// findQueue returns a queue or, with system, the queue of an exchange; nil if there is none.
func (b *Broker) findQueue(vhost, name string, system bool) *Queue {
	v := b.find(vhost)
	if v == nil {
		return nil
	}
	if x, ok := v.Table().Exchange(name); system && ok {
		return systemQueueOf(x)
	}
	if t, ok := v.Table().Queue(name); !system && ok {
		return QueueOf(t)
	}
	return nil
}

// forLogs describes q for package logs. It may be called before q is opened.
func (q *Queue) forLogs() logs.Queue {
	transient := !q.target.Durable && q.system == nil
	return logs.Queue{Number: q.number, Owner: q.LogOwner(), Former: q.Past().Former, Transient: transient}
}

func forLogs(queues []*Queue) []logs.Queue {
	list := make([]logs.Queue, len(queues))
	for i, q := range queues {
		list[i] = q.forLogs()
	}
	return list
}

// matchLogs gives each durable queue of a single node the number of the log that it is to open.
func (b *Broker) matchLogs() {
	queues, next := b.withLogs(), b.logState.next.Load()
	slices.SortFunc(queues, func(a, b *Queue) int {
		return cmp.Or(container.CompareBools(a.target.Subscription, b.target.Subscription),
			cmp.Compare(a.number, b.number))
	})
	streamOf := func(i int) uint64 { return streamNumber(queues[i].Config(), queues[i].vhost.Table()) }
	matches, free := b.Logs.Match(forLogs(queues), streamOf, next)
	o := &renumber{next: free}
	for _, m := range matches {
		q := queues[m.Index]
		if m.Returned {
			b.opt.Log.Info("messages returned to their queue", "queue", q.ReadableName())
		}
		index, isPartition := q.PartitionIndex()
		o.queues = append(o.queues, renumbered{
			q.vhost.Name, q.LogOwner().Name, q.system != nil, isPartition, uint64(index), m.Number,
		})
	}
	if free == next && len(matches) == 0 {
		return
	}
	if _, err := propose(b, o, remoteOwner{}); err != nil { // the disk is full; the next start comes to the same result
		o.lazy = true
		propose(b, o, remoteOwner{}) // never fails
	}
}

// streamNumber returns the number of the stream of a subscription; 0 if there is none.
func streamNumber(cfg *queue.Config, t *exchange.Table) uint64 {
	if cfg.Subscribed != nil {
		if stream, err := args.StreamOf(cfg, cfg.Subscribed.Stream, t); err == nil {
			return QueueOf(stream).number
		}
	}
	return 0
}

// resolveUnclaimed calls logs.Manager.ResolveUnclaimed. In a cluster it then skips the numbers that are in use.
func (b *Broker) resolveUnclaimed() {
	free := b.Logs.ResolveUnclaimed(
		func(n uint64) bool { return b.QueueNumbered(mirror.GroupID(n)) != nil },
		func(vhost, name string) bool { return b.findQueue(vhost, name, false) != nil })
	if b.standalone != nil || free == 0 {
		return
	}
	skip := func() error {
		_, err := propose(b, &renumber{next: free}, nil)
		return err
	}
	if skip() != nil {
		b.RetryLater(skip)
	}
}

// OwnerOf returns the queue or exchange that owns the log with the given id. If no definition has that log, the
// subject's File names the log.
func (b *Broker) OwnerOf(log uint64) integrity.Subject {
	switch q := b.queueWithLog(log); {
	case q != nil && q.system != nil:
		return integrity.Subject{VHost: q.vhost.Name, Exchange: q.Config().Name}
	case q != nil:
		return integrity.Subject{VHost: q.vhost.Name, Queue: q.Config().Name}
	}
	if b.Logs.IsQuarantined(log) {
		return integrity.Subject{File: fmt.Sprintf("(quarantined log %d)", log)}
	}
	return integrity.Subject{File: fmt.Sprintf("(log %d, of no durable queue)", log)}
}

// queueWithLog returns the queue that has a log; nil if there is none.
func (b *Broker) queueWithLog(log uint64) *Queue {
	q := b.QueueNumbered(mirror.GroupID(log))
	if q == nil || q.Log() != log {
		q = nil
		find := func(one *Queue) {
			if one.Log() == log {
				q = one
			}
		}
		b.eachQueue(find)
		b.eachSystemQueue(find)
	}
	return q
}

// LogsOf returns the numbers of the logs of the queue with a name, and of the exchange with that name. It returns nil
// if neither has a log that other nodes, or a restart, would find.
func (v *VHost) LogsOf(name string) (logs []uint64) {
	t := v.Table()
	if q, ok := t.Queue(name); ok {
		for part := range QueueOf(q).Parts {
			logs = append(logs, part.Log())
		}
	}
	if x, ok := t.Exchange(name); ok && systemQueueOf(x) != nil {
		logs = append(logs, systemQueueOf(x).Log())
	}
	logs = slices.DeleteFunc(logs, func(n uint64) bool { return n == 0 })
	if len(logs) == 0 {
		return nil
	}
	return logs
}

// NewSave returns the state for saving a RAM node's copy of q.
func (q *Queue) NewSave() logs.Save { return logs.Save{Logs: q.vhost.broker.Logs, Queue: q.forLogs()} }

// DurableLogs returns the queues whose logs survive a restart of all nodes, by number.
func (b *Broker) DurableLogs() map[uint64]*Queue {
	byNumber := map[uint64]*Queue{}
	for _, q := range b.withLogs() {
		if q.system == nil && q.target.Durable && !q.filling.Load() || q.system != nil && q.system.spec.Durable {
			byNumber[q.number] = q
		}
	}
	return byNumber
}
