package broker

import (
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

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
	n := &q.vhost.broker.Totals
	m := q.stats.Load()
	if m == nil {
		version := q.vhost.summaries.versions.Add(1)
		if st := q.Collect(); totals.QueueValues(&st) == (stats.Values{}) && st.Counters.Overtaken == 0 {
			q.summarize(version, &st) // the leader may have changed
			return                    // nothing to count yet
		}
		q.stats.CompareAndSwap(nil, stats.NewMember(totals.ObjectHistory, q.source()))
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
		q.vhost.broker.Totals.Gone(m)
		// A subscription that is deleted with its stream still has messages and consumers, which must leave the totals.
		st := q.StatsSnapshot()
		st.Proxied = true
		q.record(&st)
	}
}

// source returns the function that collects the queue's statistics.
func (q *Queue) source() totals.Source {
	var before totals.RareCounts
	var warnedAt int64 // Unix seconds
	return func() {
		st := q.collect()
		q.record(&st)
		if !q.vhost.broker.Totals.AddRare(q.Config(), &st.Counters, &before) {
			return
		}
		if at := clock.Now().Unix(); at-warnedAt >= skipWarningEvery {
			warnedAt = at
			q.warnOfSkipping(&st.Subscription)
		}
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
	q.countStored(st)
	v := q.Values(st)
	q.vhost.Totals.AddQueue(q.stats.Load(), q.Config().Type, &v)
}

// Statistics returns the present statistics of the queue, whose Stats are st. It does not wait for the queue.
func (q *Queue) Statistics(st *queue.Stats) stats.Snapshot {
	l := stats.Snapshot{Now: q.vhost.broker.Totals.Now()}
	if m := q.stats.Load(); m != nil {
		l = m.Snapshot(l.Now)
	}
	l.Values = totals.QueueValues(st)
	return l
}

// Values is totals.QueueValues for sums. A consumer of a partitioned queue counts only in the first partition.
func (q *Queue) Values(st *queue.Stats) stats.Values {
	v := totals.QueueValues(st)
	if q.partitioning != nil && q.partitioning.index > 0 {
		v[stats.Consumers] = 0
	}
	return v
}
