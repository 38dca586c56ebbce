package protocol

import "testing"

// Each case plays ten minutes of a publisher, in steps of a millisecond, against a disk that needs no time and commits
// at once unless all publishes may wait; then it commits 5 ms after the last time.
func TestPipeline(t *testing.T) {
	const steps = 600_000
	for _, tt := range []struct {
		name    string
		window  func(second int) uint64 // most unconfirmed publishes that the publisher allows itself
		every   int                     // milliseconds between publishes
		commits int                     // at most
		stalled int                     // milliseconds for which the publisher waits, at most
	}{
		{"waits for each confirm", func(int) uint64 { return 1 }, 1, steps, 60},
		{"waits for each confirm, slowly", func(int) uint64 { return 1 }, 1000, steps, 0},
		{"never waits", func(int) uint64 { return 1 << 20 }, 1, steps / 5 * 102 / 100, 0},
		{"has a window of 3", func(int) uint64 { return 3 }, 1, steps / 3 * 102 / 100, steps / 100},
		{"becomes careful", func(s int) uint64 { return 1 + 1000*uint64(1-min(s/10, 1)) }, 1, steps, 1000},
		{"becomes careless", func(s int) uint64 { return 1 + 1000*uint64(min(s/200, 1)) }, 1, steps * 2 / 3, 60},
	} {
		var p pipeline
		var published uint64
		commits, stalled, lastCommit := 0, 0, 0
		for ms := range steps {
			urgent := false
			if ms%tt.every == 0 {
				if published-p.answered.Load() < tt.window(ms/1000) {
					published++
					urgent = !p.mayWait(published, uint32(1_800_000_000+ms/1000))
				} else {
					stalled++
				}
			}
			if published > p.answered.Load() && (urgent || ms >= lastCommit+5) {
				p.answered.Store(published)
				commits, lastCommit = commits+1, ms
			}
		}
		if commits > tt.commits || stalled > tt.stalled {
			t.Errorf("%s: %d commits and %d ms of waiting, want at most %d and %d",
				tt.name, commits, stalled, tt.commits, tt.stalled)
		}
	}
}
