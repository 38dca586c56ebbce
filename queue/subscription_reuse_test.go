package queue

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// loseEnd gives the stream's log the state of a snapshot with the first n chunks, of one message each. The chunks are
// as old as they were. No node may serve the stream.
func (r *streamRig) loseEnd(n uint64) {
	log, done := r.store.Queue(1), make(chan []store.Message, 1)
	log.Read(1, n, 1<<20, func(list []store.Message, _ error) { done <- slices.Clone(list) })
	list := <-done
	r.shift = 100
	log = r.store.Queue(1 + r.shift)
	for _, m := range list {
		log.Message(&store.Message{Seq: m.Seq, Address: m.Address, Props: m.Props, Body: m.Body, Memory: m.Memory})
	}
	log.Submit()
	time.Sleep(time.Second)
}

// reuseUnheard makes node 2 lead with the first kept chunks, and publishes 8 messages there. Node 1 has no leader.
func (n *streamNodes) reuseUnheard(kept uint64) {
	n.nodes[1].Follow(nil)
	n.nodes[0].Follow(nil)
	synctest.Wait()
	n.loseEnd(kept)
	n.nodes[2].Serve(Storage{Open: n.log, Recovered: true, Cache: &n.cache, Mode: n.mode})
	for range 8 {
		n.submit(n.nodes[2], 1, 20)
		synctest.Wait()
	}
}

// reuseFrom is reuseUnheard, after which node 1 follows the new leader.
func (n *streamNodes) reuseFrom(kept uint64) {
	n.reuseUnheard(kept)
	n.nodes[1].Follow(n.lines[1][2].ends[0])
	synctest.Wait()
}

// The stream loses the offsets from 4 on, and uses them again while no node serves the subscription.
func TestSubscriptionNoticesReusedOffsets(t *testing.T) {
	consume := func(r *streamRig, q *Queue) { r.take(q, 8) }
	for name, tt := range map[string]struct {
		start        uint64
		settle       func(*streamRig, *Queue)
		kept         uint64
		added        int
		want, reused string
	}{
		"beyond the progress":  {0, consume, 4, 8, "4-11", "4"},
		"not as far":           {0, consume, 4, 2, "4-5", "4"},
		"purged":               {0, func(_ *streamRig, q *Queue) { q.Purge() }, 4, 8, "4-11", "4"},
		"before the start":     {10, func(*streamRig, *Queue) {}, 4, 8, "4-11", "4"},
		"nothing is lost":      {0, consume, 10, 2, "8-11", ""},
		"nothing has happened": {0, consume, 10, 0, "8-9", ""},
	} {
		t.Run(name, func(t *testing.T) {
			withStream(t, func(r *streamRig) {
				for range 10 {
					r.publish(1, 1, 20)
					time.Sleep(time.Second)
				}
				tt.settle(r, r.view(2, tt.start, asItIs))
				time.Sleep(time.Minute)
				r.restart()
				r.q.Stop()
				r.loseEnd(tt.kept)
				r.restart()
				r.publish(tt.added, 1, 20)
				r.want("offsets", r.take(r.view(2, tt.start, asItIs), 100), tt.want)
				r.restart()
				r.publish(1, 1, 20)
				r.want("after another restart", len(r.take(r.view(2, tt.start, asItIs), 100)), "1")
				r.want("warnings", r.reused, tt.reused)
			})
		})
	}
}

// The subscription's node is cut off meanwhile. It has the lost messages in memory.
func TestSubscriptionNoticesReuseByNewLeader(t *testing.T) {
	for kept, reused := range map[uint64]string{4: "4", 10: ""} {
		withStreamNodes(t, func(n *streamNodes) {
			n.q = n.nodes[1]
			q, c := n.view(2, 0, asItIs), new(subscriber)
			c.Session, c.Prefetch = c, 100
			if err := q.Consume(&c.Consumer, func() {}); err != nil {
				t.Fatal(err)
			}
			n.publish(10, 1, 20)
			c.drain()
			c.numbers = nil
			n.reuseFrom(kept)
			time.Sleep(time.Minute)
			c.drain()
			n.want("messages", slices.Compact(slices.Sorted(slices.Values(c.numbers))), "10-17")
			n.want("warnings", n.reused, reused)
		})
	}
}

// The stream fails right after a purge, or again before the check of an earlier failover has ended. The subscription
// is on another node, and the stream has grown back when that node hears of it.
func TestSubscriptionNoticesReuseAtAnyMoment(t *testing.T) {
	for name, settleTen := range map[string]func(*streamNodes, *Queue){
		"after a purge": func(n *streamNodes, q *Queue) {
			for range 2 {
				n.publish(5, 1, 20)
				q.Purge()
			}
		},
		"during a check": func(n *streamNodes, q *Queue) {
			n.publish(5, 1, 20)
			n.take(q, 5)
			n.nodes[1].Follow(nil)
			time.Sleep(time.Millisecond)
			for range 5 {
				n.submit(n.nodes[0], 1, 20)
				synctest.Wait()
			}
			n.copies[1].silent.Store(5) // the check cannot read the old chunks
			n.nodes[1].Follow(n.lines[1][0].ends[0])
			synctest.Wait()
			n.take(q, 5)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withStreamNodes(t, func(n *streamNodes) {
				n.q = n.nodes[1]
				q := n.view(2, 0, asItIs)
				settleTen(n, q)
				n.want("before", n.place(q), "0 ready from 10, 0 skipped")
				n.reuseFrom(7)
				got := n.take(q, 100)
				n.copies[1].silent.Store(0)
				time.Sleep(time.Minute)
				got = append(got, n.take(q, 100)...)
				n.want("offsets", slices.Compact(slices.Sorted(slices.Values(got))), "7-14")
				n.want("warnings", n.reused, "7")
			})
		})
	}
}

// A subscription rests while the stream grows, fails and grows back. Another has left the lost messages in the pages.
func TestSubscriptionNoticesReuseWhileItRests(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.q = n.nodes[1]
		resting, other := n.view(2, 0, asItIs), n.view(3, 0, asItIs)
		n.publish(10, 1, 20)
		n.take(other, 10)
		other.Stop()
		n.reuseFrom(7)
		c := new(subscriber)
		c.Session, c.Prefetch = c, 100
		if err := resting.Consume(&c.Consumer, func() {}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		c.drain()
		n.want("messages", slices.Compact(slices.Sorted(slices.Values(c.numbers))), "0-17")
	})
}

// The subscription's node has not heard of the new leader, and reports its progress in the lost messages to retention.
func TestHoldKeepsMessagesWithReusedOffsets(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.q = n.nodes[1]
		q := n.view(2, 0, asItIs)
		n.publish(10, 1, 20)
		n.take(q, 10)
		time.Sleep(time.Second)
		n.reuseUnheard(4)
		n.set.MaxAge, n.set.HoldBytes = time.Second, 1<<20
		n.nodes[2].Set(n.set)
		time.Sleep(time.Minute)
		n.nodes[1].Follow(n.lines[1][2].ends[0])
		time.Sleep(time.Minute)
		n.want("offsets", n.take(q, 100), "4-11")
		time.Sleep(time.Minute)
		stats, _ := n.nodes[2].Stats()
		n.want("messages in the stream at the end", stats.Ready, "0")
	})
}

// Ordinary failovers repeat nothing, however quickly they follow each other.
func TestSubscriptionFindsNoReuseAfterFailovers(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.q = n.nodes[1]
		q := n.view(2, 0, asItIs)
		var got []uint64
		for i := range 3 * uncheckedMax {
			n.lead(i % 3)
			time.Sleep(time.Millisecond)
			n.publish(2, 1, 20)
			got = append(got, n.take(q, 2)...)
		}
		time.Sleep(time.Minute)
		n.want("offsets", append(got, n.take(q, 100)...), fmt.Sprint("0-", 6*uncheckedMax-1))
		n.want("warnings", n.reused, "")
	})
}

func TestUncheckedWatermarksAreLimited(t *testing.T) {
	v := new(view)
	for i := range uint64(uncheckedMax + 2) {
		v.doubt(Watermark{10 + i, int64(1000 + i)})
	}
	if want := (Watermark{12, 1000}); len(v.unchecked) != uncheckedMax || v.unchecked[0] != want {
		t.Errorf("the watermarks are %v, want %d that begin with %v", v.unchecked, uncheckedMax, want)
	}
}

func TestJournalHasWatermarks(t *testing.T) {
	v := &view{q: New(Config{}, NoSettings(), nobody{}, 0, Storage{}), newest: Watermark{9, 2000}}
	v.unchecked = []Watermark{{5, 1000}, {7, 1500}}
	v.setOwed(3, "q")
	got := new(view)
	got.replay(&amqp.Cursor{Rest: v.draft(nil, 0, true)}, true)
	if got.newest != v.newest || !slices.Equal(got.unchecked, v.unchecked) || !maps.Equal(got.owed, v.owed) {
		t.Errorf("watermarks %v and %v, owed %v", got.unchecked, got.newest, got.owed)
	}
	got = new(view)
	got.replay(&amqp.Cursor{Rest: append(new(bitset).append(nil), 7, 1)}, true) // of an earlier version
	if got.delivered != 7 || got.newest != (Watermark{}) {
		t.Errorf("delivered %d, watermark %v", got.delivered, got.newest)
	}
}
