package amqp10

import (
	"fmt"
	"math"
	"slices"
)

//go:generate go run ./gen -in spec/performatives.txt -out performatives_gen.go

// A Composite is a performative, or another described list of the specification.
type Composite interface {
	// Decode replaces the Composite by the first value in b, and returns the bytes after the value. It validates the
	// whole value. Fields of the types []byte and Raw are slices of b. Only strings, symbols and maps are allocated.
	Decode(b []byte) (rest []byte, err error)
	// Append appends the encoding, with the short form of the descriptor: go-amqp reads no other form.
	Append(b []byte) []byte
}

// A Descriptor identifies a composite type.
type Descriptor uint64

// A Raw is an encoded value. nil stands for null.
type Raw []byte

// Type returns the descriptor of the value; 0 if the value has none, or an unknown symbol.
func (r Raw) Type() Descriptor {
	descriptor, _ := cutDescriptor(r)
	return Descriptor(descriptor)
}

// Encode returns the encoding of c, as a field of another composite.
func Encode(c Composite) Raw { return c.Append(nil) }

// An Optional is a number that may be absent.
type Optional[T any] struct {
	Value T
	Set   bool
}

// Some returns an Optional that is present.
func Some[T any](v T) Optional[T] { return Optional[T]{v, true} }

// Or returns the value, or absent if there is none.
func (o Optional[T]) Or(absent T) T {
	if o.Set {
		return o.Value
	}
	return absent
}

// Symbols are the value of a field that may have several symbols, such as capabilities.
type Symbols []Symbol

// Has reports whether s has the symbol.
func (s Symbols) Has(symbol Symbol) bool { return slices.Contains(s, symbol) }

// A fieldReader reads the fields of a composite in their order. After an error all fields are absent.
type fieldReader struct {
	composite, field string // names, for errors
	list             sequence
	v                value  // the current field
	encoded          []byte // the same, with its constructor
	err              error
}

// begin starts to read the composite at the start of b, and returns the bytes after the composite.
func (r *fieldReader) begin(b []byte, want Descriptor, name string) (rest []byte) {
	r.composite = name
	check := newChecker(len(b))
	rest, err := check.value(b, 0)
	descriptor, list, _ := cutSection(b)
	switch {
	case err != nil:
		r.err = fmt.Errorf("%s: %w", name, err)
	case Descriptor(descriptor) != want || !list.isList():
		r.err = fmt.Errorf("expected %s, found a value with the descriptor %#x", name, descriptor)
	default:
		r.list = list.elements()
	}
	return rest
}

// next moves to the next field, and reports whether that field is present.
func (r *fieldReader) next(name string) bool {
	if r.list.left == 0 {
		return false
	}
	before := r.list.rest
	r.field, r.v = name, r.list.next()
	r.encoded = before[:len(before)-len(r.list.rest)]
	return r.encoded[0] != codeNull
}

// require is next for a mandatory field.
func (r *fieldReader) require(name string) bool {
	ok := r.next(name)
	if !ok && r.err == nil {
		r.err = fmt.Errorf("%s lacks its field %s", r.composite, name)
	}
	return ok
}

// expect fails unless the current field has the right type.
func (r *fieldReader) expect(ok bool, typ string) {
	if !ok {
		r.err = fmt.Errorf("the field %s of %s is not %s", r.field, r.composite, typ)
		r.list.left = 0
	}
}

func (r *fieldReader) boolean() bool {
	code := r.v.code
	r.expect(code == codeTrue || code == codeFalse || code == codeBoolean, "a boolean")
	return r.v.isTrue()
}

// number accepts an unsigned integer of any width, if its value fits.
func (r *fieldReader) number(most uint64, typ string) uint64 {
	n, ok := r.v.unsigned()
	r.expect(ok && n <= most, typ)
	return n
}

func (r *fieldReader) ubyte() uint8   { return uint8(r.number(math.MaxUint8, "a ubyte")) }
func (r *fieldReader) ushort() uint16 { return uint16(r.number(math.MaxUint16, "a ushort")) }
func (r *fieldReader) uint() uint32   { return uint32(r.number(math.MaxUint32, "a uint")) }
func (r *fieldReader) ulong() uint64  { return r.number(math.MaxUint64, "a ulong") }

// binary also accepts a string or a symbol, like the next two methods.
func (r *fieldReader) binary() []byte {
	text, ok := r.v.text()
	r.expect(ok, "a binary, a string or a symbol")
	return text
}

func (r *fieldReader) string() string { return string(r.binary()) }
func (r *fieldReader) symbol() Symbol { return Symbol(r.binary()) }

func (r *fieldReader) symbols() (all Symbols) {
	if r.v.kind() != codeArray && !r.v.isList() {
		return Symbols{r.symbol()}
	}
	for s := r.v.elements(); s.left > 0 && r.err == nil; {
		r.v = s.next()
		all = append(all, r.symbol())
	}
	return all
}

func (r *fieldReader) entries() Map {
	m, ok := r.v.decode().(Map)
	r.expect(ok, "a map")
	return m
}

func (r *fieldReader) raw() Raw { return r.encoded }

// A fieldWriter appends the fields of a composite in their order. It leaves out the nulls at the end.
type fieldWriter struct {
	b     []byte
	at    int // of the list, see begin
	count int // of the fields in b
	nulls int // absent fields that are not in b yet
}

func beginFields(b []byte, d Descriptor) fieldWriter {
	b, at := begin(appendSection(b, byte(d)), codeList)
	return fieldWriter{b: b, at: at}
}

// present returns is. If is is false, the next field is null.
func (w *fieldWriter) present(is bool) bool {
	if !is {
		w.nulls++
	}
	return is
}

// next returns the bytes to which the next field is appended.
func (w *fieldWriter) next() []byte {
	w.count += w.nulls + 1
	for ; w.nulls > 0; w.nulls-- {
		w.b = append(w.b, codeNull)
	}
	return w.b
}

func (w *fieldWriter) boolean(v bool)    { w.b = appendBool(w.next(), v) }
func (w *fieldWriter) ubyte(n uint8)     { w.b = append(w.next(), codeUbyte, n) }
func (w *fieldWriter) ushort(n uint16)   { w.b = be.AppendUint16(append(w.next(), codeUshort), n) }
func (w *fieldWriter) uint(n uint32)     { w.b = appendUint(w.next(), n) }
func (w *fieldWriter) ulong(n uint64)    { w.b = appendUlong(w.next(), n) }
func (w *fieldWriter) binary(s []byte)   { w.b = appendText(w.next(), codeBinary, s) }
func (w *fieldWriter) string(s string)   { w.b = appendText(w.next(), codeString, s) }
func (w *fieldWriter) symbol(s Symbol)   { w.b = appendText(w.next(), codeSymbol, string(s)) }
func (w *fieldWriter) symbols(s Symbols) { w.b = appendArray(w.next(), codeSymbol, s) }
func (w *fieldWriter) entries(m Map)     { w.b = Append(w.next(), m) }
func (w *fieldWriter) raw(r Raw)         { w.b = append(w.next(), r...) }

func (w *fieldWriter) end() []byte {
	if w.count == 0 {
		return append(w.b[:w.at], codeList0)
	}
	return end(w.b, w.at, w.count)
}
