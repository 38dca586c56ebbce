package exchange

import (
	"encoding/binary"
	"math"

	"github.com/warrenmq/warren/amqp"
)

// Header values are compared and hashed in a canonical form: bytes that are equal for exactly those values that
// RabbitMQ considers equal. The rules are Erlang's. Integers are equal by value, whatever their width, and timestamps
// count as integers. Floating-point numbers are equal by value too, but never equal to an integer. Strings and byte
// arrays are equal by their bytes. Inside tables and arrays the types must be the same too.

// appendCanonical appends the canonical form of a decoded value.
func appendCanonical(b []byte, v any) []byte {
	if n, ok := amqp.Int(v); ok {
		return appendInt(b, n)
	}
	switch n := v.(type) {
	case nil:
		return append(b, 'V')
	case bool:
		if n {
			return append(b, 't', 1)
		}
		return append(b, 't', 0)
	case float32:
		return appendFloat(b, float64(n))
	case float64:
		return appendFloat(b, n)
	case amqp.Timestamp:
		return appendUint(b, uint64(n))
	case amqp.Decimal:
		return binary.BigEndian.AppendUint32(append(b, 'D', n.Scale), uint32(n.Value))
	case string:
		return append(append(b, 's'), n...)
	case []byte:
		return append(append(b, 's'), n...)
	case amqp.Array:
		b = append(b, 'A')
		for _, e := range n {
			b = appendTyped(b, e)
		}
		return b
	case amqp.Table:
		if len(n) == 0 {
			return append(b, 'A') // in Erlang both are the empty list
		}
		b = append(b, 'F')
		for _, f := range n {
			b = appendPart(b, func(b []byte) []byte { return append(b, f.Name...) })
			b = appendTyped(b, f.Value)
		}
		return b
	}
	panic("exchange: a header holds a value of a type that no table has: " + amqp.TypeName(v))
}

func appendTyped(b []byte, v any) []byte {
	b = append(append(b, amqp.TypeName(v)...), 0)
	return appendPart(b, func(b []byte) []byte { return appendCanonical(b, v) })
}

// appendPart appends the output of part, preceded by its length.
func appendPart(b []byte, part func([]byte) []byte) []byte {
	at := len(b)
	b = part(append(b, 0, 0, 0, 0))
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-4))
	return b
}

func appendInt(b []byte, n int64) []byte {
	return binary.BigEndian.AppendUint64(append(b, 'n'), uint64(n))
}

func appendUint(b []byte, n uint64) []byte {
	if n > math.MaxInt64 {
		return binary.BigEndian.AppendUint64(append(b, 'N'), n)
	}
	return appendInt(b, int64(n))
}

func appendFloat(b []byte, f float64) []byte {
	if f == 0 {
		f = 0 // -0 equals 0
	}
	return binary.BigEndian.AppendUint64(append(b, 'd'), math.Float64bits(f))
}

// appendCanonicalField does the same for the field of h called name, with the type letter kind and the undecoded value
// raw. It allocates only for tables and arrays.
func appendCanonicalField(b []byte, h amqp.RawTable, name []byte, kind byte, raw []byte) []byte {
	be := binary.BigEndian
	if n, ok := amqp.RawInt(kind, raw); ok {
		return appendInt(b, n)
	}
	switch kind {
	case 't':
		return append(b, 't', min(raw[0], 1))
	case 'T':
		return appendUint(b, be.Uint64(raw))
	case 'f':
		return appendFloat(b, float64(math.Float32frombits(be.Uint32(raw))))
	case 'd':
		return appendFloat(b, math.Float64frombits(be.Uint64(raw)))
	case 'D':
		return append(append(b, 'D'), raw...)
	case 'S', 'x':
		return append(append(b, 's'), raw...)
	}
	v, _ := h.Value(string(name))
	return appendCanonical(b, v)
}
