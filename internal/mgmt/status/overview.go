package status

import (
	"cmp"
	"maps"
	"runtime"
	"slices"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/mgmt/clients"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/statistics"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// product is the product name reported to RabbitMQ's clients, some of which check it.
const product = "RabbitMQ"

func (api *API) getOverview(r *rest.Request) error {
	more, listeners, contexts := peerOverviews(r)
	return r.WriteObject(func(e *view.Encoder) {
		e.String("management_version", api.Version)
		e.String("rates_mode", r.Stats.RatesMode)
		writeRetention(e)
		writeExchangeTypes(e)
		writeQueueTypes(e)
		e.String("product_version", api.Version)
		e.String("product_name", product)
		e.String("rabbitmq_version", api.Version)
		e.String("warren_version", api.WarrenVersion)
		e.String("cluster_name", r.Broker().ClusterName())
		e.String("erlang_version", runtime.Version())
		e.String("erlang_full_version", runtime.Version()+" "+runtime.GOOS+"/"+runtime.GOARCH)
		e.String("release_series_support_status", "supported")
		e.Bool("disable_stats", !r.Stats.Enabled)
		e.Bool("enable_queue_totals", r.Stats.QueueTotals)
		e.Bool("is_op_policy_updating_enabled", !api.FixedOperatorPolicies || r.Local())
		e.String("default_queue_type", cmp.Or(api.Settings().DefaultQueueType, "classic"))
		rest.WriteSummed(e, more, func(e *view.Encoder) {
			if r.Stats.Enabled {
				writeActivity(r, e)
				writeProtocols(r, e)
			}
			writeTotals(r, e)
		})
		e.Int("statistics_db_event_queue", 0)
		if r.CanMonitor() {
			e.String("node", r.Node())
			api.writeListeners(r, e, listeners)
			api.writeContexts(r, e, contexts)
		}
	})
}

// peerOverviews returns the other nodes' statistics and listeners.
func peerOverviews(r *rest.Request) (counters map[string]any, listeners, contexts []any) {
	for _, a := range r.AskPeers(r.AsPeerRequest().Unfiltered("message_stats,churn_rates,queue_totals,protocols," +
		"object_totals.channels,object_totals.connections,object_totals.consumers,listeners,contexts")) {
		for _, m := range a.Objects() {
			for name, to := range map[string]*[]any{"listeners": &listeners, "contexts": &contexts} {
				list, _ := m[name].([]any)
				*to = append(*to, list...)
				delete(m, name)
			}
			counters, _ = rest.AddJSON(counters, m).(map[string]any)
		}
	}
	return counters, listeners, contexts
}

// writeRetention writes the seconds for which the history is kept, in RabbitMQ's three classes.
func writeRetention(e *view.Encoder) {
	if !e.Object("sample_retention_policies") {
		return
	}
	for _, p := range []struct {
		name string
		ages []int64
	}{{"global", []int64{600, 3600, 28800, 86400}}, {"basic", []int64{600, 3600}}, {"detailed", []int64{600}}} {
		if e.Array(p.name) {
			for _, s := range p.ages {
				e.Int("", s)
			}
			e.End()
		}
	}
	e.End()
}

func writeExchangeTypes(e *view.Encoder) {
	for _, name := range view.Objects(e, "exchange_types", exchange.Types()) {
		e.String("name", name)
		e.String("description", exchange.Describe(name))
		e.Bool("enabled", true)
		if name == "x-federation-upstream" {
			e.String("internal_purpose", "federation")
		}
	}
}

// writeQueueTypes writes the values of x-queue-type. The field is Warren's own.
func writeQueueTypes(e *view.Encoder) {
	if !e.Array("queue_types") {
		return
	}
	for t := range queue.Type(queue.Types) {
		if t.Declarable() {
			e.Object("")
			e.String("name", t.String())
			e.End()
		}
	}
	e.End()
}

// writeActivity writes the node's totals. Users without the tag monitoring get the totals of the vhosts that they may
// open.
func writeActivity(r *rest.Request, e *view.Encoder) {
	l := r.Broker().Totals.Snapshot()
	if !r.CanMonitor() {
		own := stats.Snapshot{Now: l.Now}
		for _, v := range r.ReadableVHosts() {
			n := v.Totals.Snapshot()
			own.Values.Add(&n.Values)
			own.Change.Add(&n.Change)
		}
		for _, n := range statistics.Churn {
			own.Values[n.Field], own.Change[n.Field] = l.Values[n.Field], l.Change[n.Field]
		}
		l = own
	}
	if e.Object("message_stats") {
		statistics.Write(e, &l, r.Stats.Messages, statistics.Publishes)
		statistics.Write(e, &l, r.Stats.Messages, statistics.Deliveries)
		statistics.Write(e, &l, r.Stats.Messages, statistics.Disk)
		e.End()
	}
	if e.Object("churn_rates") {
		statistics.Write(e, &l, r.Stats.Messages, statistics.Churn)
		e.End()
	}
	if e.Object("queue_totals") {
		statistics.Write(e, &l, r.Stats.Lengths, statistics.QueueLengths)
		statistics.Write(e, &l, r.Stats.Lengths, statistics.Retained)
		e.End()
	}
}

// writeProtocols writes the connections and the messages of each protocol in use, in the vhosts that the user may see.
// The member is Warren's own.
func writeProtocols(r *rest.Request, e *view.Encoder) {
	if !e.Object("protocols") {
		return
	}
	traffic, connections := map[string][]stats.Snapshot{}, map[string]int64{}
	for _, p := range r.Broker().Totals.ByProtocol() {
		if p.Connections > 0 && r.CanMonitor() {
			traffic[p.Label], connections[p.Label] = nil, p.Connections
		}
	}
	for _, v := range r.VisibleVHosts() {
		for label, s := range v.Totals.Traffic() {
			traffic[label] = append(traffic[label], s)
		}
	}
	for _, label := range slices.Sorted(maps.Keys(traffic)) {
		if e.Object(label) {
			if r.CanMonitor() {
				e.Int("connections", connections[label])
			}
			statistics.WriteSum(e, traffic[label], nil, statistics.ByProtocol)
			e.End()
		}
	}
	e.End()
}

// writeTotals writes the numbers of objects in the vhosts that the user may see.
func writeTotals(r *rest.Request, e *view.Encoder) {
	if !e.Object("object_totals") {
		return
	}
	var exchanges, queues, connections, channels int64
	for _, v := range r.VisibleVHosts() {
		t := v.Table()
		exchanges += int64(t.ExchangeCount())
		queues += int64(t.QueueCount())
	}
	for _, c := range clients.Accessible(r) {
		connections++
		channels += int64(c.Connection().Channels)
	}
	e.Int("channels", channels)
	e.Int("connections", connections)
	if r.CanMonitor() {
		e.Int("consumers", r.Broker().Totals.Snapshot().Values[stats.Consumers])
	}
	e.Int("exchanges", exchanges)
	e.Int("queues", queues)
	e.End()
}

// listMessageSizes returns the number of published messages by size.
func listMessageSizes(r *rest.Request) error {
	type bucket struct {
		most  int64 // upper limit in bytes; 0: none
		count int64
	}
	sizes := r.Broker().Totals.MessageSizes
	upTo, all, _ := sizes.Read()
	var buckets []bucket
	before := uint64(0)
	for i, n := range upTo {
		buckets = append(buckets, bucket{sizes.Bounds[i], int64(n - before)})
		before = n
	}
	buckets = append(buckets, bucket{0, int64(all - before)})
	return rest.WriteList(r, view.Source[bucket]{Items: buckets, Put: func(e *view.Encoder, b bucket) {
		if b.most > 0 {
			e.Int("most", b.most)
		}
		e.Int("count", b.count)
	}})
}

// resetStatistics deletes the history of all statistics.
func resetStatistics(r *rest.Request) error {
	r.Broker().Totals.Forget()
	return r.NoContent()
}
