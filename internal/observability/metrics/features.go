package metrics

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// Only the queues, exchanges and vhosts that use order by key, deduplication or transactional messages have series
// about these features. So the features cost other users nothing in Prometheus.

func isGrouped(r *row) bool { return r.queue.Resolved().Grouping() != queue.Grouping{} }

func deduplicates(r *row) bool { return r.kind != queue.Stream && r.queue.Resolved().Deduplicates() }

func hasProducers(r *row) bool { return r.stats.Producers > 0 }

var keyAndIDFamilies = []family{
	{own: true, name: "queue_keys", kind: Gauge, help: "Keys in use in queues with order by key.",
		summed: true, only: isGrouped, each: func(r *row) float64 { return float64(r.stats.Keys) }},
	{own: true, name: "queue_messages_held_back", kind: Gauge,
		help:   "Ready messages that were found to wait for earlier ones of their keys.",
		summed: true, only: isGrouped, each: func(r *row) float64 { return float64(r.stats.HeldBack) }},
	{own: true, name: "queue_deduplication_ids", kind: Gauge, help: "Ids that queues know for deduplication.",
		summed: true, only: deduplicates, each: func(r *row) float64 { return float64(r.stats.IDs) }},
	{own: true, name: "queue_deduplication_producers", kind: Gauge,
		help:   "Producers whose sequence numbers queues know.",
		summed: true, only: hasProducers, each: func(r *row) float64 { return float64(r.stats.Producers) }},
	{own: true, name: "queue_duplicates_total", kind: Counter, help: "Messages that queues left out as duplicates.",
		field: stats.Duplicates,
		only:  func(r *row) bool { return r.Values[stats.Duplicates] > 0 || hasProducers(r) || deduplicates(r) }},
}

var exchangeFamilies = []family{
	{own: true, name: "exchange_deduplication_ids", kind: Gauge, noTotal: true,
		help: "Ids that an x-message-deduplication exchange knows.",
		only: func(r *row) bool { return r.exchange.deduplicates },
		each: func(r *row) float64 { return float64(r.exchange.ids) }},
	{own: true, name: "exchange_duplicates_total", kind: Counter, noTotal: true,
		help:  "Messages that an x-message-deduplication exchange left out as duplicates.",
		field: stats.Duplicates, only: func(r *row) bool { return r.exchange.deduplicates }},
	{own: true, name: "exchange_delayed_dropped_total", kind: Counter,
		help:  "Due messages of delayed exchanges that had no destination, or that a destination did not get.",
		field: stats.DelayedDropped, only: func(r *row) bool { return r.exchange.delays },
		each: func(r *row) float64 { return float64(r.exchange.dropped) }},
}

// transactions writes the metrics of transactional messages. In a cluster the values of all nodes add up.
func transactions(p *Page, vhosts []*broker.VHost) {
	type figures struct {
		queue.TransactionStats
		vhost string
	}
	var all []figures
	for _, v := range vhosts {
		if v.TransactionQueue() != nil {
			all = append(all, figures{v.TransactionStats(), v.Name})
		}
	}
	write := func(name, kind, help string, value func(*figures) float64) {
		p.Family("warren_transactions_"+name, kind, help)
		for i := range all {
			p.Labelled(value(&all[i]), "vhost", all[i].vhost)
		}
	}
	write("undecided", Gauge, "Transactions that wait for a decision.",
		func(f *figures) float64 { return float64(f.Undecided) })
	write("messages_undecided", Gauge, "Their messages.",
		func(f *figures) float64 { return float64(f.UndecidedMessages) })
	write("oldest_age_seconds", Gauge, "Age of the oldest undecided transaction; 0 if there is none.",
		func(f *figures) float64 { return age(f.Oldest) })
	write("messages_releasing", Gauge, "Messages of decided transactions that are not in all their queues yet.",
		func(f *figures) float64 { return float64(f.Releasing) })
	write("committed_total", Counter, "Transactions that were committed.",
		func(f *figures) float64 { return float64(f.Committed) })
	write("rolled_back_total", Counter, "Transactions that were rolled back.",
		func(f *figures) float64 { return float64(f.RolledBack) })
	write("given_up_total", Counter, "Transactions that were given up, after their last check or their timeout.",
		func(f *figures) float64 { return float64(f.GivenUp) })
	write("messages_refused_total", Counter,
		"Messages that were refused because their user's share of memory was used up.",
		func(f *figures) float64 { return float64(f.Refused) })
	write("memory_bytes", Gauge, "Memory that is charged for transactions and remembered decisions.",
		func(f *figures) float64 { return float64(f.Charged) })
	write("checks_total", Counter, "Checks of undecided transactions that have reached a consumer.",
		func(f *figures) float64 { return float64(f.Checks) })
}
