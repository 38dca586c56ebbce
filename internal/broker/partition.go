package broker

import (
	"cmp"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/queue"
)

// A partitioned queue is one name for several queues, whose leaders are on different nodes. The vhost's table has a
// Queue for the whole. The whole has the name, the bindings and the policies, but no log, no leader and no statistics.
// Each partition is a Queue that is not in the table, and has all the rest.
//
// The whole embeds the queue.Queue of its first partition, for Config. The methods in this file replace the embedded
// methods that concern all partitions. Messages go to PartitionFor, and any code about logs or leaders ranges over
// Parts.

// partitioning is the state that a partitioned queue and its partitions share.
type partitioning struct {
	whole    *Queue
	parts    []*Queue                       // by index
	grouping atomic.Pointer[queue.Grouping] // see args.Resolved.Keys
}

// IsPartitioned reports whether q is a partitioned queue as a whole.
func (q *Queue) IsPartitioned() bool { return q.partitioning != nil && q.partitioning.whole == q }

// Partitions returns the partitions of q, by index; nil unless q IsPartitioned. The caller must not change the result.
func (q *Queue) Partitions() []*Queue {
	if !q.IsPartitioned() {
		return nil
	}
	return q.partitioning.parts
}

// PartitionIndex returns the index of a partition. ok is false for other queues.
func (q *Queue) PartitionIndex() (index int, ok bool) {
	if q.partitioning == nil {
		return 0, false
	}
	index = slices.Index(q.partitioning.parts, q)
	return max(index, 0), index >= 0
}

// Parts yields the queues that hold the messages of q: its partitions, or else q itself.
func (q *Queue) Parts(yield func(*Queue) bool) {
	if !q.IsPartitioned() {
		yield(q)
		return
	}
	for _, part := range q.partitioning.parts {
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
	if !s.Partitioned {
		return 0
	}
	return args.PartitionCount(s.Args)
}

// allocatePartitions gives the new queue q its partitions. numbers has their numbers; nil takes the next numbers.
func (q *Queue) allocatePartitions(cfg *queue.Config, numbers []uint64) {
	v := q.vhost
	q.partitioning = &partitioning{whole: q, parts: make([]*Queue, cfg.Partitions)}
	for i := range q.partitioning.parts {
		part := &Queue{vhost: v, target: q.target, partitioning: q.partitioning}
		part.target.ID, part.target.Value = v.newID(), part
		if numbers != nil {
			part.number = numbers[i]
		} else {
			part.number = v.broker.nextNumber()
		}
		q.partitioning.parts[i] = part
	}
}

// openPartitions is open for a partitioned queue.
func (q *Queue) openPartitions(cfg queue.Config) {
	for i, part := range q.partitioning.parts {
		cfg.Partition = uint8(i)
		part.open(&cfg, nil)
	}
	first := q.partitioning.parts[0]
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
// until a leader moves. PartitionFor takes no lock.
func (q *Queue) PartitionFor(m *amqp.Message, publisher uint32) *queue.Queue {
	if q.partitioning == nil { // apart from the rest, so that the compiler inlines it
		return q.Queue
	}
	return q.partitioning.choose(m, publisher)
}

func (p *partitioning) choose(m *amqp.Message, publisher uint32) *queue.Queue {
	if i, ok := queue.PartitionOf(m, p.grouping.Load(), len(p.parts)); ok {
		return p.parts[i].Queue
	}
	var local [args.PartitionsMax]uint8
	n := uint32(0)
	for i, part := range p.parts {
		if part.Leads() {
			local[n] = uint8(i)
			n++
		}
	}
	if n == 0 {
		return p.parts[publisher%uint32(len(p.parts))].Queue
	}
	return p.parts[local[publisher%n]].Queue
}

// A partitionState is the result of queue.Queue.Touch for a partition.
type partitionState struct {
	queue  *queue.Queue
	stats  queue.Stats
	exists bool
	err    error
}

// states asks the leaders of all partitions, at the same time.
func (p *partitioning) states() []partitionState {
	states := make([]partitionState, len(p.parts))
	var asking sync.WaitGroup
	for i, part := range p.parts {
		s := &states[i]
		s.queue = part.Queue
		ask := func() { s.stats, s.exists, s.err = s.queue.Touch() }
		if part.vhost.broker.standalone != nil {
			ask()
		} else {
			asking.Go(ask)
		}
	}
	asking.Wait()
	return states
}

// touch is queue.Queue.Touch for all partitions. Of the statistics it has only what queue.Stats.AddPartition adds.
func (p *partitioning) touch() (sum queue.Stats, ok bool, err error) {
	ok = true
	for _, s := range p.states() {
		sum.AddPartition(&s.stats)
		ok, err = ok && s.exists, cmp.Or(err, s.err)
	}
	return sum, ok, err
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

// Get does the same as queue.Queue.Get. A partitioned queue tries the partition with the oldest message first. It
// reports the failure of a partition only if no other partition has a message.
func (q *Queue) Get(sess queue.Session, noAck bool) (got bool, err error) {
	if !q.IsPartitioned() {
		return q.Queue.Get(sess, noAck)
	}
	states, ready := q.partitioning.states(), 0
	for i := range states {
		ready, err = ready+states[i].stats.Ready, cmp.Or(err, states[i].err)
	}
	slices.SortStableFunc(states, func(a, b partitionState) int {
		return cmp.Or(min(b.stats.Ready, 1)-min(a.stats.Ready, 1), cmp.Compare(a.stats.Oldest, b.stats.Oldest))
	})
	for i := range states {
		s := &states[i]
		if s.err != nil || i > 0 && s.stats.Ready == 0 { // the first is asked in any case, for its errors
			continue
		}
		got, failure := s.queue.GetFromPartition(sess, noAck, ready-s.stats.Ready)
		if got {
			return true, nil
		}
		err = cmp.Or(err, failure)
	}
	return false, err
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
	st, _, err := q.partitioning.touch()
	if err != nil {
		return 0, err
	}
	return st.Ready, v.remove(q, o)
}
