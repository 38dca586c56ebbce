package replica

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store/storetest"
)

// A damaged mirror resets its log while the disk refuses the mark of that reset. The old entries must stay. Without
// the mark a restart would take them for acknowledged, and the mirror would delete them on all nodes once it leads.
func TestFailedResetSettlesNothing(t *testing.T) {
	for seed := range uint64(8) {
		synctest.Test(t, func(t *testing.T) {
			c := newLogCluster(t, seed)
			c.publish(10, 16)
			time.Sleep(time.Minute)
			n := c.nodes[2]
			n.stop(false)
			c.erase(n.id, 5, 5)
			c.isolate(n.id, true)
			n.start()
			time.Sleep(time.Minute)
			n.disk.Hook(func(op storetest.Op) error {
				if op.Kind == "write" && strings.HasSuffix(op.Name, ".log") {
					return syscall.EIO
				}
				return nil
			})
			c.isolate(n.id, false)
			time.Sleep(5 * time.Second)
			c.isolate(n.id, true)
			n.disk.Hook(nil)
			time.Sleep(time.Minute)
			n.stop(false)
			n.start()
			c.isolate(n.id, false)
			time.Sleep(time.Minute)
			c.handOver(n.id)
			if got := spans(c.finish()); got != "1-10" {
				t.Errorf("seed %d: the queue has %q", seed, got)
			}
		})
	}
}
