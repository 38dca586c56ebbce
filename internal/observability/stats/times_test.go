package stats

import (
	"testing"
	"time"
)

// TestTimes checks that a measured time is counted in its interval, and in no other.
func TestTimes(t *testing.T) {
	var c Collector
	at := time.Unix(1_000_000, 0)
	c.Advance(at)
	times := NewTimes(NewHistogram(100, 200, 1000), time.Hour)
	turn := func(values ...int64) {
		for _, v := range values {
			times.Add(v)
		}
		c.Sample(times)
		at = at.Add(Interval)
		c.Advance(at)
	}
	many := make([]int64, 99)
	for i := range many {
		many[i] = 150
	}
	turn(append(many, 5000)...)
	if s := times.LastInterval(c.Now()); s != (Distribution{At: at, Count: 100, Median: 150, P99: 200}) {
		t.Errorf("lately %+v", s)
	}
	turn()
	turn(5000)
	want := []Distribution{{Count: 1, Median: 1000, P99: 1000}, {}, {Count: 100, Median: 150, P99: 200}, {}}
	got := times.Distributions(c.Now(), Range{Age: 20 * time.Second, Incr: Interval})
	if len(got) != len(want) {
		t.Fatalf("%d spreads, want %d", len(got), len(want))
	}
	for i, s := range got {
		want[i].At = at.Add(-time.Duration(i) * Interval)
		if s != want[i] {
			t.Errorf("%d: %+v, want %+v", i, s, want[i])
		}
	}
}
