package amqp10

import (
	"bytes"
	"fmt"
	"math"
)

// The types of AMQP 1.0 as Go values. The simple ones are nil, bool, uint8 to uint64, int8 to int64, float32, float64,
// []byte and string. A list is []any. Decimals stay Raw.
type (
	// A Symbol is a name from a fixed vocabulary.
	Symbol string
	// A Timestamp is a time in Unix milliseconds.
	Timestamp int64
	// A Char is a Unicode code point.
	Char rune
	// A UUID is as in RFC 4122.
	UUID [16]byte
	// An Array has elements of one type. Append encodes an Array as a list; only []string and Symbols become arrays.
	Array []any
	// A Map has its entries in the order of the encoding.
	Map []Entry
	// An Entry is a key of a Map with its value.
	Entry struct{ Key, Value any }
	// Described is a value with a descriptor, which is usually a uint64 or a Symbol.
	Described struct{ Descriptor, Value any }
)

// Get returns the value under a key that is a string or a Symbol; nil if there is none.
func (m Map) Get(key string) any {
	for _, e := range m {
		if name, ok := Text(e.Key); ok && name == key {
			return e.Value
		}
	}
	return nil
}

// Text returns a string or a Symbol as a string.
func Text(v any) (s string, ok bool) {
	if symbol, ok := v.(Symbol); ok {
		return string(symbol), true
	}
	s, ok = v.(string)
	return s, ok
}

// Decode validates an encoded value, and returns it as a Go value that shares no memory with r.
func Decode(r Raw) (any, error) {
	if r == nil {
		return nil, nil
	}
	check := newChecker(len(r))
	if _, err := check.value(r, 0); err != nil {
		return nil, err
	}
	v, _ := decodeNext(r)
	return v, nil
}

// decodeNext decodes the first value in b, which is valid.
func decodeNext(b []byte) (_ any, rest []byte) {
	if b[0] != codeDescribed {
		v, rest := cutAs(b[0], b[1:])
		return v.decode(), rest
	}
	descriptor, rest := decodeNext(b[1:])
	v, rest := decodeNext(rest)
	return Described{descriptor, v}, rest
}

// decode returns a valid value as a Go value.
func (v value) decode() any {
	n, _ := Scalar{v}.Int()
	switch v.kind() {
	case codeNull:
		return nil
	case codeTrue, codeFalse, codeBoolean:
		return v.isTrue()
	case codeUbyte:
		return uint8(n)
	case codeUshort:
		return uint16(n)
	case codeUint0, codeSmallUint, codeUint:
		return uint32(n)
	case codeUlong0, codeSmallUlong, codeUlong:
		return uint64(n)
	case codeByte:
		return int8(n)
	case codeShort:
		return int16(n)
	case codeSmallInt, codeInt:
		return int32(n)
	case codeSmallLong, codeLong:
		return n
	case codeTimestamp:
		return Timestamp(n)
	case codeFloat:
		return math.Float32frombits(be.Uint32(v.data))
	case codeDouble:
		return math.Float64frombits(be.Uint64(v.data))
	case codeChar:
		return Char(be.Uint32(v.data))
	case codeUUID:
		return UUID(v.data)
	case codeBinary:
		return bytes.Clone(v.data)
	case codeString:
		return string(v.data)
	case codeSymbol:
		return Symbol(v.data)
	case codeList0, codeList, codeMap, codeArray:
		return v.decodeElements()
	}
	return Raw(v.appendTo(nil))
}

// decodeElements decodes a valid list, map or array. The elements of an array lose their descriptor.
func (v value) decodeElements() any {
	s := v.elements()
	all := make([]any, s.left)
	for i := range all {
		if s.array {
			all[i] = s.next().decode()
		} else {
			all[i], s.rest = decodeNext(s.rest)
		}
	}
	switch v.kind() {
	case codeArray:
		return Array(all)
	case codeMap:
		m := make(Map, len(all)/2)
		for i := range m {
			m[i] = Entry{all[2*i], all[2*i+1]}
		}
		return m
	}
	return all
}

// Append appends the encoding of a result of Decode, a Composite, a Raw, a []string or Symbols. Any other type is a bug
// in the caller, and panics.
func Append(b []byte, v any) []byte {
	switch v := v.(type) {
	case nil:
		return append(b, codeNull)
	case bool:
		return appendBool(b, v)
	case uint8:
		return append(b, codeUbyte, v)
	case uint16:
		return be.AppendUint16(append(b, codeUshort), v)
	case uint32:
		return appendUint(b, v)
	case uint64:
		return appendUlong(b, v)
	case int8:
		return append(b, codeByte, byte(v))
	case int16:
		return be.AppendUint16(append(b, codeShort), uint16(v))
	case int32:
		return be.AppendUint32(append(b, codeInt), uint32(v))
	case int64:
		return be.AppendUint64(append(b, codeLong), uint64(v))
	case Timestamp:
		return be.AppendUint64(append(b, codeTimestamp), uint64(v))
	case float32:
		return be.AppendUint32(append(b, codeFloat), math.Float32bits(v))
	case float64:
		return be.AppendUint64(append(b, codeDouble), math.Float64bits(v))
	case Char:
		return be.AppendUint32(append(b, codeChar), uint32(v))
	case UUID:
		return append(append(b, codeUUID), v[:]...)
	case []byte:
		return appendText(b, codeBinary, v)
	case string:
		return appendText(b, codeString, v)
	case Symbol:
		return appendText(b, codeSymbol, string(v))
	}
	return appendCompound(b, v)
}

// appendCompound is the part of Append for values that consist of other values.
func appendCompound(b []byte, v any) []byte {
	switch v := v.(type) {
	case Raw:
		if v == nil {
			return append(b, codeNull)
		}
		return append(b, v...)
	case Composite:
		return v.Append(b)
	case Described:
		return Append(Append(append(b, codeDescribed), v.Descriptor), v.Value)
	case []string:
		return appendArray(b, codeString, v)
	case Symbols:
		return appendArray(b, codeSymbol, v)
	case Array:
		return appendCompound(b, []any(v))
	case []any:
		b, at := begin(b, codeList)
		for _, e := range v {
			b = Append(b, e)
		}
		return end(b, at, len(v))
	case Map:
		b, at := begin(b, codeMap)
		for _, e := range v {
			b = Append(Append(b, e.Key), e.Value)
		}
		return end(b, at, 2*len(v))
	}
	panic(fmt.Sprintf("amqp10: cannot encode a %T", v))
}

// appendUlong appends a ulong. Descriptors need the short form, see Composite.
func appendUlong(b []byte, n uint64) []byte {
	if n <= math.MaxUint8 {
		return append(b, codeSmallUlong, byte(n))
	}
	return be.AppendUint64(append(b, codeUlong), n)
}

// appendArray appends an array of strings or symbols.
func appendArray[T ~string](b []byte, code byte, texts []T) []byte {
	b, at := begin(b, codeArray)
	b = append(b, code|wide)
	for _, s := range texts {
		b = append(be.AppendUint32(b, uint32(len(s))), s...)
	}
	return endWide(b, at, len(texts))
}
