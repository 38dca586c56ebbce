package selector

import (
	"encoding/binary"
	"math"

	"github.com/warrenmq/warren/amqp"
)

// A property is the meaning of a name if the message has no header of that name. A property is the flag of an AMQP
// property, or one of the constants below, which are not flags; 0 for none.
type property uint16

const (
	redelivered property = 2*iota + 1
	deliveryCount
	exchange
	routingKey
)

var properties = map[string]property{
	"JMSPriority":       amqp.FlagPriority,
	"JMSDeliveryMode":   amqp.FlagDeliveryMode,
	"JMSTimestamp":      amqp.FlagTimestamp,
	"JMSMessageID":      amqp.FlagMessageID,
	"JMSCorrelationID":  amqp.FlagCorrelationID,
	"JMSType":           amqp.FlagType,
	"JMSRedelivered":    redelivered,
	"JMSXDeliveryCount": deliveryCount,
	"exchange":          exchange,
	"routing_key":       routingKey,
	"app_id":            amqp.FlagAppID,
	"user_id":           amqp.FlagUserID,
	"content_type":      amqp.FlagContentType,
}

// The values of names that are not in a message's bytes, as fields.
var (
	persistent, nonPersistent = []byte("PERSISTENT"), []byte("NON_PERSISTENT")
	zero, one                 = []byte{0}, []byte{1}
	defaultPriority           = []byte{4} // Spec: 3.4.10
)

// lookup returns the value of a name.
func (e *evaluation) lookup(n *node) value {
	letter, b := e.field(n)
	if letter == 0 && n.property == deliveryCount {
		return intValue(int64(e.m.Deliveries) + 1)
	}
	return fieldValue(letter, b)
}

// field returns the value of a name in the form of amqp.RawTable.Lookup, or the letter 0. A header comes first, because
// rabbitmq-jms writes JMSPriority and the others into the headers.
func (e *evaluation) field(n *node) (letter byte, b []byte) {
	if e.link != nil {
		return e.linkField(n)
	}
	if letter, b := e.header(n.name); letter != 0 || n.property == 0 {
		return letter, b
	}
	return e.fallback(n)
}

// fallback is field for a name that no header has.
func (e *evaluation) fallback(n *node) (letter byte, b []byte) {
	m := e.m
	switch n.property {
	case 0, deliveryCount:
		return 0, nil
	case redelivered:
		if m.Redelivered {
			return 't', one
		}
		return 't', zero
	case exchange, routingKey:
		name, rest, ok := cutShort(m.Address)
		if n.property == routingKey {
			name, _, ok = cutShort(rest)
		}
		if !ok {
			return 0, nil
		}
		return 'S', name
	}
	switch b, ok := findProperty(m.Header, uint16(n.property)); {
	case n.property == amqp.FlagDeliveryMode && ok && b[0] == 2:
		return 'S', persistent
	case n.property == amqp.FlagDeliveryMode:
		return 'S', nonPersistent
	case n.property == amqp.FlagPriority && ok:
		return 'B', b
	case n.property == amqp.FlagPriority:
		return 'B', defaultPriority
	case !ok:
		return 0, nil
	case n.property == amqp.FlagTimestamp:
		return 'T', b
	default:
		return 'S', b
	}
}

// header is amqp.RawTable.Lookup for the message's headers. Each header that it looks at costs one step.
func (e *evaluation) header(name string) (letter byte, b []byte) {
	rest, _ := findProperty(e.m.Header, amqp.FlagHeaders)
	for len(rest) > 0 && int(rest[0]) < len(rest) && !e.left.empty() {
		e.left.spend(1)
		end := 1 + int(rest[0])
		found := string(rest[1:end]) == name
		letter, b, rest = amqp.CutValue(rest[end:])
		if found {
			return letter, b
		}
	}
	return 0, nil
}

// findProperty returns the bytes of the property with the given flag, without their length. It decodes nothing after
// them. Spec: AMQP 0-9-1, 2.3.5.2.
func findProperty(header []byte, wanted uint16) (b []byte, ok bool) {
	const flagsAt = 12 // after class, weight and body size
	if len(header) < flagsAt+2 {
		return nil, false
	}
	flags, rest := binary.BigEndian.Uint16(header[flagsAt:]), header[flagsAt+2:]
	if flags&wanted == 0 {
		return nil, false
	}
	for flag := uint16(amqp.FlagContentType); ; flag >>= 1 {
		var from, to uint64
		switch {
		case flags&flag == 0:
			continue
		case flag == amqp.FlagDeliveryMode, flag == amqp.FlagPriority:
			to = 1
		case flag == amqp.FlagTimestamp:
			to = 8
		case flag == amqp.FlagHeaders && len(rest) >= 4:
			from, to = 4, 4+uint64(binary.BigEndian.Uint32(rest))
		case flag != amqp.FlagHeaders && len(rest) >= 1:
			from, to = 1, 1+uint64(rest[0])
		default:
			return nil, false
		}
		if to > uint64(len(rest)) {
			return nil, false
		}
		if flag == wanted {
			return rest[from:to], true
		}
		rest = rest[to:]
	}
}

func cutShort(b []byte) (s, rest []byte, ok bool) {
	if len(b) == 0 || int(b[0]) >= len(b) {
		return nil, nil, false
	}
	end := 1 + int(b[0])
	return b[1:end], b[end:], true
}

// fieldValue converts a field in the form of amqp.RawTable.Lookup.
func fieldValue(letter byte, b []byte) value {
	order := binary.BigEndian
	switch letter {
	case 'S':
		return textValue(b)
	case 't':
		return booleanValue(b[0] != 0)
	case 'b':
		return intValue(int64(int8(b[0])))
	case 'B':
		return intValue(int64(b[0]))
	case 's':
		return intValue(int64(int16(order.Uint16(b))))
	case 'u':
		return intValue(int64(order.Uint16(b)))
	case 'I':
		return intValue(int64(int32(order.Uint32(b))))
	case 'i':
		return intValue(int64(order.Uint32(b)))
	case 'l', 'L':
		return intValue(int64(order.Uint64(b)))
	case letterUnsigned:
		return unsignedValue(order.Uint64(b))
	case 'f':
		return floatValue(float64(math.Float32frombits(order.Uint32(b))))
	case 'd':
		return floatValue(math.Float64frombits(order.Uint64(b)))
	case 'D':
		return floatValue(float64(int32(order.Uint32(b[1:]))) / math.Pow10(int(b[0])))
	case 'T':
		if seconds := order.Uint64(b); seconds > math.MaxInt64/1000 {
			return floatValue(float64(seconds) * 1000)
		}
		return intValue(int64(order.Uint64(b)) * 1000)
	case 'V', 0:
		return value{}
	}
	return value{kind: opaque}
}
