package stream

import (
	"fmt"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A filter selects messages by their filter value. Over AMQP 0-9-1 that is the header x-stream-filter-value. Over the
// stream protocol it is no part of the message, so only the chunk is known to have it.
type filter struct {
	values     map[string]bool
	hashes     []uint32 // of values, sorted; see chunk.Hash
	unfiltered bool     // messages without a value match too
}

// newFilter returns the filter for some values. The empty one counts as no value.
func newFilter(values []string, unfiltered bool) *filter {
	f := &filter{values: make(map[string]bool, len(values)), unfiltered: unfiltered || slices.Contains(values, "")}
	for _, v := range values {
		f.values[v], f.hashes = true, append(f.hashes, chunk.Hash([]byte(v)))
	}
	if f.unfiltered {
		f.hashes = append(f.hashes, chunk.Unfiltered)
	}
	slices.Sort(f.hashes)
	return f
}

// matches reports whether f selects the message with a content header. A nil filter selects all.
func (f *filter) matches(header []byte) bool {
	if f == nil {
		return true
	}
	if kind, value, _ := amqp.Headers(header).Lookup(filterHeader); (kind == 'S' || kind == 'x') && len(value) > 0 {
		return f.values[string(value)]
	}
	return f.unfiltered
}

// matchesChunk reports whether f selects any message of c.
func (f *filter) matchesChunk(c *cachedChunk) bool {
	if f == nil || c.Format >= chunk.Kafka { // the values of records are known only after their conversion
		return true
	}
	if c.Format == chunk.Stream {
		return c.trailer.Filter.HasAny(f.hashes)
	}
	var e chunk.Entry
	for rest, ok := e.Parse(c.data); ok; rest, ok = e.Parse(rest) {
		if f.matches(e.Header) {
			return true
		}
	}
	return false
}

// parseFilter returns the filter in a consumer's arguments, nil if there is none.
func (st *Stream) parseFilter(args amqp.Table) (*filter, error) {
	unacceptable := func(name string, v any) error {
		return st.host.Config().ErrArgument(name, fmt.Sprintf("{unacceptable_type,%s}", amqp.TypeName(v)))
	}
	v, _ := args.Lookup(filterArgument)
	if v == nil { // void counts as absent
		return nil, nil
	}
	array, ok := v.(amqp.Array)
	if !ok {
		array = amqp.Array{v}
	}
	if len(array) == 0 {
		return nil, st.host.Config().ErrArgument(filterArgument, "no_filter_values")
	}
	values := make([]string, len(array))
	for i, v := range array {
		values[i], ok = v.(string)
		if !ok {
			return nil, unacceptable(filterArgument, v)
		}
	}
	v, _ = args.Lookup(unfilteredArgument)
	unfiltered, ok := v.(bool)
	if !ok && v != nil {
		return nil, unacceptable(unfilteredArgument, v)
	}
	return newFilter(values, unfiltered), nil
}
