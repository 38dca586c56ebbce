package amqp

import (
	"encoding/binary"
	"math/bits"
)

// A Property is one of the basic properties, by its place in a content header.
type Property uint8

// The properties that other protocols can have. cluster-id is not among them.
const (
	PropContentType Property = iota
	PropContentEncoding
	PropHeaders
	PropDeliveryMode
	PropPriority
	PropCorrelationID
	PropReplyTo
	PropExpiration
	PropMessageID
	PropTimestamp
	PropType
	PropUserID
	PropAppID
	PropertyCount
)

// Flag returns the property flag of p.
func (p Property) Flag() uint16 { return FlagContentType >> p }

// Fields has the encoded value of each Property, without its length; nil if the property is absent. Protocols convert
// messages through Fields: see model.go. The values are borrowed, and no method allocates but to grow its output.
type Fields [PropertyCount][]byte

// Parse fills the zero Fields with slices of the payload of a content header, as far as the payload is well-formed.
func (f *Fields) Parse(header []byte) {
	if len(header) < headFixed+2 {
		return
	}
	flags, c := binary.BigEndian.Uint16(header[headFixed:]), Cursor{Rest: header[headFixed+2:]}
	for p := firstOf(flags); p < PropertyCount; p = firstOf(flags) {
		flags &^= p.Flag()
		switch p {
		case PropHeaders:
			if size := c.Take(4); size != nil {
				f[p] = c.Take(uint64(binary.BigEndian.Uint32(size)))
			}
		case PropDeliveryMode, PropPriority:
			f[p] = c.Take(1)
		case PropTimestamp:
			f[p] = c.Take(8)
		default:
			f[p] = c.Take(uint64(c.Octet()))
		}
	}
}

func firstOf(flags uint16) Property { return Property(bits.LeadingZeros16(flags)) }

// Flags returns the property flags of the properties that are present.
func (f *Fields) Flags() (flags uint16) {
	for p := range PropertyCount {
		if f[p] != nil {
			flags |= p.Flag()
		}
	}
	return flags
}

// Headers returns the headers property.
func (f *Fields) Headers() RawTable { return f[PropHeaders] }

// AppendHeader appends the payload of a content header for a body of size bytes. Each value must fit its property.
func (f *Fields) AppendHeader(b []byte, size int) []byte {
	b = appendShort(appendLonglong(append(b, 0, 60, 0, 0), uint64(size)), f.Flags())
	for p := range PropertyCount {
		switch {
		case f[p] == nil:
			continue
		case p == PropHeaders:
			b = appendLong(b, uint32(len(f[p])))
		case p != PropDeliveryMode && p != PropPriority && p != PropTimestamp:
			b = append(b, byte(len(f[p])))
		}
		b = append(b, f[p]...)
	}
	return b
}

// CutField returns the first field of t, as Lookup would, and the remaining fields. kind is 0, and rest is empty, if
// the field is malformed.
func (t RawTable) CutField() (name []byte, kind byte, value []byte, rest RawTable) {
	c := Cursor{Rest: t}
	name = c.Take(uint64(c.Octet()))
	if c.Bad {
		return nil, 0, nil, nil
	}
	kind, value, rest = CutValue(c.Rest)
	return name, kind, value, rest
}

// AppendField appends a field to the contents of a table. kind and value are as from RawTable.Lookup, and name has at
// most ShortMax bytes.
func AppendField[N, V string | []byte](table []byte, name N, kind byte, value V) []byte {
	table = append(append(append(table, byte(len(name))), name...), kind)
	if kind == 'S' || kind == 'x' || kind == 'A' || kind == 'F' {
		table = appendLong(table, uint32(len(value)))
	}
	return append(table, value...)
}
