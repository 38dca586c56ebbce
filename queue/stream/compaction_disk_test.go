package stream_test

import (
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// Only a compaction removes the carriers of an aborted compaction, and no compaction runs during a disk alarm.
func TestCompactionRaisesNoDiskAlarm(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l := compacting(r, r.Queue)
		for _, prefix := range []string{"a", "a", "a", "b"} {
			l.produce(r.Queue, distinct(prefix)...)
		}
		_, size := r.Log().Count(1, 1<<40)
		r.DiskRoom.Store(size / 8)
		r.Disk.Hook(func(storetest.Op) error {
			_, used := r.Log().Count(1, 1<<40)
			r.DiskAlarm.Store(used > size+r.DiskRoom.Load())
			return nil
		})
		time.Sleep(time.Hour)
		r.Want("alarm", r.DiskAlarm.Load(), "false")
		r.Want("reported", r.Reached(queue.LimitOfDisk), "true")
		r.DiskRoom.Store(size * 3 / 4)
		time.Sleep(time.Hour)
		r.Disk.Hook(nil)
		l.wantAll("with room for the base, but not for the whole stream", r.Queue, "1200-2399")
	})
}
