package replica

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/mirror"
)

// A disk fails all operations for a while, and the leader repairs the records that it cannot read. The failed writes
// tear some of these records. The copy must become whole again without another read.
func TestFailedRepairIsRetried(t *testing.T) {
	for _, outage := range []time.Duration{repairAgain / 2, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			c := newLogCluster(t, 1)
			publishSynced(c, 1000)
			c.nodes[0].disk.Hook(func(storetest.Op) error { return storetest.ErrInjected })
			if got := spans(readAll(c.leader())); got != "1-1000" {
				t.Errorf("during the outage the queue reads %s", got)
			}
			time.Sleep(outage)
			c.nodes[0].disk.Hook(nil)
			time.Sleep(2 * (outage + repairAgain))
			if got := spans(readAll(c.nodes[0].run.store.Queue(1))); got != "1-1000" {
				t.Errorf("after an outage of %v the leader's disk has %s", outage, got)
			}
			c.finish()
		})
	}
}

// The records are readable again when their repair begins. Then a failed write must not harm them even for a moment.
func TestRepairKeepsIntactRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		publishSynced(c, 1000)
		var writes atomic.Int64
		c.nodes[0].disk.Hook(func(op storetest.Op) error {
			if op.Kind != "write" {
				return nil
			}
			writes.Add(1)
			return storetest.ErrInjected
		})
		var all []mirror.Index
		for i := range mirror.Index(1000) {
			all = append(all, i+1)
		}
		c.nodes[0].run.r.find(1).repair(all, 0)
		c.nodes[0].disk.Hook(nil)
		if got := spans(readAll(c.nodes[0].run.store.Queue(1))); got != "1-1000" || writes.Load() == 0 {
			t.Errorf("after %d failed writes the leader's disk has %s", writes.Load(), got)
		}
		c.finish()
	})
}

// publishSynced publishes n messages with a commit each. The first header of a commit has a flag that other nodes do
// not know, so the repair of such a record has other bytes. Many of the headers lie in two blocks of the disk.
func publishSynced(c *logCluster, n int) {
	for range n {
		c.publish(1, 320)
	}
}

// failDisks makes the disks of some nodes fail all operations. The first of the disks works again after a minute.
func (c *crowd) failDisks(nodes ...mirror.NodeID) (end func()) {
	for _, n := range nodes {
		c.nodes[n-1].disk.Hook(func(storetest.Op) error { return storetest.ErrInjected })
	}
	time.AfterFunc(time.Minute, func() { c.nodes[nodes[0]-1].disk.Hook(nil) })
	return func() {
		for _, n := range nodes {
			c.nodes[n-1].disk.Hook(nil)
		}
	}
}

// No copy of a message can be read, but some copies are on disks that only return errors. The message is not given up.
func TestReadErrorsAreNoLoss(t *testing.T) {
	for name, x := range map[string]struct{ failing, damaged []mirror.NodeID }{
		"the leader's disk returns": {failing: []mirror.NodeID{1, 2, 3}},
		"a mirror's disk returns":   {failing: []mirror.NodeID{3, 1, 2}},
		"only the leader is intact": {[]mirror.NodeID{1}, []mirror.NodeID{2, 3}},
		"only one mirror is intact": {[]mirror.NodeID{2}, []mirror.NodeID{1, 3}},
	} {
		t.Run("queue/"+name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLogCluster(t, 1)
				c.publish(5, 16)
				c.flip(3, x.damaged...)
				end := c.failDisks(x.failing...)
				if got := spans(readAll(c.leader())); got != "1-5" {
					t.Errorf("the queue gets the messages %q", got)
				}
				end()
				time.Sleep(time.Minute)
				c.finish()
			})
		})
		t.Run("stream/"+name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStreamCluster(t)
				s.damage(3, x.damaged...)
				end := s.failDisks(x.failing...)
				for _, n := range s.nodes {
					if got := s.read(n.id, 4); got[len(got)-1] != errUnavailable.Error() {
						t.Errorf("during the errors node %d reads %v", n.id, got)
					}
				}
				time.Sleep(time.Minute)
				if got := fmt.Sprint(s.read(1, 4)); got != "[1 2 3 4]" {
					t.Errorf("the reader gets the chunks %s", got)
				}
				end()
				s.end(false)
				time.Sleep(time.Minute) // until all timers have fired
			})
		})
	}
}
