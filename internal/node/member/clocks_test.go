package member

import (
	"testing"
	"time"
)

func TestReadingAheadOf(t *testing.T) {
	const s = time.Second
	now := time.Unix(1<<31, 0)
	for _, tt := range []struct{ Steady, Wall, trip, want time.Duration }{
		{0, 0, s, 0},
		{-s, -s, s, 0}, // the answer was on its way
		{-3 * s, -3 * s, s, -2 * s},
		{3 * s, 0, s, 3 * s},
		{s, -time.Hour, 0, -time.Hour},
	} {
		theirs, _ := parseReading(Reading{now.Add(tt.Steady), now.Add(tt.Wall)}.encode())
		if got := theirs.aheadOf(Reading{now, now}, tt.trip); got != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}
