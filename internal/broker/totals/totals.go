// Package totals adds up what queues, exchanges and connections count, by queue type, protocol, vhost and node.
// Package stats has the collector and the history.
package totals

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// Durations for which the history of statistics is kept.
const (
	nodeHistory   = 24 * time.Hour // for the node and for vhosts
	ObjectHistory = time.Hour
)

// A Node has the totals of the node and of each queue type.
//
// Queues and connections count in plain fields of their own, and report that they are active, at most once per round.
// The collector reads the active objects whenever totals are requested, and at the end of each interval. The collector
// adds the changes to the totals of the vhost and the node. So totals are exact, and inactive objects cost nothing.
type Node struct {
	stats.Collector
	node  *stats.Member
	types [queue.Types]*stats.Member // totals of each queue type

	counts [stats.Fields]atomic.Int64 // counts since the last round; see Count

	overtaken, skipped, subscriptionSkipped, examined atomic.Uint64 // see Rare

	// ConfirmTimes are the durations between reading a publish and passing its confirm to the writer, in microseconds.
	// On each channel one publish at a time is measured.
	ConfirmTimes *stats.Times
	SyncTimes    *stats.Times     // of the message log, in microseconds
	MessageSizes *stats.Histogram // of published bodies, in bytes

	mu        sync.Mutex // guards the fields below
	levels    stats.Values
	protocols []*ProtocolCounters // in the order of their first use
}

// Init prepares n for use.
func (n *Node) Init(syncTimes *stats.Histogram) {
	n.node = stats.NewMember(nodeHistory, Source(n.collect))
	for t := range n.types {
		n.types[t] = stats.NewMember(nodeHistory, nil)
	}
	n.ConfirmTimes = stats.NewTimes(stats.NewHistogram(
		100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
		5_000_000, 10_000_000,
	), nodeHistory)
	n.SyncTimes = stats.NewTimes(syncTimes, nodeHistory)
	// The buckets are those of RabbitMQ.
	n.MessageSizes = stats.NewHistogram(100, 1000, 10_000, 100_000, 1_000_000, 10_000_000, 50_000_000, 100_000_000)
	for _, label := range []string{LabelHTTP, LabelAMQP, LabelStream} {
		n.Protocol(label)
	}
	n.Advance(clock.Now())
}

// A Source is a function that records an object's statistics.
type Source func()

// Collect implements stats.Source.
func (f Source) Collect(*stats.Collector) { f() }

// Count adds to a counter of the node that belongs to no queue or connection, such as opened connections or declared
// queues. Count is too slow to be called for each message.
func (n *Node) Count(f stats.Field, more int64) { n.counts[f].Add(more) }

func (n *Node) collect() {
	var v stats.Values
	for f := range n.counts {
		v[f] = n.counts[f].Swap(0)
	}
	n.Add(n.node, &v)
}

// EndInterval ends an interval of the statistics. internal/node calls it every stats.Interval, with its
// measurements of the process.
func (n *Node) EndInterval(now time.Time, levels *stats.Values) {
	n.mu.Lock()
	change := *levels
	for f, v := range n.levels {
		change[f] -= v
	}
	n.levels = *levels
	n.mu.Unlock()
	n.Add(n.node, &change)
	n.Active(n.node)
	n.Sample(n.ConfirmTimes)
	n.Sample(n.SyncTimes)
	n.Advance(now)
}

// Snapshot returns the node's totals since its start.
func (n *Node) Snapshot() stats.Snapshot {
	n.Active(n.node)
	return n.snapshot(n.node)
}

// OfType returns the totals of all queues of a type.
func (n *Node) OfType(t queue.Type) stats.Snapshot {
	return n.snapshot(n.types[t])
}

// Rare are the counters of queues that have no history, because their events are rare.
type Rare struct {
	Overtaken, Skipped  uint64 // messages that consumers of streams have missed, see queue.Counters
	SubscriptionSkipped uint64 // messages that subscriptions have missed
	Examined            uint64 // evaluations of consumers' selectors
}

// Rare returns the totals since the node's start, for the queues that the node has led.
func (n *Node) Rare() Rare {
	n.Collect()
	return Rare{n.overtaken.Load(), n.skipped.Load(), n.subscriptionSkipped.Load(), n.examined.Load()}
}

// snapshot collects all changes and returns the statistics of m.
func (n *Node) snapshot(m *stats.Member) stats.Snapshot {
	n.Collect()
	return m.Snapshot(n.Now())
}

// A VHost has the totals of a vhost, and the counters of its exchanges.
type VHost struct {
	totals *Node
	member *stats.Member

	mu        sync.Mutex               // guards the fields below
	exchanges map[string]*Exchange     // those that have received messages
	traffic   map[string]*stats.Member // by the protocol's label
}

// NewVHost returns the statistics for a new vhost.
func (n *Node) NewVHost() *VHost {
	return &VHost{totals: n, member: stats.NewMember(nodeHistory, nil), exchanges: map[string]*Exchange{}}
}

// Snapshot returns the vhost's totals since it was opened.
func (v *VHost) Snapshot() stats.Snapshot { return v.totals.snapshot(v.member) }
