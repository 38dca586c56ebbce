package stream_test

import (
	"testing"
	"time"

	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
)

// A damaged record shows whether a Fetch has read the log.
func TestFetchOfARecentCommit(t *testing.T) {
	for name, tt := range map[string]struct {
		waits bool
		size  int
		after int // milliseconds
		want  string
	}{
		"for a waiting Fetcher": {true, 100, 0, "[0-1]"},
		"without one":           {false, 100, 0, "[(1-1)]"},
		"of a large size":       {true, 20_000, 0, "[(1-1)]"},
		"some seconds later":    {true, 100, 3 * stream.CacheLife, "[(1-1)]"},
	} {
		queuetest.Run(t, func(r *queuetest.Rig) {
			f := readBatches(t, r.Queue, 0).Fetcher
			defer f.Close()
			fetchSpans(r, f, 0, ample)
			if tt.waits {
				f.Await()
			}
			r.Publish(1, 2, tt.size)
			r.Flip(1, tt.size)
			pass(tt.after)
			r.Want(name, fetchSpans(r, f, 0, ample), tt.want)
		})
	}
}

// The compacted prefix has the number of the last chunk that it replaces, which may still be a recent commit.
func TestRecentCommitIsNotTheCompactedPrefix(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l, ahead := compacting(r, r.Queue), readBatches(t, r.Queue, 0)
		defer ahead.Close()
		r.Settings.Compaction.DirtyAge = 500 * time.Millisecond // less than the life of the cache
		r.Queue.Set(r.Settings)
		l.produce(r.Queue, "a", "b")
		l.produce(r.Queue, "a", "c")
		l.produce(r.Queue, "d")
		ahead.step(1 << 20)
		ahead.Await()
		l.produce(r.Queue, "e")
		for range 20 {
			pass(100)
			behind := readBatches(t, r.Queue, 0)
			for behind.step(1) {
			}
			behind.Close()
			l.wantNewest("a new reader", behind.offsets)
		}
	})
}
