package routing

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/statistics"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// A vhostExchange is an exchange with its vhost.
type vhostExchange struct {
	*exchange.Exchange
	vhost *broker.VHost
}

func listExchanges(r *rest.Request) error {
	var all []vhostExchange
	for _, v := range r.ReadableVHosts() {
		from := len(all)
		for x := range v.Table().Exchanges() {
			all = append(all, vhostExchange{x, v})
		}
		slices.SortFunc(all[from:], func(a, b vhostExchange) int { return cmp.Compare(a.Name, b.Name) })
	}
	peerSums := r.PeerSums(exchangeCounters...)
	name := func(x vhostExchange) string { return x.Name }
	return rest.WriteList(r, view.Source[vhostExchange]{
		Items: all,
		Name:  name,
		Put: func(e *view.Encoder, x vhostExchange) {
			writeExchange(r, e, x, peerSums)
		},
	})
}

// exchangeCounters are the columns of an exchange that each node counts separately.
var exchangeCounters = []string{
	"message_stats", "messages_delayed", "delayed_dropped", "deduplication_ids", "duplicates",
}

func writeExchange(r *rest.Request, e *view.Encoder, x vhostExchange, peerSums rest.Sums) {
	e.Table("arguments", x.Args)
	e.Bool("auto_delete", x.AutoDelete)
	e.Bool("durable", x.Durable)
	e.Bool("internal", x.Internal)
	e.String("name", x.Name)
	e.String("type", x.Type)
	e.String("vhost", x.vhost.Name)
	if p := x.vhost.EffectiveExchange(x.Name); x.Name != "" && p.User != nil {
		e.String("policy", p.User.Name)
	}
	rest.WriteSummed(e, peerSums.Of(x.vhost.Name, x.Name), func(e *view.Encoder) {
		if n, ok := x.vhost.Delayed(x.Name); ok {
			e.Int("messages_delayed", int64(n))
		}
		if n, ok := x.vhost.DelayedDropped(x.Name); ok {
			e.Int("delayed_dropped", n)
		}
		if ids, dropped, ok := x.vhost.Deduplicated(x.Name); ok {
			e.Int("deduplication_ids", int64(ids))
			e.Int("duplicates", int64(dropped))
		}
		l := x.vhost.Totals.OfExchange(x.Name)
		r.Stats.WriteMessageStats(e, &l, statistics.ExchangePublishes)
	})
}

func getExchange(r *rest.Request) error {
	x, ok := r.VHost.Table().Exchange(r.ExchangeParam("exchange"))
	if !ok {
		return rest.ErrNotFound
	}
	peerSums := r.PeerSums(exchangeCounters...)
	return r.WriteObject(func(e *view.Encoder) {
		writeExchange(r, e, vhostExchange{x, r.VHost}, peerSums)
		e.EmptyArrays("incoming", "outgoing")
	})
}

func putExchange(r *rest.Request) error {
	b := r.ReadJSON()
	spec := exchange.Spec{
		Name:       b.ShortString("name", amqp.StripName(r.ExchangeParam("exchange"))),
		Type:       b.String("type", "direct"),
		Durable:    b.Bool("durable", false),
		AutoDelete: b.Bool("auto_delete", false),
		Internal:   b.Bool("internal", false),
		Args:       b.Table("arguments"),
	}
	if b.Err != nil {
		return b.Err
	}
	_, exists := r.VHost.Table().Exchange(spec.Name)
	if err := r.Access().DeclareExchange(spec); err != nil {
		return err
	}
	return r.Stored(!exists)
}

func deleteExchange(r *rest.Request) error {
	name := r.ExchangeParam("exchange")
	if _, ok := r.VHost.Table().Exchange(name); !ok {
		return rest.ErrNotFound
	}
	return r.NoContentUnless(r.Access().DeleteExchange(name, r.QueryBool("if-unused")))
}

// purgeExchange deletes the delayed messages of an x-delayed-message exchange.
func purgeExchange(r *rest.Request) error {
	name := r.ExchangeParam("exchange")
	if r.VHost.DelayQueue(name) == nil {
		return rest.ErrNotFound
	}
	return r.NoContentUnless(r.Access().PurgeDelayed(name))
}
