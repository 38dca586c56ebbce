package broker

import (
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// Some totals are no sums of counters: the oldest message, for example, or the consumers' capacity. Reading them from a
// queue takes a dozen cache misses, which is a second for 100,000 queues. So whoever collects the statistics of an
// active queue leaves a summary in an array, and totals are computed from that array.

// A summary is the state of a queue at its last collection.
type summary struct {
	queue   *Queue // nil if no queue has the ID
	version uint64 // see summaries.versions
	kind    summaryKind

	// Only for a plain queue:
	hasConsumers, open bool
	at                 stats.Tick // of the collection
	oldest             int64      // see queue.Stats.Oldest
	persistent         int        // see queue.Queue.Persistent
	persistentBytes    int64
}

type summaryKind uint8

const (
	notLed   summaryKind = iota // no queue, or a queue that counts on another node
	plain                       // the summary has all that totals need
	notPlain                    // the queue itself has to be read
)

// plainMessagesMax is the most messages of a plain queue. Counting the persistent messages of a longer queue would slow
// down each collection.
const plainMessagesMax = 1024

// summaries has a summary of each queue in a vhost's table.
type summaries struct {
	// versions orders concurrent collections of one queue. A collection takes its version before it reads the queue,
	// and each later change causes another collection. So the highest version has the latest state.
	versions atomic.Uint64

	mu   sync.Mutex // guards byID
	byID []summary  // by exchange.Queue.ID
}

// add makes room for the summary of q.
func (s *summaries) add(q *Queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for int(q.target.ID) >= len(s.byID) {
		s.byID = append(s.byID, summary{})
	}
	s.byID[q.target.ID] = summary{queue: q}
}

// remove removes the summary of q, which must still have its ID.
func (s *summaries) remove(q *Queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if int(q.target.ID) < len(s.byID) {
		s.byID[q.target.ID] = summary{}
	}
}

// set stores a summary, unless a newer summary is stored or the queue is removed.
func (s *summaries) set(to summary) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := &s.byID[to.queue.target.ID]; old.queue == to.queue && old.version < to.version {
		*old = to
	}
}

// copyFrom copies the summaries from an ID on to buf, and returns the filled part of buf.
func (s *summaries) copyFrom(id int, buf []summary) []summary {
	s.mu.Lock()
	defer s.mu.Unlock()
	return buf[:copy(buf, s.byID[min(id, len(s.byID)):])]
}

// summarize stores the summary of q. The caller has taken version before it has read st.
func (q *Queue) summarize(version uint64, st *queue.Stats) {
	s := summary{queue: q, version: version}
	switch {
	case q.target.Stream: // its consumers may be on this node, whichever node leads it
		s.kind = notPlain
	case st.Proxied:
	case q.target.Subscription, q.partitioning != nil, st.Ready+st.Unacked > plainMessagesMax,
		st.Keys+st.HeldBack+st.IDs+st.Producers+st.Kept+st.DeadLetters.Waiting > 0:
		s.kind = notPlain
	default:
		s.kind, s.oldest = plain, st.Oldest
		s.hasConsumers, s.open, s.at = st.Consumers > 0, st.Open, q.vhost.broker.Totals.Now()
		if st.Counters.Published > 0 || st.DiskBytes > 0 {
			s.persistent, s.persistentBytes = q.Persistent()
		}
	}
	q.vhost.summaries.set(s)
}

// capacity is Capacity for a plain queue.
func (s *summary) capacity(now stats.Tick) float64 {
	if !s.hasConsumers {
		return 0
	}
	var change stats.Values
	if now <= s.at+1 { // otherwise the queue was idle in the last interval
		if m := s.queue.stats.Load(); m != nil {
			change = m.LastInterval(now)
		}
	}
	return totals.CapacityIn(&change, s.open)
}

// SumQueues returns the totals of the plain queues without reading these queues. SumQueues calls other for each stream,
// and for each other queue that the node leads.
func (b *Broker) SumQueues(other func(*Queue)) (sum totals.PlainQueues) {
	b.Totals.Collect()
	now, buf := b.Totals.Now(), make([]summary, 256)
	for _, v := range b.VHosts() {
		for id, more := 0, true; more; id += len(buf) {
			some := v.summaries.copyFrom(id, buf)
			more = len(some) == len(buf)
			for i := range some {
				switch s := &some[i]; s.kind {
				case plain:
					s.addTo(&sum, now)
				case notPlain:
					other(s.queue)
				}
			}
		}
	}
	return sum
}

func (s *summary) addTo(p *totals.PlainQueues, now stats.Tick) {
	p.Count++
	p.Oldest = clock.Sooner(p.Oldest, s.oldest)
	p.Capacity += s.capacity(now)
	p.Persistent += s.persistent
	p.PersistentBytes += s.persistentBytes
}
