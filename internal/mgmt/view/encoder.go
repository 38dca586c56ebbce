// Package view writes the JSON of the management API: objects, reduced to the requested columns, and lists of objects,
// filtered, sorted and paged. The handlers below internal/mgmt define the contents of objects; this package knows
// nothing of brokers.
//
// An object is a function that writes its members to an Encoder, one after the other. The Encoder skips the members
// that were not requested. So the same function is used for a whole object, for a few columns, and for the value by
// which a list is sorted, without intermediate data and without reflection.
package view

import (
	"bytes"
	"io"
	"iter"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
)

// An Encoder appends JSON. Each value in an object has a name; in an array names are ignored. Call End for every Object
// and Array that returned true.
type Encoder struct {
	buf    []byte
	levels []level  // open objects and arrays, outermost first
	key    *sortKey // if set, nothing is written, and the value of the single requested column is stored here

	out io.Writer // if set, receives buf whenever buf is large
	err error     // of out; further output is dropped
}

type level struct {
	want  *columns // nil: everything
	array bool
	some  bool // the level has a value already
}

// NewEncoder returns an Encoder without a limit to certain columns.
func NewEncoder() *Encoder { return &Encoder{} }

// Bytes returns the JSON, valid until the next call of a method.
func (e *Encoder) Bytes() []byte { return e.buf }

// Single reports whether only one value is requested, for sorting or filtering. Then stop writing the object when Found
// returns true.
func (e *Encoder) Single() bool { return e.key != nil }

// Found reports whether the requested value has been written. Call Found only if Single returns true.
func (e *Encoder) Found() bool { return e.key.found }

// field starts a value, with the comma and the name. The result is false if the value was not requested.
func (e *Encoder) field(name string) (want *columns, ok bool) {
	if len(e.levels) == 0 {
		return nil, true
	}
	top := &e.levels[len(e.levels)-1]
	want = top.want
	if !top.array && want != nil {
		want, ok = want.child(name)
		if !ok {
			return nil, false
		}
	}
	if e.key != nil {
		return want, true
	}
	if top.some {
		e.buf = append(e.buf, ',')
	}
	top.some = true
	if !top.array {
		e.buf = append(appendString(e.buf, name), ':')
	}
	return want, true
}

// Object starts an object. If the result is false, the object was not requested: skip its members and do not call End.
// It is always true for an element of an array.
func (e *Encoder) Object(name string) bool { return e.open(name, false) }

// Array starts an array. The result is the same as for Object.
func (e *Encoder) Array(name string) bool { return e.open(name, true) }

func (e *Encoder) open(name string, array bool) bool {
	want, ok := e.field(name)
	if !ok {
		return false
	}
	if e.key == nil {
		e.buf = append(e.buf, "{["[btoi(array)])
	} else if want == nil && !array && len(e.levels) > 0 { // the object itself is the requested value
		e.key.set(keyWord, 0, "object")
		if !e.levels[len(e.levels)-1].array {
			return false
		}
		want = new(columns) // none of its members
	}
	e.levels = append(e.levels, level{want: want, array: array})
	return true
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// End ends the innermost object or array.
func (e *Encoder) End() {
	last := len(e.levels) - 1
	if e.key == nil {
		e.buf = append(e.buf, "}]"[btoi(e.levels[last].array)])
	}
	e.levels = e.levels[:last]
	e.flush(flushAt)
}

// flush writes the buffer to e.out, if e.out is set and the buffer has at least the given number of bytes.
func (e *Encoder) flush(least int) {
	if e.out == nil || len(e.buf) < least {
		return
	}
	if e.err == nil {
		_, e.err = e.out.Write(e.buf)
	}
	e.buf = e.buf[:0]
}

// scalar starts a value, and reports whether the caller must append it. The other arguments are its sortKey.
func (e *Encoder) scalar(name string, kind keyKind, num float64, text string) bool {
	_, ok := e.field(name)
	if ok && e.key != nil {
		e.key.set(kind, num, text)
	}
	return ok && e.key == nil
}

// String writes a string. Bytes that are not valid UTF-8 become U+FFFD.
func (e *Encoder) String(name, v string) {
	if !e.scalar(name, keyText, 0, v) {
		return
	}
	e.buf = append(e.buf, '"')
	for len(v) > flushAt && e.err == nil { // in parts, because escapes can make a payload six times as long
		end := flushAt
		for end < min(len(v), flushAt+utf8.UTFMax-1) && !utf8.RuneStart(v[end]) {
			end++
		}
		e.buf, v = appendEscaped(e.buf, v[:end]), v[end:]
		e.flush(flushAt)
	}
	if e.err == nil {
		e.buf = append(appendEscaped(e.buf, v), '"')
	}
}

// Int writes a whole number.
func (e *Encoder) Int(name string, v int64) {
	if e.scalar(name, keyNumber, float64(v), "") {
		e.buf = strconv.AppendInt(e.buf, v, 10)
	}
}

// Uint is Int for numbers that may need all 64 bits.
func (e *Encoder) Uint(name string, v uint64) {
	if e.scalar(name, keyNumber, float64(v), "") {
		e.buf = strconv.AppendUint(e.buf, v, 10)
	}
}

// Float writes a floating-point number. 1 is written as 1.0, NaN and infinity as null.
func (e *Encoder) Float(name string, v float64) {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		e.Null(name)
	} else if e.scalar(name, keyNumber, v, "") {
		e.buf = appendFloat(e.buf, v)
	}
}

func appendFloat(b []byte, v float64) []byte {
	if v == math.Trunc(v) && math.Abs(v) < 1e15 {
		return append(strconv.AppendInt(b, int64(v), 10), ".0"...)
	}
	return strconv.AppendFloat(b, v, 'g', -1, 64)
}

// Bool writes true or false.
func (e *Encoder) Bool(name string, v bool) {
	if e.scalar(name, keyWord, float64(btoi(v)), "") {
		e.buf = strconv.AppendBool(e.buf, v)
	}
}

// Null writes null.
func (e *Encoder) Null(name string) {
	if _, ok := e.field(name); ok && e.key == nil {
		e.buf = append(e.buf, "null"...)
	}
}

// Strings writes an array of strings.
func (e *Encoder) Strings(name string, v []string) {
	if e.Array(name) {
		for _, s := range v {
			e.String("", s)
		}
		e.End()
	}
}

// Objects writes an array with an object for each item, if the array was requested. The body of the loop over the
// result writes the members of one object.
func Objects[T any](e *Encoder, name string, items []T) iter.Seq2[int, T] {
	return func(yield func(int, T) bool) {
		if !e.Array(name) {
			return
		}
		for i, more := 0, true; more && i < len(items) && e.Object(""); i++ {
			more = yield(i, items[i])
			e.End()
		}
		e.End()
	}
}

// Splice writes the members of an object that is already JSON. If not all of its columns are requested, Splice writes
// nothing and returns false.
func (e *Encoder) Splice(object []byte) bool {
	top := &e.levels[len(e.levels)-1]
	if e.key != nil || top.want != nil {
		return false
	}
	object = bytes.TrimSpace(object)
	if members := object[1 : len(object)-1]; len(members) > 0 {
		if top.some {
			e.buf = append(e.buf, ',')
		}
		top.some = true
		e.buf = append(e.buf, members...)
	}
	return true
}

// Table writes a field table as an object. Fields without a value become "undefined", as in RabbitMQ, because clients
// may send the table back, and null is not allowed in arguments.
func (e *Encoder) Table(name string, t amqp.Table) {
	if !e.Object(name) {
		return
	}
	for _, f := range t.Unique() { // a parser of JSON would take the last value, but the broker obeys the first
		e.inTable(f.Name, f.Value)
	}
	e.End()
}

func (e *Encoder) inTable(name string, v any) {
	if v == nil {
		v = "undefined"
	}
	e.Value(name, v)
}

// Value writes any value of a field table, or any value that encoding/json produces.
func (e *Encoder) Value(name string, v any) {
	switch v := v.(type) {
	case nil:
		e.Null(name)
	case bool:
		e.Bool(name, v)
	case string:
		e.String(name, v)
	case []byte:
		e.String(name, string(v))
	case int:
		e.Int(name, int64(v))
	case float32:
		e.Float(name, float64(v))
	case float64:
		e.Float(name, v)
	case amqp.Timestamp:
		e.Int(name, int64(v))
	case amqp.Decimal:
		e.Float(name, float64(v.Value)/math.Pow10(int(v.Scale)))
	case amqp.Table:
		e.Table(name, v)
	case amqp.Array:
		if e.Array(name) {
			for _, item := range v {
				e.inTable("", item)
			}
			e.End()
		}
	case []any:
		if e.Array(name) {
			for _, item := range v {
				e.Value("", item)
			}
			e.End()
		}
	case []string:
		e.Strings(name, v)
	case map[string]any:
		e.Map(name, v)
	default:
		n, _ := amqp.Int(v)
		e.Int(name, n)
	}
}

const hexDigits = "0123456789abcdef"

func appendString(b []byte, s string) []byte {
	return append(appendEscaped(append(b, '"'), s), '"')
}

// appendEscaped appends a string without its quotes.
func appendEscaped(b []byte, s string) []byte {
	start := 0
	for i := 0; i < len(s); {
		c := s[i]
		if c >= ' ' && c < utf8.RuneSelf && c != '"' && c != '\\' {
			i++
			continue
		}
		if c >= utf8.RuneSelf {
			r, n := utf8.DecodeRuneInString(s[i:])
			if r != utf8.RuneError || n > 1 {
				i += n
				continue
			}
			b = append(append(b, s[start:i]...), "\ufffd"...)
		} else {
			b = append(b, s[start:i]...)
			switch c {
			case '"', '\\':
				b = append(b, '\\', c)
			case '\n':
				b = append(b, '\\', 'n')
			case '\r':
				b = append(b, '\\', 'r')
			case '\t':
				b = append(b, '\\', 't')
			default:
				b = append(b, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
			}
		}
		i++
		start = i
	}
	return append(b, s[start:]...)
}

// StringOrNull writes a string, or null if the string is empty.
func (e *Encoder) StringOrNull(name, v string) {
	if v == "" {
		e.Null(name)
	} else {
		e.String(name, v)
	}
}

// EmptyArrays writes an empty array for each name.
func (e *Encoder) EmptyArrays(names ...string) {
	for _, name := range names {
		if e.Array(name) {
			e.End()
		}
	}
}
