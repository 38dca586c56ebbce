package term

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
)

var byteUnits = map[string]int64{
	"": 1, "b": 1,
	"k": 1 << 10, "ki": 1 << 10, "kib": 1 << 10, "kb": 1e3,
	"m": 1 << 20, "mi": 1 << 20, "mib": 1 << 20, "mb": 1e6,
	"g": 1 << 30, "gi": 1 << 30, "gib": 1 << 30, "gb": 1e9,
	"t": 1 << 40, "ti": 1 << 40, "tib": 1 << 40, "tb": 1e12,
}

// ParseBytes parses a size as RabbitMQ does: 1000, 50MB (millions), 50MiB and 50M (times 1,048,576), in upper or lower
// case. Units go up to TiB, in RabbitMQ only to GiB.
func ParseBytes(s string) (int64, error) {
	lower := strings.ToLower(s) // may differ from s in length, for some letters
	digits := strings.TrimRight(lower, "bikmgt")
	n, err := strconv.ParseInt(digits, 10, 64)
	unit, ok := byteUnits[lower[len(digits):]]
	if err != nil || !ok || n < 0 {
		return 0, fmt.Errorf("%q is not a size such as 4096, 50MB or 1GiB", s)
	}
	if n > (1<<63-1)/unit {
		return 0, fmt.Errorf("%q is larger than this machine can count", s)
	}
	return n * unit, nil
}

// Size returns the value of a limit, a key of a policy or a setting of a topic. If the name says that it counts bytes,
// a text with a unit such as "10GB" becomes an int64. Any other value is returned as it is, for the caller to check.
// Only the number is stored, so RabbitMQ and older nodes can read it.
func Size(name string, v any) any {
	text, _ := v.(string)
	hasUnit := strings.Trim(text, "0123456789") != ""
	if n, err := ParseBytes(text); err == nil && hasUnit && strings.Contains(name, "bytes") {
		return n
	}
	return v
}

// Sizes returns a copy of a JSON object in which Size has converted each value; nil if v is no object.
func Sizes(v any) map[string]any {
	m, _ := v.(map[string]any)
	m = maps.Clone(m)
	for name, v := range m {
		m[name] = Size(name, v)
	}
	return m
}
