package consensus

import (
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/machine"
)

func TestCachedClock(t *testing.T) {
	const ms = time.Millisecond
	var c cachedClock
	var monotonic, wall, exact time.Duration
	for _, step := range []struct {
		name                  string
		runs, suspends, jumps time.Duration // jumps is of the wall clock alone
		reads                 bool          // the exact clock
	}{
		{name: "the first time", reads: true},
		{name: "a moment later", runs: 10 * ms},
		{name: "after a suspend", runs: ms, suspends: time.Minute, reads: true},
		{name: "a suspend within the slack", runs: ms, suspends: 600 * time.Microsecond},
		{name: "short suspends add up", runs: ms, suspends: 600 * time.Microsecond, reads: true},
		{name: "the wall clock is set back", runs: ms, jumps: -time.Hour, reads: true},
		{name: "and goes on", runs: 900 * ms},
		{name: "the reading is old", runs: 100 * ms, reads: true},
	} {
		monotonic += step.runs
		exact += step.runs + step.suspends
		wall += step.runs + step.suspends + step.jumps
		reads := false
		got := c.read(monotonic, wall, func() time.Duration { reads = true; return exact })
		if got < exact || got > exact+clockSlack || reads != step.reads {
			t.Errorf("%s: got %v for %v; the exact clock was read: %t", step.name, got, exact, reads)
		}
	}
}

var now = machine.OS.BootTime
