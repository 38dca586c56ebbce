package logs_test

import (
	"testing"

	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
)

// The shutdown fails the reads of a recovery that waits for the disk. Clients may still be connected then, and must not
// get answers from what the queue has read so far: a new subscription would keep a wrong offset.
func TestShutdownDuringAStalledRecovery(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(1, 3, 20)
		r.Restart()
		r.Queue.Stop()
		r.Disk.Hook(func(op storetest.Op) error {
			if op.Kind == "read" {
				return storetest.ErrInjected
			}
			return nil
		})
		st := logs.New(r.Store, 1<<20).Storage(1)
		r.Queue = queue.NewWithEngine(stream.Engine(r), queuetest.StreamConfig, r.Settings, r, 0, st)
		r.Store.StopWaiting()
		if offset, err := stream.Of(r.Queue).Offset(queue.Start{Kind: queue.StartNext}); err == nil {
			t.Errorf("the next offset is %d, want an error", offset)
		}
		r.Disk.Hook(nil)
		r.Restart()
		offset, err := stream.Of(r.Queue).Offset(queue.Start{Kind: queue.StartNext})
		r.Want("after the restart", []any{offset, err}, "[3 <nil>]")
	})
}
