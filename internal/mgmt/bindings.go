package mgmt

import (
	"cmp"
	"encoding/base64"
	"hash/fnv"
	"iter"
	"net/url"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// A bound is a binding with its vhost.
type bound struct {
	exchange.Binding
	vhost string
}

func kindOf(toExchange bool) string {
	if toExchange {
		return "exchange"
	}
	return "queue"
}

func putBinding(e *view.Encoder, b bound) {
	e.String("source", b.Source)
	e.String("vhost", b.vhost)
	e.String("destination", b.Destination)
	e.String("destination_type", kindOf(b.ToExchange))
	e.String("routing_key", b.Key)
	e.Table("arguments", b.Args)
	e.String("properties_key", propertiesKey(&b.Binding))
}

// propertiesKey identifies a binding among those with the same source and destination. It is the quoted routing key,
// with a hash of the arguments if there are any. Clients pass it back unchanged.
func propertiesKey(b *exchange.Binding) string {
	if b.Key == "" && len(b.Args) == 0 {
		return "~"
	}
	key := strings.ReplaceAll(url.QueryEscape(b.Key), "~", "%7E")
	if len(b.Args) == 0 {
		return key
	}
	args := slices.Clone(b.Args)
	slices.SortStableFunc(args, func(a, b amqp.Field) int { return strings.Compare(a.Name, b.Name) })
	h := fnv.New64a()
	h.Write(amqp.AppendTable(nil, args))
	return key + "~" + base64.RawURLEncoding.EncodeToString(h.Sum(nil))
}

func (b bound) compare(o bound) int {
	return cmp.Or(
		cmp.Compare(b.vhost, o.vhost),
		cmp.Compare(b.Source, o.Source),
		cmp.Compare(kindOf(o.ToExchange), kindOf(b.ToExchange)),
		cmp.Compare(b.Destination, o.Destination),
		cmp.Compare(b.Key, o.Key),
		cmp.Compare(propertiesKey(&b.Binding), propertiesKey(&o.Binding)),
	)
}

// collect returns bindings of the path's vhost, sorted.
func (r *request) collect(list iter.Seq[exchange.Binding]) []bound {
	var out []bound
	for b := range list {
		out = append(out, bound{b, r.vhost.Name})
	}
	slices.SortFunc(out, bound.compare)
	return out
}

func (r *request) listBindings(all []bound) error {
	return list(r, view.Source[bound]{Items: all, Put: putBinding})
}

func (r *request) bindings() error {
	var all []bound
	for _, v := range r.vhostsInView() {
		for _, list := range []iter.Seq[exchange.Binding]{v.Table().BindingsFrom(""), v.Table().Bindings()} {
			for b := range list {
				all = append(all, bound{b, v.Name})
			}
		}
	}
	slices.SortFunc(all, bound.compare)
	return r.listBindings(all)
}

func (r *request) bindingsFrom() error {
	return r.listBindings(r.collect(r.vhost.Table().BindingsFrom(r.exchangeArg("exchange"))))
}

func (r *request) bindingsToExchange() error {
	return r.listBindings(r.collect(r.vhost.Table().BindingsToExchange(r.exchangeArg("exchange"))))
}

func (r *request) bindingsToQueue() error {
	return r.listBindings(r.collect(r.vhost.Table().BindingsToQueue(r.arg("queue"))))
}

// between returns the bindings between the source and the destination in the path.
func (r *request) between() ([]bound, error) {
	source := r.exchangeArg("source")
	to := r.vhost.Table().BindingsToQueue(r.arg("destination"))
	switch r.arg("kind") {
	case "q":
	case "e":
		to = r.vhost.Table().BindingsToExchange(r.arg("destination"))
	default:
		return nil, errNotFound
	}
	return slices.DeleteFunc(r.collect(to), func(b bound) bool { return b.Source != source }), nil
}

func (r *request) bindingsBetween() error {
	all, err := r.between()
	if err != nil {
		return err
	}
	return r.listBindings(all)
}

// binding returns the binding identified by {props} in the path. Clients may escape the properties key once or twice.
func (r *request) binding() (bound, error) {
	all, err := r.between()
	if err != nil {
		return bound{}, err
	}
	props := r.arg("props")
	for _, b := range all {
		if propertiesKey(&b.Binding) == props {
			return b, nil
		}
	}
	for _, b := range all {
		if once, err := url.PathUnescape(propertiesKey(&b.Binding)); err == nil && once == props {
			return b, nil
		}
	}
	return bound{}, errNotFound
}

func (r *request) oneBinding() error {
	b, err := r.binding()
	if err != nil {
		return err
	}
	return r.object(func(e *view.Encoder) { putBinding(e, b) })
}

func (r *request) bind() error {
	body, err := r.body(maxBody)
	if err != nil {
		return err
	}
	b := exchange.Binding{
		Source:      r.exchangeArg("source"),
		Destination: r.arg("destination"),
		ToExchange:  r.arg("kind") == "e",
		Key:         body.short("routing key", body.string("routing_key", "")),
		Args:        body.table("arguments"),
	}
	if body.err != nil {
		return body.err
	}
	if !b.ToExchange && r.arg("kind") != "q" {
		return errNotFound
	}
	if err := r.access().Bind(b); err != nil {
		return err
	}
	r.out.Header().Set("Location", url.PathEscape(b.Destination)+"/"+url.PathEscape(propertiesKey(&b)))
	return r.put(true)
}

func (r *request) unbind() error {
	b, err := r.binding()
	if err != nil {
		return err
	}
	if err := r.access().Unbind(b.Binding); err != nil {
		return err
	}
	return r.done()
}
