package replica

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/mirror"
)

// A node repairs intact records, because its disk has failed to read them. Neither a failed write nor a power cut may
// tear these records.
func TestRepairKeepsIntactRecords(t *testing.T) {
	long.SkipIfShort(t)
	for _, failing := range []string{"read", "write", "read write", "nothing"} {
		synctest.Test(t, func(t *testing.T) {
			c := newLogCluster(t, 1)
			publishSynced(c, 1000)
			n := c.nodes[0]
			n.disk.Hook(func(op storetest.Op) error {
				if strings.Contains(failing, op.Kind) {
					return storetest.ErrInjected
				}
				return nil
			})
			if got := spans(readAll(c.leader())); got != "1-1000" {
				t.Errorf("while %s fails the queue reads %s", failing, got)
			}
			var all []uint64
			for i := range uint64(1000) {
				all = append(all, i+1)
			}
			n.run.r.find(1).repair(all, 0)
			n.disk.Hook(nil)
			if got := afterPowerCut(t, n.disk); got != "1-1000" {
				t.Errorf("after %s has failed the disk has %s", failing, got)
			}
			c.finish()
		})
	}
}

// The copy of an uncommitted entry arrives after a failover has replaced the entry. The new record is damaged too, and
// must not get the old message.
func TestLateRepairOfTruncatedEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.publish(10, 16)
		log, toSuccessor := c.leader(), c.wires[[2]mirror.NodeID{1, 2}]
		toSuccessor.hold(true)
		unconfirmedMessages(1)(log)
		log.Submit()
		time.Sleep(100 * time.Millisecond)
		answer := make(chan struct{})
		var asked atomic.Bool
		c.nodes[2].disk.Hook(func(op storetest.Op) error {
			if op.Kind == "read" && !asked.Swap(true) {
				<-answer
			}
			return nil
		})
		c.flip(unconfirmed+11, 1)
		go c.nodes[0].run.r.Repair(1, []uint64{11})
		time.Sleep(10 * time.Millisecond)
		c.apply(nil, func(t *mirror.Table) []mirror.Change { return t.Down(1) })
		c.unlink(c.nodes[0], c.nodes[1])
		toSuccessor.hold(false)
		time.Sleep(3 * time.Second)
		c.publish(3, 16)
		c.flip(11, 1)
		close(answer)
		time.Sleep(time.Minute)
		c.handOver(1)
		if got := spans(c.finish()); got != "1-13" {
			t.Errorf("the queue has the messages %s", got)
		}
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
					got := s.read(n.id, 4)
					if last := got[len(got)-1]; last != errUnavailable.Error() && last != store.ErrIO.Error() {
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

// A node deletes its copy when VerifyOther returns. By then the other node's repairs must survive a power cut.
func TestVerifiedRepairsAreDurable(t *testing.T) {
	for _, size := range []int{5000, 100_000} { // the damage is in the active segment, or in a sealed segment
		for _, syncFails := range []bool{false, true} {
			t.Run(fmt.Sprint(size, syncFails), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newLogCluster(t, 1)
					c.publish(30, size)
					time.Sleep(time.Minute)
					for id := 1; id <= 9; id++ {
						c.flip(id, 1)
					}
					disk, until := c.nodes[0].disk, time.Now().Add(3*time.Second)
					disk.Hook(func(op storetest.Op) error {
						if syncFails && op.Kind == "sync" && time.Now().Before(until) {
							return storetest.ErrInjected
						}
						return nil
					})
					if err := c.nodes[1].run.r.VerifyOther(t.Context(), 1, time.Minute); err != nil {
						t.Error(err)
					}
					if got := afterPowerCut(t, disk); got != "1-30" {
						t.Errorf("the verified copy has %s", got)
					}
					disk.Hook(nil)
					c.finish()
				})
			})
		}
	}
}

// afterPowerCut returns the spans of the messages that would be readable on a disk after a power cut.
func afterPowerCut(t *testing.T, disk *storetest.Disk) string {
	s, _, err := store.Open(disk.Crash(1), "data", storeOptions())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	return spans(readAll(s.Queue(1)))
}

// A stream gets a new leader while no disk can be read. The leader waits, and leaves no gap in the offsets.
func TestNewLeaderWaitsForDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStreamCluster(t)
		until := time.Now().Add(2 * time.Minute)
		for _, n := range s.nodes {
			n.disk.Hook(func(op storetest.Op) error {
				if op.Kind == "read" && time.Now().Before(until) {
					return storetest.ErrInjected
				}
				return nil
			})
		}
		s.nodes[0].run.r.HandOver(1, 2)
		time.Sleep(3 * time.Minute)
		if n := s.nodes[1].run.proxyHost.stream.StatsSnapshot().Ready; n != 5 {
			t.Errorf("the stream counts %d messages", n)
		}
		s.end(false)
		time.Sleep(time.Minute) // until all timers have fired
	})
}

// A backfill cannot read some messages, and these are acknowledged during the repair. That is no loss.
func TestSettledEntryIsNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.nodes[2].stop(false)
		time.Sleep(time.Minute)
		c.publish(10, 16)
		c.publishReferences(1, 16)
		time.Sleep(time.Minute)
		until := time.Now().Add(30 * time.Second)
		for _, n := range c.nodes[:2] {
			n.disk.Hook(func(op storetest.Op) error {
				if op.Kind == "read" && time.Now().Before(until) {
					return storetest.ErrInjected
				}
				return nil
			})
		}
		c.nodes[2].start()
		time.Sleep(10 * time.Second)
		c.settle(1, 5)
		time.Sleep(time.Minute)
		if got := spans(readAll(c.nodes[2].run.store.Queue(1))); got != "6-11" {
			t.Errorf("the mirror has %s", got)
		}
		c.finish()
	})
}
