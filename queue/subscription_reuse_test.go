package queue_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// reuseUnheard makes node 2 lead with the first kept chunks, and publishes 8 messages there. Node 1 has no leader.
func reuseUnheard(n *queuetest.Cluster, kept uint64) {
	n.Nodes[1].Follow(nil)
	n.Nodes[0].Follow(nil)
	synctest.Wait()
	n.LoseEnd(kept)
	n.Nodes[2].Lead(Storage{Open: n.Log, Recovered: true, Cache: &n.Cache, Mode: n.Mode})
	for range 8 {
		n.Submit(n.Nodes[2], 1, 20)
		synctest.Wait()
	}
}

// reuseFrom is reuseUnheard, after which node 1 follows the new leader.
func reuseFrom(n *queuetest.Cluster, kept uint64) {
	reuseUnheard(n, kept)
	n.Nodes[1].Follow(n.Links[1][2].Ends[0])
	synctest.Wait()
}

// The stream loses the offsets from 4 on, and uses them again while no node leads the subscription.
func TestSubscriptionNoticesReusedOffsets(t *testing.T) {
	consume := func(r *queuetest.Rig, q *Queue) { r.Take(q, 8) }
	for name, tt := range map[string]struct {
		start        uint64
		settle       func(*queuetest.Rig, *Queue)
		kept         uint64
		added        int
		want, reused string
	}{
		"beyond the progress":  {0, consume, 4, 8, "4-11", "4"},
		"not as far":           {0, consume, 4, 2, "4-5", "4"},
		"purged":               {0, func(_ *queuetest.Rig, q *Queue) { q.Purge() }, 4, 8, "4-11", "4"},
		"before the start":     {10, func(*queuetest.Rig, *Queue) {}, 4, 8, "4-11", "4"},
		"nothing is lost":      {0, consume, 10, 2, "8-11", ""},
		"nothing has happened": {0, consume, 10, 0, "8-9", ""},
	} {
		t.Run(name, func(t *testing.T) {
			queuetest.Run(t, func(r *queuetest.Rig) {
				for range 10 {
					r.Publish(1, 1, 20)
					time.Sleep(time.Second)
				}
				tt.settle(r, r.Subscribe(2, tt.start, nil))
				time.Sleep(time.Minute)
				r.Restart()
				r.Queue.Stop()
				r.LoseEnd(tt.kept)
				r.Restart()
				r.Publish(tt.added, 1, 20)
				r.Want("offsets", r.Take(r.Subscribe(2, tt.start, nil), 100), tt.want)
				r.Restart()
				r.Publish(1, 1, 20)
				r.Want("after another restart", len(r.Take(r.Subscribe(2, tt.start, nil), 100)), "1")
				r.Want("warnings", r.ReusedFrom, tt.reused)
			})
		})
	}
}

// The subscription's node is cut off meanwhile. It has the lost messages in memory.
func TestSubscriptionNoticesReuseByNewLeader(t *testing.T) {
	for kept, reused := range map[uint64]string{4: "4", 10: ""} {
		queuetest.RunCluster(t, func(n *queuetest.Cluster) {
			n.Queue = n.Nodes[1]
			q, c := n.Subscribe(2, 0, nil), new(queuetest.Client)
			c.Session, c.Prefetch = c, 100
			if err := q.Consume(&c.Consumer, func() {}); err != nil {
				t.Fatal(err)
			}
			n.Publish(10, 1, 20)
			c.Drain()
			c.Numbers = nil
			reuseFrom(n, kept)
			time.Sleep(time.Minute)
			c.Drain()
			n.Want("messages", slices.Compact(slices.Sorted(slices.Values(c.Numbers))), "10-17")
			n.Want("warnings", n.ReusedFrom, reused)
		})
	}
}

// The stream fails right after a purge, or again before the check of an earlier failover has ended. The subscription
// is on another node, and the stream has grown back when that node hears of it.
func TestSubscriptionNoticesReuseAtAnyMoment(t *testing.T) {
	for name, settleTen := range map[string]func(*queuetest.Cluster, *Queue){
		"after a purge": func(n *queuetest.Cluster, q *Queue) {
			for range 2 {
				n.Publish(5, 1, 20)
				q.Purge()
			}
		},
		"during a check": func(n *queuetest.Cluster, q *Queue) {
			n.Publish(5, 1, 20)
			n.Take(q, 5)
			n.Nodes[1].Follow(nil)
			time.Sleep(time.Millisecond)
			for range 5 {
				n.Submit(n.Nodes[0], 1, 20)
				synctest.Wait()
			}
			n.Copies[1].Silent.Store(5) // the check cannot read the old chunks
			n.Nodes[1].Follow(n.Links[1][0].Ends[0])
			synctest.Wait()
			n.Take(q, 5)
		},
	} {
		t.Run(name, func(t *testing.T) {
			queuetest.RunCluster(t, func(n *queuetest.Cluster) {
				n.Queue = n.Nodes[1]
				q := n.Subscribe(2, 0, nil)
				settleTen(n, q)
				n.Want("before", n.Position(q), "0 ready from 10, 0 skipped")
				reuseFrom(n, 7)
				got := n.Take(q, 100)
				n.Copies[1].Silent.Store(0)
				time.Sleep(time.Minute)
				got = append(got, n.Take(q, 100)...)
				n.Want("offsets", slices.Compact(slices.Sorted(slices.Values(got))), "7-14")
				n.Want("warnings", n.ReusedFrom, "7")
			})
		})
	}
}

// A subscription rests while the stream grows, fails and grows back. Another has left the lost messages in the pages.
func TestSubscriptionNoticesReuseWhileItRests(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[1]
		resting, other := n.Subscribe(2, 0, nil), n.Subscribe(3, 0, nil)
		n.Publish(10, 1, 20)
		n.Take(other, 10)
		other.Stop()
		reuseFrom(n, 7)
		c := new(queuetest.Client)
		c.Session, c.Prefetch = c, 100
		if err := resting.Consume(&c.Consumer, func() {}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		c.Drain()
		n.Want("messages", slices.Compact(slices.Sorted(slices.Values(c.Numbers))), "0-17")
	})
}

// The subscription's node has not heard of the new leader, and reports its progress in the lost messages to retention.
func TestHoldKeepsMessagesWithReusedOffsets(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[1]
		q := n.Subscribe(2, 0, nil)
		n.Publish(10, 1, 20)
		n.Take(q, 10)
		time.Sleep(time.Second)
		reuseUnheard(n, 4)
		n.Settings.MaxAge, n.Settings.HoldBytes = time.Second, 1<<20
		n.Nodes[2].Set(n.Settings)
		time.Sleep(time.Minute)
		n.Nodes[1].Follow(n.Links[1][2].Ends[0])
		time.Sleep(time.Minute)
		n.Want("offsets", n.Take(q, 100), "4-11")
		time.Sleep(time.Minute)
		stats, _ := n.Nodes[2].Stats()
		n.Want("messages in the stream at the end", stats.Ready, "0")
	})
}

// Ordinary failovers repeat nothing, however quickly they follow each other.
func TestSubscriptionFindsNoReuseAfterFailovers(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[1]
		q := n.Subscribe(2, 0, nil)
		var got []uint64
		for i := range 3 * UncheckedMax {
			n.Lead(i % 3)
			time.Sleep(time.Millisecond)
			n.Publish(2, 1, 20)
			got = append(got, n.Take(q, 2)...)
		}
		time.Sleep(time.Minute)
		n.Want("offsets", append(got, n.Take(q, 100)...), fmt.Sprint("0-", 6*UncheckedMax-1))
		n.Want("warnings", n.ReusedFrom, "")
	})
}
