package amqp1

import (
	"fmt"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/selector"
)

// filters are the entries of a source's filter set. Spec: 3.5.8.
type filters struct {
	selector.Filters
	noLocal bool
	stream  amqp.Table // arguments of a stream's consumer
}

// A filterKind is a type of filter, which its descriptor names.
type filterKind struct {
	name  amqp10.Symbol
	code  uint64 // 0 if the filter has only a name
	value string // what its value must be
	set   func(f *filters, v any) (ok bool)
}

var filterKinds = [...]filterKind{
	{"rabbitmq:stream-offset-spec", 0, "first, last, next, an age, an offset or a timestamp", (*filters).setOffset},
	{"rabbitmq:stream-filter", 0, "a string, or a list of strings", (*filters).setValues},
	{"rabbitmq:stream-match-unfiltered", 0, "a boolean", func(f *filters, v any) bool {
		f.stream = append(f.stream, amqp.Field{Name: "x-stream-match-unfiltered", Value: v})
		return v == true || v == false
	}},
	{"amqp:properties-filter", 0x173, "a map", func(f *filters, v any) (ok bool) {
		f.Properties, ok = v.(amqp10.Map)
		return ok
	}},
	{"amqp:application-properties-filter", 0x174, "a map", func(f *filters, v any) (ok bool) {
		f.Application, ok = v.(amqp10.Map)
		return ok
	}},
	{"amqp:sql-filter", 0x120, "a string", func(f *filters, v any) (ok bool) {
		f.SQL, ok = amqp10.Text(v)
		return ok
	}},
	{"apache.org:selector-filter:string", 0x468C00000004, "a string", func(f *filters, v any) (ok bool) {
		f.JMS, ok = amqp10.Text(v)
		return ok
	}},
	{"apache.org:no-local-filter:list", 0x468C00000003, "anything", func(f *filters, _ any) bool {
		f.noLocal = true
		return true
	}},
}

// parseFilters returns the filters in a filter set. A filter that is unknown is an error: few clients check which
// filters the answer repeats, and the others would get messages that they have excluded.
func parseFilters(set amqp10.Map) (f filters, err error) {
	var seen [len(filterKinds)]bool
	for _, e := range set {
		if e.Value == nil { // Spec: 3.5.8 allows null
			continue
		}
		filter, ok := e.Value.(amqp10.Described)
		if !ok {
			filter = amqp10.Described{Descriptor: e.Key, Value: e.Value}
		}
		i := kindOfFilter(filter.Descriptor)
		switch {
		case i < 0:
			return f, faultf(invalidField, "the filter %v has the unknown type %s", e.Key, describe(filter.Descriptor))
		case seen[i]:
			return f, faultf(invalidField, "the source has two filters of the type %s", filterKinds[i].name)
		case !filterKinds[i].set(&f, filter.Value):
			return f, faultf(invalidField, "the value of the filter %v must be %s", e.Key, filterKinds[i].value)
		}
		seen[i] = true
	}
	return f, nil
}

// kindOfFilter returns the index in filterKinds for a descriptor, or -1.
func kindOfFilter(descriptor any) int {
	name, _ := amqp10.Text(descriptor)
	code, _ := descriptor.(uint64)
	for i, kind := range filterKinds {
		if name == string(kind.name) || code != 0 && code == kind.code {
			return i
		}
	}
	return -1
}

func describe(descriptor any) string {
	if code, ok := descriptor.(uint64); ok {
		return fmt.Sprintf("%#x", code)
	}
	return fmt.Sprint(descriptor)
}

func (f *filters) setOffset(v any) bool {
	offset, err := valueOf(v, 0)
	f.stream = append(f.stream, amqp.Field{Name: queue.OffsetHeader, Value: offset})
	return err == nil && offset != nil
}

func (f *filters) setValues(v any) bool {
	values, err := valueOf(v, 0)
	f.stream = append(f.stream, amqp.Field{Name: "x-stream-filter", Value: values})
	return err == nil && values != nil
}

// compile returns the selector for the filters; nil if there is none. container is that of the link's connection.
func (f *filters) compile(container string) (*selector.Selector, error) {
	if f.noLocal {
		f.NotFrom = container
	}
	sel, err := f.Compile()
	if err != nil {
		return nil, faultf(invalidField, "%v", err)
	}
	return sel, nil
}

// selectorArguments returns the arguments of a consumer or a binding with sel, which may be nil.
func selectorArguments(sel *selector.Selector) amqp.Table {
	if sel == nil {
		return nil
	}
	return amqp.Table{{Name: exchange.SelectorArg, Value: sel.String()}}
}
