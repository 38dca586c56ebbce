package mgmt

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// defaultExchange is the name of the default exchange in paths.
const defaultExchange = "amq.default"

// exchangeArg returns the name of the exchange for {word} in the path.
func (r *request) exchangeArg(word string) string { return exchangeNamed(r.arg(word)) }

// exchangeNamed converts the name of an exchange in a request to its real name.
func exchangeNamed(name string) string {
	if name == defaultExchange {
		return ""
	}
	return name
}

// A placed is an exchange with its vhost.
type placed struct {
	*exchange.Exchange
	vhost *broker.VHost
}

func (r *request) exchanges() error {
	var all []placed
	for _, v := range r.vhostsInView() {
		from := len(all)
		for x := range v.Table().Exchanges() {
			all = append(all, placed{x, v})
		}
		slices.SortFunc(all[from:], func(a, b placed) int { return cmp.Compare(a.Name, b.Name) })
	}
	more := r.sums(exchangeNumbers...)
	name := func(x placed) string { return x.Name }
	return list(r, view.Source[placed]{Items: all, Name: name, Put: func(e *view.Encoder, x placed) {
		r.putExchangeFields(e, x, more)
	}})
}

// exchangeNumbers are the columns of an exchange that each node counts separately.
var exchangeNumbers = []string{
	"message_stats", "messages_delayed", "delayed_dropped", "deduplication_ids", "duplicates",
}

func (r *request) putExchangeFields(e *view.Encoder, x placed, more sums) {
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
	putSummed(e, more[key(x.vhost.Name, x.Name)], func(e *view.Encoder) {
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
		l := x.vhost.ExchangeStatistics(x.Name)
		r.putMessageStats(e, &l, exchangeFlow)
	})
}

func (r *request) oneExchange() error {
	x, ok := r.vhost.Table().Exchange(r.exchangeArg("exchange"))
	if !ok {
		return errNotFound
	}
	more := r.sums(exchangeNumbers...)
	return r.object(func(e *view.Encoder) {
		r.putExchangeFields(e, placed{x, r.vhost}, more)
		putNone(e, "incoming", "outgoing")
	})
}

// putNone writes empty arrays, for details by channel that RabbitMQ provides only with rates_mode = detailed.
func putNone(e *view.Encoder, names ...string) {
	for _, n := range names {
		if e.Array(n) {
			e.End()
		}
	}
}

func (r *request) putExchange() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	spec := exchange.Spec{
		Name:       b.short("name", broker.StripName(r.exchangeArg("exchange"))),
		Type:       b.string("type", "direct"),
		Durable:    b.bool("durable", false),
		AutoDelete: b.bool("auto_delete", false),
		Internal:   b.bool("internal", false),
		Args:       b.table("arguments"),
	}
	if b.err != nil {
		return b.err
	}
	_, exists := r.vhost.Table().Exchange(spec.Name)
	if err := r.access().DeclareExchange(spec); err != nil {
		return err
	}
	return r.put(!exists)
}

func (r *request) deleteExchange() error {
	name := r.exchangeArg("exchange")
	if _, ok := r.vhost.Table().Exchange(name); !ok {
		return errNotFound
	}
	if err := r.access().DeleteExchange(name, r.flag("if-unused")); err != nil {
		return err
	}
	return r.done()
}

// purgeExchange deletes the delayed messages of an x-delayed-message exchange.
func (r *request) purgeExchange() error {
	name := r.exchangeArg("exchange")
	if _, ok := r.vhost.Delayed(name); !ok {
		return errNotFound
	}
	if err := r.access().MayConfigure(auth.Exchange, name); err != nil {
		return err
	}
	if _, err := r.vhost.PurgeDelayed(name); err != nil {
		return err
	}
	return r.done()
}
