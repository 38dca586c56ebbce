package broker

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/partitions"
	"github.com/warrenmq/warren/queue"
)

// A partitioned queue is one name for several queues, whose leaders are on different nodes. The vhost's table has a
// Queue for the whole. The whole has the name, the bindings and the policies, but no log, no leader and no statistics.
// Each partition is a Queue that is not in the table, and has all the rest.
//
// The whole embeds the queue.Queue of its first partition, for Config. The methods in this file replace the embedded
// methods that concern all partitions. Messages go to PartitionFor, and any code about logs or leaders ranges over
// Parts.

// partitioning is the place of a Queue in a partitioned queue.
type partitioning struct {
	*partitioned
	index  int    // of the partition; 0 for the whole
	stream string // that the partition of a subscription reads
}

// partitioned is the state that a partitioned queue and its partitions share.
type partitioned struct {
	whole    *Queue
	list     atomic.Pointer[partitionList]
	grouping atomic.Pointer[queue.Grouping] // see args.Resolved.Keys
}

// A partitionList is one version of the partitions. Only the list of a subscription is ever replaced, by a longer one.
type partitionList struct {
	parts    []*Queue // by index
	current  context.Context
	outdated context.CancelFunc
}

func (p *partitioned) parts() []*Queue { return p.list.Load().parts }

func (p *partitioned) setParts(parts []*Queue) {
	next := &partitionList{parts: parts}
	next.current, next.outdated = context.WithCancel(context.Background())
	if old := p.list.Swap(next); old != nil {
		old.outdated()
	}
}

// IsPartitioned reports whether q is a partitioned queue as a whole.
func (q *Queue) IsPartitioned() bool { return q.partitioning != nil && q.partitioning.whole == q }

// Partitions returns the partitions of q, by index; nil unless q IsPartitioned. The caller must not change the result.
func (q *Queue) Partitions() []*Queue {
	if !q.IsPartitioned() {
		return nil
	}
	return q.partitioning.parts()
}

// WatchPartitions returns the partitions of q, which IsPartitioned, and a context that ends when q has more.
func (q *Queue) WatchPartitions() ([]*Queue, context.Context) {
	list := q.partitioning.list.Load()
	return list.parts, list.current
}

// PartitionIndex returns the index of a partition. ok is false for other queues.
func (q *Queue) PartitionIndex() (index int, ok bool) {
	if q.partitioning == nil || q.IsPartitioned() {
		return 0, false
	}
	return q.partitioning.index, true
}

// Parts yields the queues that hold the messages of q: its partitions, or else q itself.
func (q *Queue) Parts(yield func(*Queue) bool) {
	if !q.IsPartitioned() {
		yield(q)
		return
	}
	for _, part := range q.Partitions() {
		if !yield(part) {
			return
		}
	}
}

// QueueParts yields the Parts of all queues in the vhost's table, in no particular order.
func (v *VHost) QueueParts() iter.Seq[*Queue] {
	return func(yield func(*Queue) bool) {
		for entry := range v.Table().Queues() {
			for part := range QueueOf(entry).Parts {
				if !yield(part) {
					return
				}
			}
		}
	}
}

// partition makes s a partitioned queue if its arguments say so. The error is for the client.
func (v *VHost) partition(s *QueueSpec) error {
	cfg := configOf(v.Name, *s)
	if err := args.CheckPartitions(&cfg); err != nil {
		return err
	}
	s.Partitioned = args.PartitionCount(s.Args) > 1
	return nil
}

// partitionCount returns the number of partitions; 0 unless the queue is partitioned.
func (s *QueueSpec) partitionCount() int {
	if !s.Partitioned || s.Streams != nil {
		return len(s.Streams)
	}
	return args.PartitionCount(s.Args)
}

// allocatePartitions returns the partitions that q lacks for cfg. numbers has their numbers; nil takes the next ones.
func (q *Queue) allocatePartitions(cfg *queue.Config, have int, numbers []uint64) (added []*Queue) {
	for i := have; i < int(cfg.Partitions); i++ {
		part := &Queue{vhost: q.vhost, target: q.target, partitioning: &partitioning{q.partitioning.partitioned, i, ""}}
		part.target.ID, part.target.Value = q.vhost.newID(), part
		if cfg.Subscribed != nil {
			part.partitioning.stream = cfg.Subscribed.All[i].Stream
		}
		if numbers != nil {
			part.number = numbers[i]
		} else {
			part.number = q.vhost.broker.nextNumber()
		}
		added = append(added, part)
	}
	return added
}

// ownConfig returns the configuration of q, which is one of the Parts of the queue with cfg.
func (q *Queue) ownConfig(cfg queue.Config) queue.Config {
	index, isPartition := q.PartitionIndex()
	cfg.Partition = uint16(index)
	if isPartition && cfg.Subscribed != nil {
		own := *cfg.Subscribed
		own.Stream, own.Start, cfg.Subscribed = own.All[index].Stream, own.All[index].Start, &own
	}
	return cfg
}

// openPartitions is open for a partitioned queue.
func (q *Queue) openPartitions(cfg queue.Config, table *exchange.Table) {
	for part := range q.Parts {
		part.open(new(part.ownConfig(cfg)), table)
	}
	first := q.Partitions()[0]
	q.Queue = first.Queue
	q.policy.Store(first.Effective())
	q.partitioning.grouping.Store(new(q.Resolved().Keys()))
}

// releaseIDs makes the IDs of a queue that has left the table available again.
func (q *Queue) releaseIDs() {
	v := q.vhost
	v.ids = append(v.ids, q.target.ID)
	for _, part := range q.Partitions() {
		v.ids = append(v.ids, part.target.ID)
	}
}

// PartitionFor returns the queue that gets m if m is routed to q. A message without a key or an id goes to a partition
// that this node leads, if there is one. Such messages with the same publisher, which is any number, share a partition
// until a leader moves. A subscription takes back only its own messages, which name their stream. PartitionFor takes no
// lock.
func (q *Queue) PartitionFor(m *amqp.Message, publisher uint32) *queue.Queue {
	if q.partitioning == nil { // apart from the rest, so that the compiler inlines it
		return q.Queue
	}
	return q.partitioning.choose(m, publisher)
}

func (p *partitioning) choose(m *amqp.Message, publisher uint32) *queue.Queue {
	parts := p.parts()
	if p.whole.target.Subscription {
		stream := amqp.StringView(amqp.Headers(m.Header).Text(queue.PartitionHeader, nil))
		i := slices.IndexFunc(parts, func(q *Queue) bool { return q.partitioning.stream == stream })
		return parts[max(i, 0)].Queue
	}
	if i, ok := queue.PartitionOf(m, p.grouping.Load(), len(parts)); ok {
		return parts[i].Queue
	}
	var local [args.PartitionsMax]uint8
	n := uint32(0)
	for i, part := range parts {
		if part.Leads() {
			local[n] = uint8(i)
			n++
		}
	}
	if n == 0 {
		return parts[publisher%uint32(len(parts))].Queue
	}
	return parts[local[publisher%n]].Queue
}

// StatsSnapshot does the same as queue.Queue.StatsSnapshot. For a partitioned queue it covers the partitions that this
// node leads, with what queue.Stats.AddPartition adds.
func (q *Queue) StatsSnapshot() queue.Stats {
	if !q.IsPartitioned() {
		return q.Queue.StatsSnapshot()
	}
	sum := queue.Stats{Proxied: true}
	for part := range q.Parts {
		if st := part.Queue.StatsSnapshot(); st.Proxied {
			sum.Consumers = max(sum.Consumers, st.Consumers)
		} else {
			sum.AddPartition(&st)
			sum.Proxied = false
		}
	}
	return sum
}

// Get does the same as queue.Queue.Get, for all Parts.
func (q *Queue) Get(sess queue.Session, noAck bool) (got bool, err error) {
	if !q.IsPartitioned() {
		return q.Queue.Get(sess, noAck)
	}
	return partitions.Get(q.partitioning.ask(), sess, noAck)
}

// ask asks the leaders of all partitions for their states.
func (p *partitioning) ask() []partitions.State {
	var list []*queue.Queue
	for _, part := range p.parts() {
		list = append(list, part.Queue)
	}
	return partitions.Ask(list, p.whole.vhost.broker.standalone == nil)
}

// Purge does the same as queue.Queue.Purge. If a partition fails, the other partitions are still purged.
func (q *Queue) Purge() (total int, err error) {
	for part := range q.Parts {
		n, failure := part.Queue.Purge()
		total, err = total+n, cmp.Or(err, failure)
	}
	return total, err
}

// Leave does the same as queue.Queue.Leave, for all Parts.
func (q *Queue) Leave(sess queue.Session) (last bool) { return q.leaveAll(sess, (*queue.Queue).Leave) }

// Release does the same as queue.Queue.Release, for all Parts.
func (q *Queue) Release(sess queue.Session) (last bool) {
	return q.leaveAll(sess, (*queue.Queue).Release)
}

// Interrupt does the same as queue.Queue.Interrupt, for all Parts.
func (q *Queue) Interrupt(sess queue.Session) (last bool) {
	return q.leaveAll(sess, (*queue.Queue).Interrupt)
}

// leaveAll leaves the first partition last. Consumers join that partition first, so it decides about exclusive access.
func (q *Queue) leaveAll(sess queue.Session, leave func(*queue.Queue, queue.Session) bool) (last bool) {
	for i, part := range slices.Backward(q.Partitions()) {
		if i > 0 {
			leave(part.Queue, sess)
		}
	}
	return leave(q.Queue, sess)
}

// Recover does the same as queue.Queue.Recover, for all Parts.
func (q *Queue) Recover(sess queue.Session) {
	for part := range q.Parts {
		part.Queue.Recover(sess)
	}
}

// deletePartitioned is DeleteQueue for a partitioned queue. The definition goes first and takes all partitions along,
// so no failure leaves a part of the queue. Conditions are refused, because no one leader could check them and delete
// in one step.
func (v *VHost) deletePartitioned(q *Queue, conditional bool, o Owner) (ready int, err error) {
	if conditional {
		return 0, amqp.Errorf(amqp.PreconditionFailed,
			"cannot delete %s: a partitioned queue supports neither if-unused nor if-empty", q.Config())
	}
	st, _, err := partitions.Sum(q.partitioning.ask())
	if err != nil {
		return 0, err
	}
	return st.Ready, v.remove(q, o)
}
