package replica

import (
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
