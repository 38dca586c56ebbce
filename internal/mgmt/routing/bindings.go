package routing

import (
	"cmp"
	"encoding/base64"
	"hash/fnv"
	"iter"
	"math"
	"net/url"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// A vhostBinding is a binding with its vhost.
type vhostBinding struct {
	exchange.Binding
	vhost string
}

func destinationType(toExchange bool) string {
	if toExchange {
		return "exchange"
	}
	return "queue"
}

func writeBinding(e *view.Encoder, b vhostBinding) {
	e.String("source", b.Source)
	e.String("vhost", b.vhost)
	e.String("destination", b.Destination)
	e.String("destination_type", destinationType(b.ToExchange))
	e.String("routing_key", b.Key)
	e.Table("arguments", b.Args)
	e.String("properties_key", propertiesKey(&b.Binding))
}

// propertiesKey identifies a binding among the bindings with the same source and destination. The key is the quoted
// routing key, with a hash of the arguments if there are any. Clients pass the key back unchanged.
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

func (b vhostBinding) compare(o vhostBinding) int {
	return cmp.Or(
		cmp.Compare(b.vhost, o.vhost),
		cmp.Compare(b.Source, o.Source),
		cmp.Compare(destinationType(o.ToExchange), destinationType(b.ToExchange)),
		cmp.Compare(b.Destination, o.Destination),
		cmp.Compare(b.Key, o.Key),
		cmp.Compare(propertiesKey(&b.Binding), propertiesKey(&o.Binding)),
	)
}

// sortedBindings returns bindings of the path's vhost, sorted.
func sortedBindings(r *rest.Request, list iter.Seq[exchange.Binding]) []vhostBinding {
	var out []vhostBinding
	for b := range list {
		out = append(out, vhostBinding{b, r.VHost.Name})
	}
	slices.SortFunc(out, vhostBinding.compare)
	return out
}

func writeBindings(r *rest.Request, all []vhostBinding) error {
	return rest.WriteList(r, view.Source[vhostBinding]{Items: all, Put: writeBinding})
}

func listBindings(r *rest.Request) error {
	var all []vhostBinding
	for _, v := range r.ReadableVHosts() {
		for _, list := range []iter.Seq[exchange.Binding]{v.Table().BindingsFrom(""), v.Table().Bindings()} {
			for b := range list {
				all = append(all, vhostBinding{b, v.Name})
			}
		}
	}
	slices.SortFunc(all, vhostBinding.compare)
	return writeBindings(r, all)
}

// listBindingsFrom has Warren's own parameter limit, which lists only so many arbitrary bindings.
func listBindingsFrom(r *rest.Request) error {
	left, err := r.QueryInt("limit", math.MaxInt64, 1, math.MaxInt64)
	if err != nil {
		return err
	}
	return writeBindings(r, sortedBindings(r, func(yield func(exchange.Binding) bool) {
		for b := range r.VHost.Table().BindingsFrom(r.ExchangeParam("exchange")) {
			left--
			if !yield(b) || left == 0 {
				return
			}
		}
	}))
}

func listBindingsToExchange(r *rest.Request) error {
	return writeBindings(r, sortedBindings(r, r.VHost.Table().BindingsToExchange(r.ExchangeParam("exchange"))))
}

func listBindingsToQueue(r *rest.Request) error {
	return writeBindings(r, sortedBindings(r, r.VHost.Table().BindingsToQueue(r.Param("queue"))))
}

// findBindingsBetween returns the bindings between the source and the destination in the path.
func findBindingsBetween(r *rest.Request) ([]vhostBinding, error) {
	source := r.ExchangeParam("source")
	to := r.VHost.Table().BindingsToQueue(r.Param("destination"))
	switch r.Param("kind") {
	case "q":
	case "e":
		to = r.VHost.Table().BindingsToExchange(r.Param("destination"))
	default:
		return nil, rest.ErrNotFound
	}
	return slices.DeleteFunc(sortedBindings(r, to), func(b vhostBinding) bool { return b.Source != source }), nil
}

// findBinding returns the binding identified by {props} in the path. Clients may escape the properties key once or
// twice.
func findBinding(r *rest.Request) (vhostBinding, error) {
	all, err := findBindingsBetween(r)
	if err != nil {
		return vhostBinding{}, err
	}
	props := r.Param("props")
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
	return vhostBinding{}, rest.ErrNotFound
}

func getBinding(r *rest.Request, b vhostBinding) error {
	return r.WriteObject(func(e *view.Encoder) { writeBinding(e, b) })
}

func bind(r *rest.Request) error {
	body := r.ReadJSON()
	b := exchange.Binding{
		Source:      r.ExchangeParam("source"),
		Destination: r.Param("destination"),
		ToExchange:  r.Param("kind") == "e",
		Key:         body.ShortString("routing key", body.String("routing_key", "")),
		Args:        body.Table("arguments"),
	}
	if body.Err != nil {
		return body.Err
	}
	if !b.ToExchange && r.Param("kind") != "q" {
		return rest.ErrNotFound
	}
	if err := r.Access().Bind(b); err != nil {
		return err
	}
	r.SetHeader("Location", url.PathEscape(b.Destination)+"/"+url.PathEscape(propertiesKey(&b)))
	return r.Stored(true)
}

func unbind(r *rest.Request, b vhostBinding) error {
	return r.NoContentUnless(r.Access().Unbind(b.Binding))
}
