package amqp

import (
	"encoding/binary"
	"math"
	"strconv"
)

// Headers by which a publisher asks for deduplication or takes part in a transaction.
const (
	DeduplicationHeader = "x-deduplication-header" // the message's id, as in the plugin rabbitmq-message-deduplication
	ProducerHeader      = "x-producer-id"
	SequenceHeader      = "x-producer-sequence" // the message's number among those of its producer
	TransactionHeader   = "x-transaction-id"

	// SkipHeader, with any value, exempts a message from deduplication. It is for programs that take a message out of
	// a queue and publish it again.
	SkipHeader = "x-deduplication-skip"
)

// Features tells which of these headers a message has. The bits are set while the headers are validated, so that other
// messages need not be searched.
type Features uint8

// The bits of Features.
const (
	Deduplicated  Features = 1 << iota // DeduplicationHeader
	Sequenced                          // SequenceHeader
	Transactional                      // TransactionHeader
	DeadLettered                       // x-death, if the message is Deduplicated or Sequenced
)

// features validates t like Check, and returns the features that its fields ask for.
func (t RawTable) features() (f Features, err error) {
	r := fieldReader{rest: t}
	var skipped Features
	for r.err == nil && len(r.rest) > 0 {
		switch string(r.shortBytes()) {
		case DeduplicationHeader:
			f |= Deduplicated
		case SequenceHeader:
			f |= Sequenced
		case TransactionHeader:
			f |= Transactional
		case "x-death":
			f |= DeadLettered
		case SkipHeader:
			skipped = Deduplicated | Sequenced
		}
		r.checkValue(0)
	}
	f &^= skipped
	if f&(Deduplicated|Sequenced) == 0 {
		f &^= DeadLettered
	}
	return f, r.err
}

// TextMax is the capacity that Text needs for a value that is not a string.
const TextMax = 32

// Text returns the first field called name as text, so that 5 and "5" are equal. The result is a slice of t or of
// scratch, which must be empty. The result is empty for a missing field, a table, an array and void.
func (t RawTable) Text(name string, scratch []byte) []byte {
	kind, v, _ := t.Lookup(name)
	return ValueText(kind, v, scratch)
}

// ValueText is RawTable.Text for a value in the form of RawTable.Lookup.
func ValueText(kind byte, v, scratch []byte) []byte {
	if n, ok := RawInt(kind, v); ok {
		return strconv.AppendInt(scratch, n, 10)
	}
	be := binary.BigEndian
	switch kind {
	case 'S', 'x':
		return v
	case 't':
		return strconv.AppendBool(scratch, v[0] != 0)
	case 'T':
		return strconv.AppendUint(scratch, be.Uint64(v), 10)
	case 'f':
		return appendFloat(scratch, float64(math.Float32frombits(be.Uint32(v))), 32)
	case 'd':
		return appendFloat(scratch, math.Float64frombits(be.Uint64(v)), 64)
	case 'D':
		return appendFloat(scratch, float64(int32(be.Uint32(v[1:])))/math.Pow10(int(v[0])), 64)
	}
	return nil
}

// appendFloat appends a whole number like an integer, because some clients send large integers as doubles.
func appendFloat(b []byte, f float64, bits int) []byte {
	if n, ok := exactInt(f); ok {
		return strconv.AppendInt(b, n, 10)
	}
	return strconv.AppendFloat(b, f, 'g', -1, bits)
}

// exactInt returns f as an integer. ok is false unless f is an integer that a double represents exactly.
func exactInt(f float64) (n int64, ok bool) {
	return int64(f), f == math.Trunc(f) && math.Abs(f) <= 1<<53
}

// Count returns the first field called name as a whole number of at least 0. It accepts integers of any width, doubles
// without a fraction, and strings of decimal digits. ok is false for any other value, and for a missing field.
func (t RawTable) Count(name string) (n int64, ok bool) {
	switch kind, v, _ := t.Lookup(name); kind {
	case 'd':
		n, ok = exactInt(math.Float64frombits(binary.BigEndian.Uint64(v)))
	case 'S':
		for _, c := range v {
			digit := int64(c) - '0'
			ok = digit >= 0 && digit <= 9 && n <= (math.MaxInt64-digit)/10
			if !ok {
				break
			}
			n = 10*n + digit
		}
	default:
		n, ok = RawInt(kind, v)
	}
	return n, ok && n >= 0
}

// RawInt is Int for a value in the form of RawTable.Lookup.
func RawInt(kind byte, v []byte) (n int64, ok bool) {
	be := binary.BigEndian
	switch kind {
	case 'b':
		return int64(int8(v[0])), true
	case 'B':
		return int64(v[0]), true
	case 's':
		return int64(int16(be.Uint16(v))), true
	case 'u':
		return int64(be.Uint16(v)), true
	case 'I':
		return int64(int32(be.Uint32(v))), true
	case 'i':
		return int64(be.Uint32(v)), true
	case 'l', 'L':
		return int64(be.Uint64(v)), true
	}
	return 0, false
}
