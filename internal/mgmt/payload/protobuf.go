package payload

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// Limits of Protobuf without a schema.
const (
	depthMax = 16 // of nested messages
	// guessedFieldMax is the highest number of a field, unless the body is known to be Protobuf. Random bytes tend to
	// have higher numbers.
	guessedFieldMax = 2047
)

// appendMessage appends a message of Protobuf as a JSON object whose members are the numbers of the fields. A field
// that occurs several times is an array. ok is false if data is no such message.
// Source: protobuf.dev/programming-guides/encoding.
func appendMessage(b, data []byte, declared bool, depth int) (_ []byte, ok bool) {
	fields := map[protowire.Number][][]byte{}
	for len(data) > 0 {
		number, kind, tag := protowire.ConsumeTag(data)
		if tag < 0 || !declared && number > guessedFieldMax {
			return nil, false
		}
		value, n := readValue(kind, data[tag:], depth)
		if n < 0 {
			return nil, false
		}
		fields[number], data = append(fields[number], value), data[tag+n:]
	}
	b = append(b, '{')
	for i, number := range slices.Sorted(maps.Keys(fields)) {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(strconv.AppendQuote(b, strconv.Itoa(int(number))), ':')
		if values := fields[number]; len(values) == 1 {
			b = append(b, values[0]...)
		} else {
			b = append(append(append(b, '['), bytes.Join(values, []byte(","))...), ']')
		}
	}
	return append(b, '}'), len(fields) > 0
}

// readValue returns a value as JSON, and its size in data; a negative size if it is malformed. Without a schema the
// type is a guess: a fixed number is a float if that has a usual magnitude, and bytes are text before they are a
// message.
func readValue(kind protowire.Type, data []byte, depth int) (value []byte, size int) {
	switch kind {
	case protowire.VarintType:
		v, n := protowire.ConsumeVarint(data)
		return strconv.AppendInt(nil, int64(v), 10), n
	case protowire.Fixed32Type:
		v, n := protowire.ConsumeFixed32(data)
		return fixed(uint64(v), float64(math.Float32frombits(v)), 32), n
	case protowire.Fixed64Type:
		v, n := protowire.ConsumeFixed64(data)
		return fixed(v, math.Float64frombits(v), 64), n
	case protowire.BytesType:
		v, n := protowire.ConsumeBytes(data)
		text := IsText(v)
		if depth < depthMax && (!text || bytes.HasPrefix(v, []byte("\n"))) {
			if nested, ok := appendMessage(nil, v, false, depth+1); ok {
				return nested, n
			}
		}
		if !text {
			v = base64.StdEncoding.AppendEncode([]byte("base64:"), v)
		}
		value, _ = json.Marshal(string(v)) // cannot fail
		return value, n
	}
	return nil, -1 // groups are obsolete
}

func fixed(bits uint64, float float64, size int) []byte {
	if magnitude := math.Abs(float); magnitude > 1e-9 && magnitude < 1e15 {
		return strconv.AppendFloat(nil, float, 'g', -1, size)
	}
	return strconv.AppendUint(nil, bits, 10)
}
