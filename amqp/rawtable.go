package amqp

import "encoding/binary"

// A RawTable is the undecoded contents of a field table, without the leading length. It gives access to single fields
// without decoding or allocating the rest. It is valid as long as the frame that contains it.
type RawTable []byte

// Lookup returns the type letter and the undecoded value of the first field called name. For S and x the value is the
// string itself, for A and F the contents; lengths are left out. ok is false if there is no such field, or if t is
// malformed before the field.
func (t RawTable) Lookup(name string) (kind byte, value []byte, ok bool) {
	kind, value, _ = CutValue(t.seek(name))
	return kind, value, kind != 0
}

// seek returns the rest of t after the name of the first field called name; nil if Lookup would find none.
func (t RawTable) seek(name string) []byte {
	for len(t) > 0 && int(t[0]) < len(t) {
		end := 1 + int(t[0])
		if string(t[1:end]) == name {
			return t[end:]
		}
		_, _, t = CutValue(t[end:])
	}
	return nil
}

// Value decodes the first field called name, into one of the Go types listed at Table.
func (t RawTable) Value(name string) (any, bool) {
	r := fieldReader{rest: t.seek(name)}
	if r.rest == nil {
		return nil, false
	}
	v := r.value(0)
	return v, r.err == nil
}

// Table decodes t. From a malformed table it returns the fields before the error.
func (t RawTable) Table() Table {
	out, _ := ParseTable(t)
	return out
}

// Check validates t, including nested tables, without allocating.
func (t RawTable) Check() error { return t.check(0) }

func (t RawTable) check(depth int) error {
	if depth > MaxTableDepth {
		return Errorf(SyntaxError, "tables nest deeper than %d", MaxTableDepth)
	}
	r := fieldReader{rest: t}
	for r.err == nil && len(r.rest) > 0 {
		r.shortBytes()
		r.checkValue(depth)
	}
	return r.err
}

func (r *fieldReader) checkValue(depth int) {
	kind, value := r.rawValue()
	if r.err != nil {
		return
	}
	switch kind {
	case 'F':
		r.fail(RawTable(value).check(depth + 1))
	case 'A':
		if depth >= MaxTableDepth {
			r.fail(Errorf(SyntaxError, "tables nest deeper than %d", MaxTableDepth))
			return
		}
		sub := fieldReader{rest: value}
		for sub.err == nil && len(sub.rest) > 0 {
			sub.checkValue(depth + 1)
		}
		r.fail(sub.err)
	}
}

// NormalizeLongs replaces the type letter L by l, in nested tables and arrays too. Both mean a 64-bit integer, but not
// all clients accept L.
func (t RawTable) NormalizeLongs() {
	r := fieldReader{rest: t}
	for r.err == nil && len(r.rest) > 0 {
		r.shortBytes()
		r.normalizeLongs()
	}
}

func (r *fieldReader) normalizeLongs() {
	if r.err == nil && len(r.rest) > 0 && r.rest[0] == 'L' {
		r.rest[0] = 'l'
	}
	switch kind, value := r.rawValue(); kind {
	case 'F':
		RawTable(value).NormalizeLongs()
	case 'A':
		sub := fieldReader{rest: value}
		for sub.err == nil && len(sub.rest) > 0 {
			sub.normalizeLongs()
		}
	}
}

// CutValue returns the first value in b, in the form of RawTable.Lookup, and the bytes after it. b is the contents of
// an array, or of a table after a field's name. If b is empty or malformed, kind is 0 and rest is empty.
func CutValue(b []byte) (kind byte, value, rest []byte) {
	if len(b) == 0 {
		return 0, nil, nil
	}
	from, to := uint64(1), uint64(valueSizes[b[0]])
	if to == lengthPrefixed && len(b) >= 5 {
		from, to = 5, 5+uint64(binary.BigEndian.Uint32(b[1:]))
	}
	if to == 0 || to > uint64(len(b)) {
		return 0, nil, nil
	}
	return b[0], b[from:to:to], b[to:]
}

// valueSizes has the size of a value with its type letter, by that letter; 0 for an unknown one.
var valueSizes = [256]uint8{
	'V': 1, 't': 2, 'b': 2, 'B': 2, 's': 3, 'u': 3, 'I': 5, 'i': 5, 'f': 5, 'D': 6, 'l': 9, 'L': 9, 'd': 9, 'T': 9,
	'S': lengthPrefixed, 'x': lengthPrefixed, 'A': lengthPrefixed, 'F': lengthPrefixed,
}

// lengthPrefixed stands for the size of a value that begins with its length.
const lengthPrefixed = 255

// rawValue skips one value and returns its type letter and bytes.
func (r *fieldReader) rawValue() (kind byte, value []byte) {
	if r.err != nil {
		return 0, nil
	}
	kind, value, rest := CutValue(r.rest)
	switch {
	case kind != 0:
		r.rest = rest
	case len(r.rest) > 0 && valueSizes[r.rest[0]] == 0:
		r.fail(Errorf(SyntaxError, "unknown field type %d", r.rest[0]))
	default:
		r.fail(errShort)
	}
	return kind, value
}
