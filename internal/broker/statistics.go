package broker

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// Duration for which the history of statistics is kept.
const (
	nodeHistory   = 24 * time.Hour // for the node and for vhosts
	objectHistory = time.Hour
)

// statistics has the totals of the node and of each queue type.
//
// Queues and connections count in plain fields of their own, and report that they are active, at most once per round.
// The collector reads the active objects whenever totals are requested, and at the end of each interval. The collector
// adds the changes to the totals of the vhost and the node. So totals are exact, and inactive objects cost nothing.
type statistics struct {
	stats.Collector
	node  *stats.Member
	types [queue.Types]*stats.Member // totals of each queue type

	counts [stats.Fields]atomic.Int64 // counts since the last round; see Count

	overtaken, skipped            atomic.Uint64 // see Missed
	subscriptionSkipped, examined atomic.Uint64 // see QueueCounters

	confirmTimes *stats.Times     // in microseconds
	syncTimes    *stats.Times     // in microseconds
	messageSizes *stats.Histogram // in bytes

	mu        sync.Mutex // guards the fields below
	levels    stats.Values
	protocols []*ProtocolCounters // in the order of their first use
}

func (n *statistics) init(syncTimes *stats.Histogram) {
	n.node = stats.NewMember(nodeHistory, source(n.collect))
	for t := range n.types {
		n.types[t] = stats.NewMember(nodeHistory, nil)
	}
	n.confirmTimes = stats.NewTimes(stats.NewHistogram(
		100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
		5_000_000, 10_000_000,
	), nodeHistory)
	n.syncTimes = stats.NewTimes(syncTimes, nodeHistory)
	// The buckets are those of RabbitMQ.
	n.messageSizes = stats.NewHistogram(100, 1000, 10_000, 100_000, 1_000_000, 10_000_000, 50_000_000, 100_000_000)
	for _, label := range []string{LabelHTTP, LabelAMQP, LabelStream} {
		n.protocol(label)
	}
	n.Advance(clock.Now())
}

// A source is a function that records an object's statistics.
type source func()

// Collect implements stats.Source.
func (f source) Collect(*stats.Collector) { f() }

// Count adds n to a counter of the node that belongs to no queue or connection, such as opened connections or declared
// queues. Count is too slow to be called for each message.
func (b *Broker) Count(f stats.Field, n int64) { b.stats.counts[f].Add(n) }

func (n *statistics) collect() {
	var v stats.Values
	for f := range n.counts {
		v[f] = n.counts[f].Swap(0)
	}
	n.Add(n.node, &v)
}

// Active reports that a connection's statistics have changed, so that they will be collected.
func (b *Broker) Active(m *stats.Member) { b.stats.Active(m) }

// Gone reports that a connection or a channel has ended.
func (b *Broker) Gone(m *stats.Member) { b.stats.Gone(m) }

// Tick returns the current interval of the statistics.
func (b *Broker) Tick() stats.Tick { return b.stats.Now() }

// ConfirmTimes returns the durations between reading a publish and passing its confirm to the writer, in microseconds.
// On each channel one publish at a time is measured.
func (b *Broker) ConfirmTimes() *stats.Times { return b.stats.confirmTimes }

// SyncTimes returns the durations of the message log's syncs, in microseconds.
func (b *Broker) SyncTimes() *stats.Times { return b.stats.syncTimes }

// MessageSizes returns the sizes of published bodies, in bytes.
func (b *Broker) MessageSizes() *stats.Histogram { return b.stats.messageSizes }

// AdvanceStatistics ends an interval of the statistics. internal/node calls it every stats.Interval, with its
// measurements of the process.
func (b *Broker) AdvanceStatistics(now time.Time, levels *stats.Values) {
	n := &b.stats
	n.mu.Lock()
	change := *levels
	for f, v := range n.levels {
		change[f] -= v
	}
	n.levels = *levels
	n.mu.Unlock()
	n.Add(n.node, &change)
	n.Active(n.node)
	n.Sample(n.confirmTimes)
	n.Sample(n.syncTimes)
	n.Collector.Advance(now)
}

// ResetHistory deletes the history of all statistics, but not their present values.
func (b *Broker) ResetHistory() { b.stats.Forget() }

// Statistics returns the node's totals since its start.
func (b *Broker) Statistics() stats.Snapshot {
	b.stats.Active(b.stats.node)
	return b.stats.snapshot(b.stats.node)
}

// StatisticsOfType returns the totals of all queues of a type.
func (b *Broker) StatisticsOfType(t queue.Type) stats.Snapshot {
	return b.stats.snapshot(b.stats.types[t])
}

// Missed counts the messages that consumers of streams have missed, see queue.Counters. Such messages are rare, so the
// counters have no history.
type Missed struct{ Overtaken, Skipped uint64 }

// MissedOf returns the counters of one stream.
func MissedOf(st *queue.Stats) Missed { return Missed{st.Counters.Overtaken, st.Counters.Skipped} }

// Missed returns the totals since the node's start, for the streams that the node has led.
func (b *Broker) Missed() Missed {
	n := &b.stats
	n.Collect()
	return Missed{n.overtaken.Load(), n.skipped.Load()}
}

// QueueCounters are counters of queues without a history.
type QueueCounters struct {
	Skipped  uint64 // messages that subscriptions have missed
	Examined uint64 // evaluations of consumers' selectors
}

// QueueCounters returns the totals since the node's start, for the queues that the node has led.
func (b *Broker) QueueCounters() QueueCounters {
	n := &b.stats
	n.Collect()
	return QueueCounters{n.subscriptionSkipped.Load(), n.examined.Load()}
}

// snapshot collects all changes and returns the statistics of m.
func (n *statistics) snapshot(m *stats.Member) stats.Snapshot {
	n.Collect()
	return m.Snapshot(n.Now())
}

// Statistics returns the vhost's totals since it was opened.
func (v *VHost) Statistics() stats.Snapshot { return v.broker.stats.snapshot(v.stats) }

// Active implements queue.Owner.
func (v *VHost) Active(q *queue.Queue) {
	// A single node has proxies only while it replays its log. beginStandalone may be replacing q at this moment.
	if v.broker.standalone != nil && !q.Leads() {
		return
	}
	if listed := v.listed(q); listed != nil {
		listed.active()
	}
}

func (q *Queue) active() {
	n := &q.vhost.broker.stats
	m := q.stats.Load()
	if m == nil {
		version := q.vhost.summaries.versions.Add(1)
		if st := q.Collect(); QueueValues(&st) == (stats.Values{}) && st.Counters.Overtaken == 0 {
			q.summarize(version, &st) // the leader may have changed
			return                    // nothing to count yet
		}
		q.stats.CompareAndSwap(nil, stats.NewMember(objectHistory, q.source()))
		m = q.stats.Load()
	}
	n.Active(m)
}

// joinStatistics adds a queue that was just opened to the statistics.
func (q *Queue) joinStatistics() {
	q.vhost.summaries.add(q)
	q.collect()
}

// collect is queue.Queue.Collect, and updates the queue's summary.
func (q *Queue) collect() queue.Stats {
	version := q.vhost.summaries.versions.Add(1)
	st := q.Collect()
	q.summarize(version, &st)
	return st
}

// leaveStatistics removes a deleted queue from the statistics, before another queue gets its ID.
func (q *Queue) leaveStatistics() {
	q.vhost.summaries.remove(q)
	if m := q.stats.Load(); m != nil {
		q.vhost.broker.stats.Gone(m)
		// A subscription that is deleted with its stream still has messages and consumers, which must leave the totals.
		st := q.StatsSnapshot()
		st.Proxied = true
		q.record(&st)
	}
}

// source returns the function that collects the queue's statistics.
func (q *Queue) source() source {
	var before struct {
		Missed
		examined uint64
	}
	var warnedAt int64 // Unix seconds
	return func() {
		st, n := q.collect(), &q.vhost.broker.stats
		q.record(&st)
		now := MissedOf(&st)
		n.examined.Add(st.Counters.Examined - before.examined)
		if overtaken := now.Overtaken - before.Overtaken; q.IsStream() {
			n.overtaken.Add(overtaken)
			n.skipped.Add(now.Skipped - before.Skipped)
		} else if overtaken > 0 && q.Config().Subscribed != nil {
			n.subscriptionSkipped.Add(overtaken)
			if at := clock.Now().Unix(); at-warnedAt >= skipWarningEvery {
				warnedAt = at
				q.warnOfSkipping(&st.Subscription)
			}
		}
		before.Missed, before.examined = now, st.Counters.Examined
	}
}

// skipWarningEvery is the least time between two warnings about one subscription, in seconds.
const skipWarningEvery = 60

func (q *Queue) warnOfSkipping(s *queue.SubscriptionStats) {
	cfg := q.Config()
	q.vhost.broker.opt.Log.Warn("subscription skips messages that its stream no longer has", "queue", cfg.Name,
		"vhost", cfg.VHost, "stream", cfg.Subscribed.Stream, "offset", s.Offset, "skipped_total", s.Skipped)
}

// record records the queue's statistics.
func (q *Queue) record(st *queue.Stats) {
	n := &q.vhost.broker.stats
	q.countStored(st)
	v := q.Values(st)
	change := n.Set(q.stats.Load(), &v)
	n.Add(n.types[q.Config().Type], &change)
	change[stats.Publish] = 0 // already counted by the connections

	// Only the stream protocol reads a stream without acknowledgements.
	if sent := change[stats.DeliverNoAck]; sent != 0 && q.IsStream() {
		q.vhost.SumFor(n.protocol(LabelStream), &stats.Values{stats.DeliverNoAck: sent})
		change[stats.DeliverNoAck] = 0
	}
	q.vhost.sum(&change)
}

// Statistics returns the present statistics of the queue. It does not wait for the queue.
func (q *Queue) Statistics() stats.Snapshot {
	st := q.StatsSnapshot()
	return q.StatisticsFrom(&st)
}

// StatisticsFrom does the same as Statistics, for callers that already have the queue's Stats.
func (q *Queue) StatisticsFrom(st *queue.Stats) stats.Snapshot {
	l := stats.Snapshot{Now: q.vhost.broker.stats.Now()}
	if m := q.stats.Load(); m != nil {
		l = m.Snapshot(l.Now)
	}
	l.Values = QueueValues(st)
	return l
}

// Capacity returns the share of the last interval in which a consumer could accept messages, RabbitMQ's
// consumer_capacity. l and st must belong to the same queue.
func Capacity(l *stats.Snapshot, st *queue.Stats) float64 {
	if st.Consumers == 0 {
		return 0
	}
	return capacity(&l.Change, st.Open)
}

// capacity is Capacity for a queue with consumers. change is that of the last interval.
func capacity(change *stats.Values, open bool) float64 {
	switch {
	case *change != stats.Values{}: // there was some activity
		return min(1, float64(change[stats.OpenTime])/float64(stats.Interval.Milliseconds()))
	case open:
		return 1
	}
	return 0
}

// Values is QueueValues for totals. A consumer of a partitioned queue counts only in the first partition.
func (q *Queue) Values(st *queue.Stats) stats.Values {
	v := QueueValues(st)
	if q.partitioning != nil && q.partitioning.parts[0] != q {
		v[stats.Consumers] = 0
	}
	return v
}

// QueueValues converts the Stats of a queue to the fields of package stats.
func QueueValues(st *queue.Stats) stats.Values {
	c := &st.Counters
	v := stats.Values{
		stats.Publish: int64(c.Published), stats.Duplicates: int64(c.Duplicates),
		stats.Deliver: int64(c.Delivered), stats.DeliverNoAck: int64(c.DeliveredNoAck),
		stats.Get: int64(c.Got), stats.GetNoAck: int64(c.GotNoAck), stats.GetEmpty: int64(c.GotEmpty),
		stats.Redeliver: int64(c.Redelivered), stats.Ack: int64(c.Acked),
		stats.DiskReads: int64(c.DiskReads), stats.DiskWrites: int64(c.DiskWrites),
		stats.Ready: int64(st.Ready), stats.Unacked: int64(st.Unacked), stats.Consumers: int64(st.Consumers),
		stats.ReadyBytes: st.ReadyBytes, stats.UnackedBytes: st.UnackedBytes, stats.DiskBytes: st.DiskBytes,
		stats.InMemory: int64(st.InMemory), stats.InMemoryBytes: st.InMemoryBytes,
		stats.OpenTime: st.OpenFor.Milliseconds(),
	}
	v[stats.ReadyBytes] -= st.Stream.Bytes // as in RabbitMQ, streams do not count as ready bytes
	if st.Proxied {                        // counted by the node that leads the queue
		v[stats.Ready], v[stats.Unacked], v[stats.Consumers], v[stats.ReadyBytes], v[stats.UnackedBytes] = 0, 0, 0, 0, 0
		v[stats.InMemory], v[stats.InMemoryBytes], v[stats.DiskBytes] = 0, 0, 0
	}
	if st.Stream.Next > 0 {
		v[stats.Retained] = v[stats.Ready]
	}
	for i := range queue.Reasons { // the fields are in the order of queue.Reasons
		v[int(stats.LetteredRejected)+i], v[int(stats.DroppedRejected)+i] = int64(c.Lettered[i]), int64(c.Dropped[i])
	}
	return v
}
