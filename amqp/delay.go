package amqp

import "strconv"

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

func floatDelay(f float64) (ms int64, ok bool) {
	if !(f <= MaxExpiration) { // also true for NaN
		return 0, false
	}
	return int64(max(f, 0)), true
}
