package amqp

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
)

// MaxTableDepth is the limit for nested tables and arrays. RabbitMQ has none. No honest client needs more; deeper
// nesting is an attack on the stack.
const MaxTableDepth = 64

// A Table is a field table, in wire order. Names may occur more than once; like RabbitMQ, Lookup finds the first.
//
// Each of RabbitMQ's type letters has one Go type:
//
//	t bool    b int8   B uint8   s int16   u uint16   I int32   i uint32   l int64 (L is read as l)
//	f float32   d float64   D Decimal   S string   x []byte   T Timestamp   A Array   F Table   V nil
//
// Spec: 4.2.5.5, with the letters that RabbitMQ and its clients use in place of the specification's.
type Table []Field

// A Field is one entry of a Table.
type Field struct {
	Name  string // at most 255 bytes
	Value any
}

// An Array is a field array: values of any of a Table's types.
type Array []any

// StringArray returns an Array of the strings in list.
func StringArray(list []string) Array {
	a := make(Array, len(list))
	for i, s := range list {
		a[i] = s
	}
	return a
}

// Strings returns the strings in a, and ignores other elements. The result is nil if there are none.
func (a Array) Strings() (list []string) {
	for _, e := range a {
		if s, ok := e.(string); ok {
			list = append(list, s)
		}
	}
	return list
}

// A Timestamp is seconds since the Unix epoch. Spec: 4.2.5.4.
type Timestamp uint64

// A Decimal is Value divided by ten to the power of Scale.
type Decimal struct {
	Scale uint8
	Value int32
}

// Lookup returns the value of the first field called name.
func (t Table) Lookup(name string) (any, bool) {
	for i := range t {
		if t[i].Name == name {
			return t[i].Value, true
		}
	}
	return nil, false
}

// Text returns the value of the first field called name; "" if there is none, or if it is not a string.
func (t Table) Text(name string) string {
	v, _ := t.Lookup(name)
	s, _ := v.(string)
	return s
}

// Footprint returns the approximate memory of t, in bytes. A decoded table may need many times its size on the wire.
func (t Table) Footprint() (bytes int) {
	for _, f := range t {
		bytes += 16 + len(f.Name) + valueFootprint(f.Value)
	}
	return bytes
}

func valueFootprint(v any) int {
	const boxed = 48 // an interface, the header of a string or slice behind it, and spare capacity
	bytes := boxed
	switch v := v.(type) {
	case string:
		bytes += len(v)
	case []byte:
		bytes += len(v)
	case Table:
		bytes += v.Footprint()
	case Array:
		for _, item := range v {
			bytes += valueFootprint(item)
		}
	}
	return bytes
}

// With returns a copy of t in which name has the value v. An existing field keeps its position; a new field is
// appended.
func (t Table) With(name string, v any) Table {
	out := make(Table, len(t), len(t)+1)
	copy(out, t)
	for i := range out {
		if out[i].Name == name {
			out[i].Value = v
			return out
		}
	}
	return append(out, Field{name, v})
}

// Without returns a copy of t without the field called name.
func (t Table) Without(name string) Table {
	out := make(Table, 0, len(t))
	for _, f := range t {
		if f.Name != name {
			out = append(out, f)
		}
	}
	return out
}

// Strings returns the strings in the array called name, such as the routing keys in the header CC. The result is nil if
// the field is missing or is not an array.
func (t Table) Strings(name string) []string {
	v, _ := t.Lookup(name)
	a, _ := v.(Array)
	return a.Strings()
}

// Unique returns t with only the first field of each name, which is the field that Lookup finds. Without repeated names
// the result is t itself. Nested tables are not changed.
func (t Table) Unique() Table {
	if len(t) < 2 {
		return t
	}
	seen := make(map[string]bool)
	repeats := func(f Field) bool {
		before := seen[f.Name]
		seen[f.Name] = true
		return before
	}
	if !slices.ContainsFunc(t, repeats) {
		return t
	}
	clear(seen)
	return slices.DeleteFunc(slices.Clone(t), repeats)
}

// CheckArguments returns PRECONDITION_FAILED if t, or a table within t, has two different values for one name. JSON
// cannot express such a table, so an export of these arguments would not define the same object.
func (t Table) CheckArguments() error {
	if name, found := conflict(t); found {
		return Errorf(PreconditionFailed, "argument '%s' is given twice, with different values", name)
	}
	return nil
}

// conflict returns a name that has two different values in one of the tables in v.
func conflict(v any) (name string, found bool) {
	switch v := v.(type) {
	case Table:
		first := make(map[string]any)
		for _, f := range v {
			if earlier, ok := first[f.Name]; ok && !bytes.Equal(appendValue(nil, earlier), appendValue(nil, f.Value)) {
				return f.Name, true
			}
			first[f.Name] = f.Value
			name, found = conflict(f.Value)
			if found {
				return name, true
			}
		}
	case Array:
		for _, item := range v {
			name, found = conflict(item)
			if found {
				return name, true
			}
		}
	}
	return "", false
}

// Int returns v as an int64 if it is an integer of any width.
func Int(v any) (int64, bool) {
	switch n := v.(type) {
	case int8:
		return int64(n), true
	case uint8:
		return int64(n), true
	case int16:
		return int64(n), true
	case uint16:
		return int64(n), true
	case int32:
		return int64(n), true
	case uint32:
		return int64(n), true
	case int64:
		return n, true
	}
	return 0, false
}

// TypeName returns RabbitMQ's name for the type of v, as used in reply texts.
func TypeName(v any) string {
	switch v.(type) {
	case bool:
		return "bool"
	case int8:
		return "byte"
	case uint8:
		return "unsignedbyte"
	case int16:
		return "short"
	case uint16:
		return "unsignedshort"
	case int32:
		return "signedint"
	case uint32:
		return "unsignedint"
	case int64:
		return "long"
	case float32:
		return "float"
	case float64:
		return "double"
	case Decimal:
		return "decimal"
	case string:
		return "longstr"
	case []byte:
		return "binary"
	case Timestamp:
		return "timestamp"
	case Array:
		return "array"
	case Table:
		return "table"
	}
	return "void"
}

// AppendTable appends t, preceded by its length. Names longer than 255 bytes are truncated.
func AppendTable(b []byte, t Table) []byte {
	at := len(b)
	b = append(b, 0, 0, 0, 0)
	for i := range t {
		b = appendShortstr(b, t[i].Name)
		b = appendValue(b, t[i].Value)
	}
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-4))
	return b
}

// appendValue appends the type letter of v, then v. It panics for Go types that Table does not list.
func appendValue(b []byte, v any) []byte {
	be := binary.BigEndian
	switch n := v.(type) {
	case nil:
		return append(b, 'V')
	case bool:
		if n {
			return append(b, 't', 1)
		}
		return append(b, 't', 0)
	case int8:
		return append(b, 'b', byte(n))
	case uint8:
		return append(b, 'B', n)
	case int16:
		return be.AppendUint16(append(b, 's'), uint16(n))
	case uint16:
		return be.AppendUint16(append(b, 'u'), n)
	case int32:
		return be.AppendUint32(append(b, 'I'), uint32(n))
	case uint32:
		return be.AppendUint32(append(b, 'i'), n)
	case int64:
		return be.AppendUint64(append(b, 'l'), uint64(n))
	case float32:
		return be.AppendUint32(append(b, 'f'), math.Float32bits(n))
	case float64:
		return be.AppendUint64(append(b, 'd'), math.Float64bits(n))
	case Decimal:
		return be.AppendUint32(append(b, 'D', n.Scale), uint32(n.Value))
	case string:
		return append(be.AppendUint32(append(b, 'S'), uint32(len(n))), n...)
	case []byte:
		return append(be.AppendUint32(append(b, 'x'), uint32(len(n))), n...)
	case Timestamp:
		return be.AppendUint64(append(b, 'T'), uint64(n))
	case Array:
		b = append(b, 'A')
		at := len(b)
		b = append(b, 0, 0, 0, 0)
		for _, e := range n {
			b = appendValue(b, e)
		}
		be.PutUint32(b[at:], uint32(len(b)-at-4))
		return b
	case Table:
		return AppendTable(append(b, 'F'), n)
	}
	panic("amqp: a table holds a value of a type that has no letter: " + TypeName(v))
}

// ParseTable decodes the contents b of a table, without the leading length. The result shares no memory with b.
func ParseTable(b []byte) (Table, error) {
	r := fieldReader{rest: b}
	t := r.tableBody(0)
	return t, r.err
}

func (r *fieldReader) table() Table {
	n := r.long()
	sub := fieldReader{rest: r.take(uint64(n)), err: r.err}
	t := sub.tableBody(0)
	r.fail(sub.err)
	return t
}

// tableBody reads fields until r is empty.
func (r *fieldReader) tableBody(depth int) Table {
	if depth > MaxTableDepth {
		r.fail(Errorf(SyntaxError, "tables nest deeper than %d", MaxTableDepth))
		return nil
	}
	var t Table
	for r.err == nil && len(r.rest) > 0 {
		name := r.shortstr()
		v := r.value(depth)
		if r.err == nil {
			t = append(t, Field{name, v})
		}
	}
	return t
}

func (r *fieldReader) value(depth int) any {
	kind := r.octet()
	switch kind {
	case 't':
		return r.octet() != 0
	case 'b':
		return int8(r.octet())
	case 'B':
		return r.octet()
	case 's':
		return int16(r.short())
	case 'u':
		return r.short()
	case 'I':
		return int32(r.long())
	case 'i':
		return r.long()
	case 'l', 'L':
		return int64(r.longlong())
	case 'f':
		return math.Float32frombits(r.long())
	case 'd':
		return math.Float64frombits(r.longlong())
	case 'D':
		return Decimal{Scale: r.octet(), Value: int32(r.long())}
	case 'S':
		return r.longstr()
	case 'x':
		return append([]byte{}, r.take(uint64(r.long()))...)
	case 'T':
		return Timestamp(r.longlong())
	case 'V':
		return nil
	case 'A':
		return r.array(depth)
	case 'F':
		sub := fieldReader{rest: r.take(uint64(r.long())), err: r.err}
		t := sub.tableBody(depth + 1)
		if t == nil {
			t = Table{}
		}
		r.fail(sub.err)
		return t
	}
	if r.err == nil {
		r.fail(Errorf(SyntaxError, "unknown field type %d", kind))
	}
	return nil
}

// array reads a field array, which lies in depth arrays and tables.
func (r *fieldReader) array(depth int) Array {
	sub := fieldReader{rest: r.take(uint64(r.long())), err: r.err}
	a := Array{}
	if depth >= MaxTableDepth {
		sub.fail(Errorf(SyntaxError, "tables nest deeper than %d", MaxTableDepth))
	}
	for sub.err == nil && len(sub.rest) > 0 {
		if v := sub.value(depth + 1); sub.err == nil {
			a = append(a, v)
		}
	}
	r.fail(sub.err)
	return a
}
