package amqp

import (
	"encoding/binary"
	"math"
	"strconv"
)

// DelayHeader is the header that asks an x-delayed-message exchange to delay a message, in milliseconds. Once the delay
// is over the number is negated.
const DelayHeader = "x-delay"

// Delay returns the delay in milliseconds from DelayHeader, or 0 if the header is absent or negative. Like RabbitMQ's
// plugin it accepts numbers of any type, and strings of decimal digits. For any other value, and for a delay longer
// than MaxExpiration, ok is false and ms is 0.
func (t RawTable) Delay() (ms int64, ok bool) {
	if _, _, found := t.Lookup(DelayHeader); !found {
		return 0, true
	}
	v, _ := t.Value(DelayHeader)
	switch v := v.(type) {
	case string:
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil {
			return 0, false
		}
		ms = n
	case float32:
		return floatDelay(float64(v))
	case float64:
		return floatDelay(v)
	default:
		ms, ok = Int(v)
		if !ok {
			return 0, false
		}
	}
	if ms > MaxExpiration {
		return 0, false
	}
	return max(ms, 0), true
}

// DeliveryTimeHeader is the header with the time before which a message of AMQP 1.0 must not be delivered, in Unix
// milliseconds. JMS clients send it as a message annotation.
const DeliveryTimeHeader = "x-opt-delivery-time"

// DeliveryTime returns the integer in DeliveryTimeHeader, from the payload of a valid content header. The result is 0
// if there is no such integer, and for a header without FlagSections.
func DeliveryTime(header []byte) int64 {
	if !HasSections(header) {
		return 0
	}
	kind, v, _ := Headers(header).Lookup(DeliveryTimeHeader)
	at, _ := RawInt(kind, v)
	return at
}

// AppendElapsedHeader appends the payload of a valid content header, with its DelayHeader negated. All other bytes stay
// as they are. The number has 32 bits if it fits.
func AppendElapsedHeader(b, header []byte) []byte {
	before, table, after := splitHeader(header)
	ms, _ := table.Delay()
	var field [9]byte
	value := appendLong(append(field[:0], 'I'), uint32(-ms))
	if ms > math.MaxInt32 {
		value = appendLonglong(append(field[:0], 'l'), uint64(-ms))
	}
	old := table.seek(DelayHeader)
	if old == nil {
		return appendHeaderWith(b, header, DelayHeader, value, nil)
	}
	_, _, rest := CutValue(old)
	b = appendLong(append(b, before...), 0)
	start := len(b)
	b = append(append(append(b, table[:len(table)-len(old)]...), value...), rest...)
	binary.BigEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	return append(b, after...)
}

func floatDelay(f float64) (ms int64, ok bool) {
	if !(f <= MaxExpiration) { // also true for NaN
		return 0, false
	}
	return int64(max(f, 0)), true
}

// WithElapsedDelay returns headers with a negated delay. So the message is not delayed again, and its consumer can see
// that the message was delayed. AppendElapsedHeader does the same for an encoded header.
func (t Table) WithElapsedDelay() Table {
	ms, _ := RawTable(AppendTable(nil, t)[4:]).Delay()
	if ms > math.MaxInt32 {
		return t.With(DelayHeader, -ms)
	}
	return t.With(DelayHeader, int32(-ms))
}
