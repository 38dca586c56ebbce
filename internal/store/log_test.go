package store_test

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/logtest"
)

// A store's queues pass the tests for every queue.Log.
func TestLog(t *testing.T) {
	logtest.Run(t, func(t *testing.T) logtest.Backend { return place(t, storetest.New(1)) })
}

func place(t *testing.T, disk *storetest.Disk) logtest.Backend {
	opt := small()
	opt.SegmentSize, opt.LogMax, opt.PendingMax = 1<<20, 4<<20, 4<<20
	opt.NewBuffer = func(size int) store.Buffer { return amqp.NewBuffer(size) }
	s, _, err := store.Open(disk, "data", opt)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return logtest.Backend{
		Open: func(id uint64) queue.Log { return s.Queue(id) },
		Restart: func() logtest.Backend {
			after := disk.Crash(1)
			if err := s.Close(); err != nil {
				t.Error(err)
			}
			return place(t, after)
		},
	}
}
