package exchange

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
)

const (
	matchArg  = "x-match"
	matchAll  = "all"
	matchAny  = "any"
	matchAllX = "all-with-x" // like all and any, but fields whose name begins with xPrefix count too
	matchAnyX = "any-with-x"
	xPrefix   = "x-"
)

// A headersMatcher routes a message to the bindings whose arguments, all or any of them, are among its headers. An
// argument without a value matches any value of the header. Spec: 3.1.3.4, with RabbitMQ's values of x-match.
//
// The matcher looks bindings up instead of comparing a message with each binding. An all-binding is indexed by its set
// of field names (its shape), and then by the canonical form of its values. An any-binding is indexed by each of its
// fields separately. So a message costs one look-up per shape. There are few shapes, however many bindings there are,
// and a look-up costs no more than the size of the shape's bindings, however large the message is.
type headersMatcher struct{ shapes hamt[*headerShape] }

// A headerShape holds the bindings that test the same fields.
type headerShape struct {
	fields  []headerField
	byValue hamt[*destinations]
	longest int // no key of byValue is longer, in bytes
}

type headerField struct {
	name     string
	presence bool // any value matches
}

func checkHeadersBinding(b *Binding) error {
	v, ok := b.Args.Lookup(matchArg)
	if !ok {
		return nil
	}
	s, ok := v.(string)
	if !ok {
		return amqp.Errorf(amqp.PreconditionFailed, "Invalid x-match field type %s (value %s); expected longstr",
			amqp.TypeName(v), term.Erlang(v))
	}
	switch s {
	case matchAll, matchAny, matchAllX, matchAnyX:
		return nil
	}
	return amqp.Errorf(amqp.PreconditionFailed,
		"Invalid x-match field value %s; expected all, any, all-with-x, or any-with-x", term.Erlang(s))
}

// comparesSelector reports whether SelectorArg is an ordinary field in the arguments of a binding. RabbitMQ compares
// that argument with the header of that name under matchAllX and matchAnyX. So does Warren, unless the value looks like
// a condition.
func comparesSelector(args amqp.Table) bool {
	match, _ := args.Lookup(matchArg)
	text := args.Text(SelectorArg)
	return (match == matchAllX || match == matchAnyX) && !strings.ContainsAny(text, " \t\n=<>")
}

func (h headersMatcher) with(list bindOps, n int64) matcher {
	parts := make([]keyed[headerPart], 0, len(list))
	for i := range list {
		l := list[i].item
		match, _ := l.Args.Lookup(matchArg)
		withX, selectorIsField := match == matchAllX || match == matchAnyX, comparesSelector(l.Args)
		var fields amqp.Table
		for _, f := range l.Args {
			if f.Name == matchArg || f.Name == SelectorArg && !selectorIsField {
				continue
			}
			if withX || !strings.HasPrefix(f.Name, xPrefix) {
				fields = append(fields, f)
			}
		}
		if match == matchAny || match == matchAnyX {
			for i := range fields {
				parts = append(parts, partOf(l, fields[i:i+1]))
			}
			continue
		}
		slices.SortStableFunc(fields, func(a, b amqp.Field) int { return strings.Compare(a.Name, b.Name) })
		parts = append(parts, partOf(l, fields))
	}
	mergeValues := func(old *destinations, there bool, same []keyed[headerPart]) (*destinations, bool) {
		if !there {
			old = &destinations{}
		}
		list := make(bindOps, len(same))
		for i := range same {
			list[i].item = same[i].item.op
		}
		next := old.with(list, n)
		return &next, !next.empty()
	}
	mergeShape := func(old *headerShape, there bool, same []keyed[headerPart]) (*headerShape, bool) {
		shape := headerShape{fields: same[0].item.fields}
		if there {
			shape = *old
		}
		for i := range same {
			same[i].key = same[i].item.values
			same[i].hash = hashOf(same[i].key)
			shape.longest = max(shape.longest, len(same[i].key))
		}
		shape.byValue = merge(shape.byValue, same, mergeValues)
		return &shape, shape.byValue.size > 0
	}
	return headersMatcher{merge(h.shapes, parts, mergeShape)}
}

// A headerPart is a set of fields that a message must have, all of them, to match a binding.
type headerPart struct {
	fields []headerField
	values string
	op     *bindOp
}

// partOf returns a headerPart, keyed by the name of its shape.
func partOf(l *bindOp, fields amqp.Table) keyed[headerPart] {
	var names, values []byte
	p := headerPart{op: l}
	for _, f := range fields {
		presence := f.Value == nil
		p.fields = append(p.fields, headerField{f.Name, presence})
		names = appendPart(names, func(b []byte) []byte { return append(b, f.Name...) })
		if presence {
			names = append(names, '*')
			continue
		}
		names = append(names, '=')
		values = appendPart(values, func(b []byte) []byte { return appendCanonical(b, f.Value) })
	}
	p.values = string(values)
	shape := string(names)
	return keyed[headerPart]{hashOf(shape), shape, p}
}

func (h headersMatcher) match(r *Router, _ *Exchange, m *Msg) bool {
	matched := false
	h.shapes.each(func(s *headerShape) bool {
		values, ok := r.headers.values(m.Headers, s)
		if !ok {
			return true
		}
		key := amqp.StringView(values) // avoids a copy; used for the look-up only
		if to, ok := s.byValue.at(key); ok {
			matched = r.sendAll(to) || matched
		}
		return true
	})
	return matched
}

// A headerScratch holds the current message's headers. The headers are split into fields when the first exchange needs
// them, and only once.
type headerScratch struct {
	split   bool
	fields  []messageField
	scanned int    // upper bound for the fields that find has scanned
	sorted  bool   // fields is sorted by name
	buf     []byte // canonical values computed so far, each preceded by its length
	key     []byte
}

type messageField struct {
	name     []byte
	kind     byte
	raw      []byte
	alone    amqp.RawTable // a table with only this field
	from, to int           // position in buf; to is 0 until the value is computed
	hash     uint64        // stableHash of the canonical value; 0 until it is computed
}

func (s *headerScratch) reset() {
	clear(s.fields)
	s.split, s.sorted, s.scanned = false, false, 0
	s.fields, s.buf = s.fields[:0], s.buf[:0]
}

// values returns the canonical values of a shape's fields in t, in the form that partOf produces. The second result is
// false if a field is missing, or if the values are too long for the shape's bindings. The bytes are valid until the
// next call.
func (s *headerScratch) values(t amqp.RawTable, shape *headerShape) ([]byte, bool) {
	s.key = s.key[:0]
	for _, wanted := range shape.fields {
		f := s.find(t, wanted.name)
		if f == nil {
			return nil, false
		}
		if wanted.presence {
			continue
		}
		value := s.canonical(f)
		if len(s.key)+len(value) > shape.longest {
			return nil, false
		}
		s.key = append(s.key, value...)
	}
	return s.key, true
}

// hash returns the stableHash of the canonical value of the field of t called name.
func (s *headerScratch) hash(t amqp.RawTable, name string) (uint64, bool) {
	f := s.find(t, name)
	if f == nil {
		return 0, false
	}
	if f.hash == 0 {
		f.hash = stableHash(stableSeed, s.canonical(f))
	}
	return f.hash, true
}

// canonical returns the canonical value of f, preceded by its length.
func (s *headerScratch) canonical(f *messageField) []byte {
	if f.to == 0 {
		f.from = len(s.buf)
		s.buf = append(s.buf, 0, 0, 0, 0)
		s.buf = appendCanonicalField(s.buf, f.alone, f.name, f.kind, f.raw)
		f.to = len(s.buf)
		binary.BigEndian.PutUint32(s.buf[f.from:], uint32(f.to-f.from-4))
	}
	return s.buf[f.from:f.to]
}

func (s *headerScratch) splitFields(t amqp.RawTable) {
	s.split = true
	for {
		name, kind, raw, rest := t.CutField()
		if kind == 0 {
			return
		}
		s.fields = append(s.fields, messageField{name: name, kind: kind, raw: raw, alone: t[:len(t)-len(rest)]})
		t = rest
	}
}

// scansMax is the number of linear scans after which find sorts the fields and uses a binary search.
const scansMax = 64

// find returns the first field of t called name, as RabbitMQ does for duplicate names. The result is valid until the
// next call.
func (s *headerScratch) find(t amqp.RawTable, name string) *messageField {
	if !s.split {
		s.splitFields(t)
	}
	if !s.sorted && s.scanned > scansMax*len(s.fields) {
		slices.SortStableFunc(s.fields, func(a, b messageField) int { return bytes.Compare(a.name, b.name) })
		s.sorted = true
	}
	if s.sorted {
		at := sort.Search(len(s.fields), func(i int) bool { return string(s.fields[i].name) >= name })
		if at < len(s.fields) && string(s.fields[at].name) == name {
			return &s.fields[at]
		}
		return nil
	}
	s.scanned += len(s.fields)
	for i := range s.fields {
		if string(s.fields[i].name) == name {
			return &s.fields[i]
		}
	}
	return nil
}
