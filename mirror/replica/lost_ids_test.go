package replica

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/mirror"
)

// Message 5 is lost in all copies. A node without its record must not have record 11, unless the queue was told.
// Each copy has the message flipped (f), or erased (e), or erased with the whole tail (t).
func TestMixedDamageLeavesNoID(t *testing.T) {
	long.SkipIfShort(t)
	for i := range 27 {
		name := string([]byte{"fet"[i/9], "fet"[i/3%3], "fet"[i%3]})
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLogCluster(t, 1)
				var told atomic.Bool
				c.forgetIDs = func([]uint64) bool { told.Store(true); return true }
				c.publish(10, 16)
				c.publishReferences(1, 16)
				c.publish(2, 16)
				time.Sleep(time.Minute)
				c.restart(func() {
					for k, how := range name {
						switch n := mirror.NodeID(k + 1); how {
						case 'f':
							c.flip(5, n)
						case 'e':
							c.erase(n, 5, 5)
						case 't':
							c.erase(n, 5, 13)
						}
					}
				})
				for _, n := range c.nodes {
					q := n.run.store.Queue(1)
					ids := readAll(q)
					if name != "fff" && !told.Load() && slices.Contains(ids, 11) || q.Missing() != nil {
						t.Errorf("node %d has %s, and %v is missing", n.id, spans(ids), q.Missing())
					}
				}
				c.finish()
			})
		})
	}
}

// The open queue forgets the id of message 5 before a mirror gets the hole.
func TestOpenQueueForgetsBeforeAHoleIsShipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		calls, applied := make(chan []uint64, 1000), new(atomic.Bool)
		c.forgetIDs = func(lost []uint64) bool { calls <- lost; return applied.Load() }
		c.nodes[2].stop(false)
		time.Sleep(time.Minute)
		c.publish(10, 16)
		c.publishReferences(1, 16)
		time.Sleep(time.Minute)
		c.flip(5, 1, 2)
		c.nodes[2].start()
		select {
		case lost := <-calls:
			time.Sleep(5 * time.Second)
			if got := readAll(c.nodes[2].run.store.Queue(1)); fmt.Sprint(lost) != "[5]" || slices.Contains(got, 6) {
				t.Errorf("the queue is told %v, and the mirror has %s", lost, spans(got))
			}
		case <-time.After(time.Minute):
			t.Error("the queue is not told")
		}
		applied.Store(true)
		time.Sleep(time.Minute)
		if got := spans(readAll(c.nodes[2].run.store.Queue(1))); got != "1-4 6-11" {
			t.Errorf("the mirror has %s", got)
		}
		c.finish()
	})
}

// The only copy lacks message 2, and record 4 may have its id.
func TestOwnLoss(t *testing.T) {
	for _, mirrors := range []string{"never", "before the lead"} {
		t.Run(mirrors, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLogClusterOf(t, 1, &mirror.Policy{})
				share := func() {
					c.apply(nil, func(t *mirror.Table) []mirror.Change {
						return t.SetPolicy(1, &mirror.Policy{Mode: mirror.All})
					})
				}
				c.mu.Lock()
				log := c.log
				c.mu.Unlock()
				for _, kind := range []store.Kind{3: store.KindDedup} {
					appendRecord(log, store.Message{Kind: kind}, 16)
					log.Submit()
					time.Sleep(5 * time.Second)
				}
				n := c.nodes[0]
				n.stop(false)
				c.erase(1, 2, 2)
				time.Sleep(10 * time.Second)
				if mirrors == "before the lead" {
					share()
				}
				n.start()
				time.Sleep(time.Minute)
				c.mu.Lock()
				log = c.log
				c.mu.Unlock()
				q := n.run.store.Queue(1)
				if found := log.Recovered(); found.FirstDamaged == 2 {
					if q.Missing() == nil {
						t.Error("the loss is settled before the ids")
					}
					log.Settle(4, 4) // as after the queue's snapshot
					log.Submit()
					time.Sleep(time.Second)
				}
				if got := spans(readAll(q)); got != "1 3" || q.Missing() != nil {
					t.Errorf("the log has %s, and %v is missing", got, q.Missing())
				}
				c.end(true)
				time.Sleep(time.Minute)
			})
		})
	}
}

// A backfill cannot read some messages, and these are acknowledged during the repair. That is no loss.
func TestSettledEntryIsNoHole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogCluster(t, 1)
		c.forgetIDs = func(lost []uint64) bool {
			t.Errorf("the queue is told that %v are lost", lost)
			return true
		}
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
