package verified

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/queue/internal/seqset"
)

func TestCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Cache
		for i, step := range []struct {
			after, takes time.Duration
			to           uint64
			intact       bool
			reads        string
		}{
			{0, time.Millisecond, 5, true, "[{1 5}]"},
			{0, time.Second, 5, false, "[{1 5}]"},
			{0, time.Second, 5, true, "[{1 5}]"},
			{9 * time.Second, 0, 8, true, "[{6 8}]"},
			{2 * time.Second, 0, 8, true, "[{1 8}]"},
		} {
			time.Sleep(step.after)
			var reads []seqset.Range
			intact := c.Intact(seqset.Range{From: 1, To: step.to}, func(r seqset.Range) bool {
				time.Sleep(step.takes)
				reads = append(reads, r)
				return step.intact
			})
			if intact != step.intact || fmt.Sprint(reads) != step.reads {
				t.Errorf("step %d: %v after the reads %v", i, intact, reads)
			}
		}
	})
}
