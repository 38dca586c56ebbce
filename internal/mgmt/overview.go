package mgmt

import (
	"cmp"
	"runtime"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/queue"
)

// product is the product name reported to RabbitMQ's clients, some of which check it.
const product = "RabbitMQ"

func (r *request) whoami() error {
	return r.object(func(e *view.Encoder) {
		e.String("name", r.user.UserName)
		e.Strings("tags", r.user.Tags)
		e.Bool("is_internal_user", r.user.Backends().Authz == config.BackendInternal)
	})
}

func (r *request) overview() error {
	opt := &r.srv.opt
	more, listeners, contexts := r.otherOverviews()
	return r.object(func(e *view.Encoder) {
		e.String("management_version", opt.Version)
		e.String("rates_mode", opt.API.RatesMode)
		putRetention(e)
		putExchangeTypes(e)
		putQueueTypes(e)
		e.String("product_version", opt.Version)
		e.String("product_name", product)
		e.String("rabbitmq_version", opt.Version)
		e.String("cluster_name", opt.Broker.ClusterName())
		e.String("erlang_version", runtime.Version())
		e.String("erlang_full_version", runtime.Version()+" "+runtime.GOOS+"/"+runtime.GOARCH)
		e.String("release_series_support_status", "supported")
		e.Bool("disable_stats", !r.withStats)
		e.Bool("enable_queue_totals", r.withTotals)
		e.Bool("is_op_policy_updating_enabled", !r.policiesFixed())
		e.String("default_queue_type", cmp.Or(opt.Host.Settings().DefaultQueueType, "classic"))
		putSummed(e, more, func(e *view.Encoder) {
			if r.withStats {
				r.putActivity(e)
			}
			r.putTotals(e)
		})
		e.Int("statistics_db_event_queue", 0)
		if r.monitors() {
			e.String("node", opt.Node)
			r.putListeners(e, listeners)
			r.putContexts(e, contexts)
		}
	})
}

// otherOverviews returns the other nodes' statistics and listeners.
func (r *request) otherOverviews() (numbers map[string]any, listeners, contexts []any) {
	for _, a := range r.ask(r.peers(), r.same().whole("message_stats,churn_rates,queue_totals,"+
		"object_totals.channels,object_totals.connections,object_totals.consumers,listeners,contexts")) {
		for _, m := range a.objects() {
			for name, to := range map[string]*[]any{"listeners": &listeners, "contexts": &contexts} {
				list, _ := m[name].([]any)
				*to = append(*to, list...)
				delete(m, name)
			}
			numbers, _ = add(numbers, m).(map[string]any)
		}
	}
	return numbers, listeners, contexts
}

// putRetention writes the seconds for which the history is kept, in RabbitMQ's three classes.
func putRetention(e *view.Encoder) {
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

func putExchangeTypes(e *view.Encoder) {
	if !e.Array("exchange_types") {
		return
	}
	for _, name := range exchange.Types() {
		e.Object("")
		e.String("name", name)
		e.String("description", exchange.Describe(name))
		e.Bool("enabled", true)
		if name == "x-federation-upstream" {
			e.String("internal_purpose", "federation")
		}
		e.End()
	}
	e.End()
}

// putQueueTypes writes the values of x-queue-type. The field is Warren's own.
func putQueueTypes(e *view.Encoder) {
	if !e.Array("queue_types") {
		return
	}
	for t := range queue.Type(queue.Types) {
		e.Object("")
		e.String("name", t.String())
		e.End()
	}
	e.End()
}

// putActivity writes the node's totals. Users without the tag monitoring get those of the vhosts that they may open.
func (r *request) putActivity(e *view.Encoder) {
	l := r.srv.opt.Broker.Statistics()
	if !r.monitors() {
		own := stats.Snapshot{Now: l.Now}
		for _, v := range r.vhostsInView() {
			n := v.Statistics()
			own.Values.Add(&n.Values)
			own.Change.Add(&n.Change)
		}
		for _, n := range churn {
			own.Values[n.field], own.Change[n.field] = l.Values[n.field], l.Change[n.field]
		}
		l = own
	}
	if e.Object("message_stats") {
		putNumbers(e, &l, r.past.messages, publishes)
		putNumbers(e, &l, r.past.messages, deliveries)
		putNumbers(e, &l, r.past.messages, disk)
		e.End()
	}
	if e.Object("churn_rates") {
		putNumbers(e, &l, r.past.messages, churn)
		e.End()
	}
	if e.Object("queue_totals") {
		putNumbers(e, &l, r.past.lengths, lengths)
		e.End()
	}
}

// putTotals writes the numbers of objects in the vhosts that the user may see.
func (r *request) putTotals(e *view.Encoder) {
	if !e.Object("object_totals") {
		return
	}
	var exchanges, queues, connections, channels int64
	for _, v := range r.vhostsVisible() {
		t := v.Table()
		exchanges += int64(t.ExchangeCount())
		queues += int64(t.QueueCount())
	}
	for _, c := range r.clients() {
		connections++
		channels += int64(c.Connection().Channels)
	}
	e.Int("channels", channels)
	e.Int("connections", connections)
	if r.monitors() {
		e.Int("consumers", r.srv.opt.Broker.Statistics().Values[stats.Consumers])
	}
	e.Int("exchanges", exchanges)
	e.Int("queues", queues)
	e.End()
}
