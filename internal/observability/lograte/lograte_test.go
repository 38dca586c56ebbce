package lograte

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestLimiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter[int]
		for _, step := range []struct {
			what       string
			pause      time.Duration
			first, end int // of the keys
			allowed    int
			attrs      string // of all allowed lines
		}{
			{"new keys", 0, 0, 2, 2, "[]"},
			{"the same keys", Interval - 1, 0, 2, 0, "[]"},
			{"after the interval", 1, 0, 1, 1, "[similar_skipped 1]"},
			{"a flood of keys", 0, 2, keysMax + 10, keysMax - 1, "[similar_skipped 1]"}, // key 1 has made room
			{"after the flood", Interval, -1, 0, 1, "[similar_skipped 9]"},
		} {
			time.Sleep(step.pause)
			allowed, all := 0, []any{}
			for key := step.first; key < step.end; key++ {
				if attrs, ok := l.Allow(key); ok {
					allowed++
					all = append(all, attrs...)
				}
			}
			if allowed != step.allowed || fmt.Sprint(all) != step.attrs {
				t.Errorf("%s: %d lines with %v, want %d with %s", step.what, allowed, all, step.allowed, step.attrs)
			}
		}
	})
}
