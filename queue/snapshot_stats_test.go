package queue_test

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// A backup replaces the queue's log while other goroutines read statistics. This test needs the race detector to fail.
func TestStatisticsDuringSnapshots(t *testing.T) {
	const rounds = 5000
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(1, 1, 1)
		for _, q := range []*Queue{r.Queue, r.Subscribe(2, 0, nil)} {
			var reader sync.WaitGroup
			var done atomic.Bool
			reader.Go(func() {
				for !done.Load() {
					q.StatsSnapshot()
					q.Persistent()
					runtime.Gosched()
				}
			})
			for range rounds {
				sn, _, err := q.BeginSnapshot(nil)
				if err != nil {
					t.Error(err)
					break
				}
				sn.End()
			}
			done.Store(true)
			reader.Wait()
		}
	})
}
