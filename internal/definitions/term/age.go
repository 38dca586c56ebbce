package term

import (
	"math"
	"strconv"
	"time"
)

// ageUnits are the units of x-max-age. As in RabbitMQ a month has 30 days, and a year 365.
var ageUnits = map[byte]time.Duration{
	's': time.Second, 'm': time.Minute, 'h': time.Hour,
	'D': 24 * time.Hour, 'M': 30 * 24 * time.Hour, 'Y': 365 * 24 * time.Hour,
}

// ParseAge parses an age as in x-max-age: a whole number of at least 1, followed by one of Y, M, D, h, m and s. An age
// too long for a Duration becomes the longest.
func ParseAge(s string) (age time.Duration, ok bool) {
	if s == "" {
		return 0, false
	}
	unit, known := ageUnits[s[len(s)-1]]
	n, err := strconv.ParseUint(s[:len(s)-1], 10, 63)
	if !known || err != nil || n == 0 {
		return 0, false
	}
	return time.Duration(min(int64(n), int64(math.MaxInt64/unit))) * unit, true
}
