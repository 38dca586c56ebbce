package stream_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// Some reads of the disk fail, beginning with each read of a truncation in turn.
func TestReadErrorsDuringRetention(t *testing.T) {
	for _, compacts := range []bool{false, true} {
		for _, failures := range []int64{1, 3, 1 << 30} {
			for first, reached := int64(1), true; reached; first++ {
				queuetest.Run(t, func(r *queuetest.Rig) {
					l := compacting(r)
					r.Change(func(s *queue.Settings) { s.Compaction.On = compacts })
					for hour := range 5 {
						l.produce(r.Queue, distinct(fmt.Sprint(hour, "/"))...)
						time.Sleep(time.Hour)
					}
					var reads atomic.Int64
					r.Disk.Hook(func(op storetest.Op) error {
						if op.Kind == "read" && uint64(reads.Add(1)-first) < uint64(failures) {
							return storetest.ErrInjected
						}
						return nil
					})
					r.Change(func(s *queue.Settings) { s.MaxAge = 210 * time.Minute })
					time.Sleep(time.Minute)
					r.Disk.Hook(nil)
					reached = reads.Load() >= first
					time.Sleep(time.Minute)
					r.Want(fmt.Sprint(compacts, failures, " from read ", first), r.ConsumeAll().Offsets, "1200-2999")
				})
			}
		}
	}
}

func TestRetentionPassesLastingDamage(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		for range 3 {
			r.Publish(1, 10, 20)
			time.Sleep(time.Minute)
		}
		r.Flip(13, 20)
		r.Change(func(s *queue.Settings) { s.MaxAge = 5 * time.Minute })
		time.Sleep(5 * time.Minute)
		stats, _ := r.Queue.Stats()
		r.Want("first offset", stats.Stream.First, "30")
	})
}
