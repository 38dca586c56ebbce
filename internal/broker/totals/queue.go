package totals

import (
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// Capacity returns the share of the last interval in which a consumer could accept messages, RabbitMQ's
// consumer_capacity. l and st must belong to the same queue.
func Capacity(l *stats.Snapshot, st *queue.Stats) float64 {
	if st.Consumers == 0 {
		return 0
	}
	return CapacityIn(&l.Change, st.Open)
}

// CapacityIn is Capacity for a queue with consumers. change is that of the last interval.
func CapacityIn(change *stats.Values, open bool) float64 {
	switch {
	case *change != stats.Values{}: // there was some activity
		return min(1, float64(change[stats.OpenTime])/float64(stats.Interval.Milliseconds()))
	case open:
		return 1
	}
	return 0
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
		v[int(stats.DeadLetteredRejected)+i], v[int(stats.DroppedRejected)+i] = int64(c.DeadLettered[i]),
			int64(c.Dropped[i])
	}
	return v
}

// AddQueue records the values of a queue of a type, whose history is in m.
func (v *VHost) AddQueue(m *stats.Member, t queue.Type, values *stats.Values) {
	n := v.totals
	change := n.Set(m, values)
	n.Add(n.types[t], &change)
	change[stats.Publish] = 0 // already counted by the connections
	// Only whole chunks of a stream are read without acknowledgements.
	if sent := change[stats.DeliverNoAck]; sent != 0 && t == queue.Stream {
		v.SumFor(n.Protocol(LabelStream), &stats.Values{stats.DeliverNoAck: sent})
		change[stats.DeliverNoAck] = 0
	}
	v.sum(&change)
}

// RareCounts are the counters of a queue for Rare, as of the last call of AddRare.
type RareCounts struct{ overtaken, skipped, examined uint64 }

// AddRare adds what a queue has counted since before, and updates before. It reports whether the queue is a
// subscription that has missed messages meanwhile.
func (n *Node) AddRare(cfg *queue.Config, c *queue.Counters, before *RareCounts) (skips bool) {
	n.examined.Add(c.Examined - before.examined)
	overtaken := c.Overtaken - before.overtaken
	if cfg.Type == queue.Stream {
		n.overtaken.Add(overtaken)
		n.skipped.Add(c.Skipped - before.skipped)
	} else if cfg.Subscribed != nil {
		n.subscriptionSkipped.Add(overtaken)
		skips = overtaken > 0
	}
	*before = RareCounts{c.Overtaken, c.Skipped, c.Examined}
	return skips
}

// PlainQueues are the totals of the plain queues that a node leads. A plain queue is short, and is neither a stream,
// a subscription nor a partition. It has no keys, ids, producers, kept messages or waiting dead letters.
type PlainQueues struct {
	Count           int
	Oldest          int64   // the earliest queue.Stats.Oldest; 0: no message waits
	Capacity        float64 // see Capacity
	Persistent      int     // see queue.Queue.Persistent
	PersistentBytes int64
}
