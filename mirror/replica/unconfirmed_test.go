package replica

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue"
)

// outcomes is a store.Handler that keeps the last numbers.
type outcomes struct{ durable, failed atomic.Uint64 }

func (o *outcomes) Durable(upTo uint64)         { o.durable.Store(upTo) }
func (o *outcomes) Failed(upTo uint64, _ error) { o.failed.Store(upTo) }

// Only the next leader has message 12, and cannot read it. Record 14 may have the message's deduplication id, so the
// publisher's retry would be confirmed and dropped. The power fails again as soon as a mirror has the hole.
func TestLostMessageLeavesNoID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.publish(10, 16)
		c.publishReferences(1, 16)
		log := c.leader()
		c.nodes[1].stop(false)
		c.nodes[2].stop(false)
		appendMessage(log, 16)
		appendMessage(log, 16)
		appendRecord(log, store.Message{Kind: store.KindDedup}, 16)
		log.Submit()
		time.Sleep(5 * time.Second)
		c.nodes[0].stop(false)
		c.flip(12, 1)
		time.Sleep(5 * time.Second)
		c.startAll()
		for end := time.Now().Add(time.Minute); !slices.Contains(readAll(c.nodes[1].run.store.Queue(1)), 13); {
			if time.Now().After(end) {
				t.Fatal("the mirror is not backfilled")
			}
			time.Sleep(time.Millisecond)
		}
		for _, n := range c.nodes {
			n.stop(false)
		}
		disk, _, _ := store.Open(c.nodes[0].disk.Crash(1), "data", storeOptions())
		if slices.Contains(readAll(disk.Queue(1)), 14) {
			t.Error("the leader could be elected again, and has the record")
		}
		disk.Close()
		c.restart(func() {})
		for _, n := range c.nodes {
			if got := spans(readAll(n.run.store.Queue(1))); got != "1-11 13" {
				t.Errorf("node %d has %s", n.id, got)
			}
		}
		c.finish()
	})
}

// The only live message was committed, and is lost in all copies. Record 11 may have its id.
func TestAcceptedLossLeavesNoID(t *testing.T) {
	for name, damage := range map[string]func(*logCluster){
		"missing":    func(c *logCluster) { c.erase(1, 5, 5) },
		"unreadable": func(c *logCluster) { c.flip(5, 1) },
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newLogCluster(t, 1)
			c.publish(10, 16)
			c.publishReferences(1, 16)
			c.settle(1, 4)
			c.settle(6, 10)
			time.Sleep(time.Minute)
			c.restart(func() {
				damage(c)
				c.erase(2, 5, 5)
				c.erase(3, 5, 5)
			})
			for _, n := range c.nodes {
				if got := spans(readAll(n.run.store.Queue(1))); got != "" {
					t.Errorf("%s: node %d has %s", name, n.id, got)
				}
			}
			c.finish()
		})
	}
}

// The links fail for a moment, so the mirrors need message 11 from the leader's disk, where it is damaged.
func TestUnreadableMessageIsNotConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.publish(10, 16)
		log := c.leader()
		var got outcomes
		log.Handle(&got, store.FlushSync)
		c.isolate(1, true)
		appendMessage(log, 16)
		log.Submit()
		time.Sleep(200 * time.Millisecond)
		c.flip(11, 1)
		c.unlink(c.nodes[0], c.nodes[1])
		c.unlink(c.nodes[0], c.nodes[2])
		c.isolate(1, false)
		time.Sleep(time.Minute)
		if got.durable.Load() >= 11 {
			t.Error("the message is confirmed, and no node has it")
		}
		c.publish(1, 16)
		if ids := c.finish(); len(ids) != 11 {
			t.Errorf("the log has %s", spans(ids))
		}
	})
}

// A record that the queue has made before it learned of a refusal may have the ids of the refused messages.
func TestRefusalIsSticky(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.publishReferences(1, 16)
		log := c.leader()
		var got outcomes
		log.Handle(&got, store.FlushSync)
		log.(queue.StickyFailureLog).SetStickyFailure()
		for _, n := range c.nodes[1:] {
			n.disk.Hook(func(storetest.Op) error { return errRefused })
		}
		c.publish(1, 16)
		time.Sleep(time.Minute)
		for _, n := range c.nodes[1:] {
			n.disk.Hook(nil)
		}
		time.Sleep(time.Minute)
		c.publishReferences(1, 16)
		log.(queue.StickyFailureLog).ClearFailure()
		c.publishReferences(1, 16)
		if ids := spans(c.finish()); ids != "1 4" || got.failed.Load() != 3 || got.durable.Load() != 4 {
			t.Errorf("the log has %s; %d has failed, and %d is durable", ids, got.failed.Load(), got.durable.Load())
		}
	})
}
