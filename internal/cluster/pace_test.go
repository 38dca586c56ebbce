package cluster

import (
	"testing"
	"time"
)

// TestPace checks links that share a line and have more data than it can carry: they must keep the round trips short,
// and use the whole line.
func TestPace(t *testing.T) {
	for _, tt := range []struct {
		name  string
		rate  int           // bytes per second
		empty time.Duration // round trip without waiting data
		links int
	}{
		{"a slow line", 200_000, 200 * time.Millisecond, 1},
		{"a slow line for two", 400_000, 200 * time.Millisecond, 2},
		{"a faster one for four", 5_000_000, 20 * time.Millisecond, 4},
		{"a good one", 100_000_000, 50 * time.Millisecond, 2},
	} {
		links := make([]pacer, tt.links)
		inFlight := make([]int, tt.links)
		for i := range links {
			inFlight[i] = (i + 1) << 20 // sent to TCP before
		}
		rtt, longest, idle := time.Duration(0), time.Duration(0), 0
		for round := range 1000 {
			sum := 0
			for i := range links {
				if links[i].limit > 0 {
					inFlight[i] = links[i].limit
				}
				sum += inFlight[i]
			}
			rtt = max(tt.empty, time.Duration(sum)*time.Second/time.Duration(tt.rate))
			for i := range links {
				links[i].held = true
				links[i].adjust(rtt, func() int { return inFlight[i] })
			}
			if round >= 100 {
				longest = max(longest, rtt)
				if rtt == tt.empty {
					idle++
				}
			}
		}
		if longest > maxRTT*5/4 {
			t.Errorf("%s: round trips of %v", tt.name, longest)
		}
		if idle > 0 && links[0].limit > 0 {
			t.Errorf("%s: it was not full in %d rounds", tt.name, idle)
		}
		if n := tt.links - 1; inFlight[n] > 2*inFlight[0] && links[0].limit > 0 {
			t.Errorf("%s: one link has %d bytes on the way, another one %d", tt.name, inFlight[n], inFlight[0])
		}
	}
}
