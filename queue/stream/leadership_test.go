package stream_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// Some reads of the old chunks fail, beginning with each read of a new leader in turn. New chunks stay readable, as if
// they came from the page cache. When the disk works again, the stream has all its messages.
func TestReadErrorsOfANewLeader(t *testing.T) {
	long.SkipIfShort(t)
	for _, compacts := range []struct{ before, after bool }{{}, {false, true}, {true, false}, {true, true}} {
		for _, failures := range []int64{1, 3, 1 << 30} {
			for first, reached := int64(1), true; reached; first++ {
				queuetest.RunCluster(t, func(n *queuetest.Cluster) {
					n.Queue = n.Nodes[0]
					l := compacting(n.Rig)
					n.Change(func(s *queue.Settings) { s.Compaction.On = compacts.before })
					for _, prefix := range []string{"a", "b", "c"} {
						l.produce(n.Queue, distinct(prefix)...)
					}
					time.Sleep(time.Minute)
					var reads atomic.Int64
					failReads(n, 1, func() bool { return uint64(reads.Add(1)-first) < uint64(failures) })
					n.Queue = n.Nodes[1]
					n.Change(func(s *queue.Settings) { s.Compaction.On = compacts.after })
					n.Lead(1)
					l.produce(n.Queue, "d")
					time.Sleep(time.Minute)
					reached = reads.Swap(1<<40) >= first
					l.produce(n.Queue, "e")
					time.Sleep(time.Hour)
					stats, _ := n.Queue.Stats()
					want := make([]uint64, 1800)
					for i := range want {
						want[i] = uint64(i)
					}
					want = append(want, stats.Stream.Next-2, stats.Stream.Next-1)
					when := fmt.Sprint(compacts, failures, " from read ", first)
					n.Want(when, n.ConsumeAll().Offsets, queuetest.Spans(want))
				})
			}
		}
	}
}

// failReads makes the present chunks unreadable for a node, in each read for which fails returns true.
func failReads(n *queuetest.Cluster, node int, fails func() bool) {
	last := n.Log().Last()
	hookReads(n, node, func(from, to uint64, maxBytes int, done readDone) {
		failed := from <= last && fails()
		n.Log().Read(from, to, maxBytes, func(list []store.Message, err error) {
			for i, m := range list {
				if failed && m.Seq <= last {
					list[i] = store.Message{Seq: m.Seq, Memory: m.Memory, Err: storetest.ErrInjected}
				}
			}
			done(list, err)
		})
	})
}

// leadBlind makes node 1 the leader. After some good reads it can read no old chunk, until heal is called.
func leadBlind(n *queuetest.Cluster, good int64) (heal func()) {
	var left atomic.Int64
	left.Store(good)
	failReads(n, 1, func() bool { return left.Add(-1) < 0 })
	n.Lead(1)
	return func() { left.Store(1 << 40) }
}

// A subscription settles all messages before the stream's first offset for good.
func TestSubscriptionOutlastsReadErrorsOfANewLeader(t *testing.T) {
	long.SkipIfShort(t)
	for name, c := range map[string]struct {
		chunks, good, maxBytes int64
		want                   string
	}{
		"only the first read works": {3, 1, -1, "0-2"},
		"retention has left one":    {3, 0, 1, "2"},
	} {
		t.Run(name, func(t *testing.T) {
			queuetest.RunCluster(t, func(n *queuetest.Cluster) {
				n.Queue = n.Nodes[0]
				n.Change(func(s *queue.Settings) { s.MaxBytes = c.maxBytes })
				n.Publish(int(c.chunks), 1, 20)
				n.Queue = n.Nodes[1]
				sub := n.Subscribe(2, 0, nil)
				n.Paused.Store(true)
				leadBlind(n, c.good)()
				n.Paused.Store(false)
				queuetest.Apply(n.Queue, queue.Tick())
				time.Sleep(time.Minute)
				n.Want("offsets", n.Take(sub, int(c.chunks)), c.want)
			})
		})
	}
}

// A leader that can read no chunk does not know the last cut, so its chunks name none.
func TestContentsAfterReadErrorsOfANewLeader(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		l := compacting(n.Rig, n.Nodes[0])
		l.produce(n.Nodes[0], "a", "b")
		time.Sleep(time.Minute)
		leadBlind(n, 0)()
		l.produce(n.Nodes[1], "c")
		n.Want("count and order", contentsOf(n.Store.Queue(1)), "6291457 012")
	})
}

// The chunk that a leader has taken for the manifest stays unreadable.
func TestUnfinishedCompactionIsNoBase(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		q := n.Nodes[0]
		l := compacting(n.Rig, q)
		l.produce(q, "a", "b")
		time.Sleep(time.Minute)
		hookReads(n, 0, func(_, _ uint64, _ int, done readDone) { done(nil, store.ErrClosed) })
		l.produce(q, "c")
		time.Sleep(5 * time.Second) // a compaction gets no further than its cut
		l.produce(q, "damaged")
		n.FlipIn([]byte("damaged"))
		leadBlind(n, 0)()
		time.Sleep(time.Hour)
		n.Queue = n.Nodes[1]
		n.Want("offsets", n.ConsumeAll().Offsets, "0-2")
	})
}

// The index that was rebuilt during the errors has no carriers, and has not expired yet.
func TestBaseReturnsAsSoonAsTheDiskWorks(t *testing.T) {
	long.SkipIfShort(t)
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		l := compacting(n.Rig, n.Nodes[0])
		l.produce(n.Nodes[0], "a", "b")
		time.Sleep(time.Minute)
		heal := leadBlind(n, 0)
		time.Sleep(20 * time.Second)
		heal()
		n.Queue = n.Nodes[1]
		n.Want("consumer", n.ConsumeAll().Offsets, "0-1")
		n.Want("subscription", n.Take(n.Subscribe(2, 0, nil), 2), "0-1")
	})
}

// The last commit has two chunks, and was not confirmed. The second chunk lists the message of the first chunk too.
func TestRepeatOfAnUnreadableMessageIsStored(t *testing.T) {
	const size = 100_000
	t.Run("damaged", func(t *testing.T) {
		testRepeatOfALostMessage(t, size, func(n *queuetest.Cluster) { n.Flip(1, size) })
	})
	t.Run("backfilled without it", func(t *testing.T) {
		testRepeatOfALostMessage(t, size, func(n *queuetest.Cluster) {
			n.Shared.Store(true)
			n.Log().Settle(2, 2)
		})
	})
}

func testRepeatOfALostMessage(t *testing.T, size int, lose func(*queuetest.Cluster)) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Submit(n.Nodes[1], 1, 20)
		pass(100)
		link := n.Links[1][0]
		link.Delay()
		inOneCommit(n, func() {
			n.Submit(n.Nodes[1], 2, size)
			link.Move(0, 100)
		})
		lose(n)
		link.Sever(true)
		n.Lead(2)
		n.Want("confirmed", n.Acks, "0-2")
		n.Want("next offset", n.Nodes[2].StatsSnapshot().Stream.Next, "5")
	})
}

// inOneCommit makes node 0 commit the changes of f together.
func inOneCommit(n *queuetest.Cluster, f func()) {
	n.Paused.Store(true)
	f()
	pass(100)
	n.Paused.Store(false)
	queuetest.Apply(n.Nodes[0], queue.Tick())
	pass(100)
}

func TestRetentionWithinTheOnlyCommitKeepsPublishingIDs(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[0]
		n.Change(func(s *queue.Settings) { s.MaxBytes = 250_000 })
		inOneCommit(n, func() {
			n.Submit(n.Queue, 6, 100_000)
			publisher(n.Rig, n.Queue, "a").batch(100)
		})
		time.Sleep(time.Minute)
		n.Lead(1)
		n.Want("publishing id", tracked(n.Nodes[1], chunk.Sequence, "a"), "100")
	})
}

// The record of a truncation is in the readable part of a damaged commit. The truncated message is not lost.
func TestDamagedCommitKeepsTheHistory(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[0]
		publisher(n.Rig, n.Queue, "a").batch(100)
		time.Sleep(time.Hour)
		n.Lead(1) // begins with a snapshot
		n.Submit(n.Nodes[1], 1, 20)
		pass(100)
		n.Lead(2) // the first commit of a leader waits for its first truncation
		n.Queue = n.Nodes[2]
		n.Paused.Store(true)
		n.Change(func(s *queue.Settings) { s.MaxAge = time.Hour })
		time.Sleep(2 * time.Minute)
		n.Submit(n.Queue, 3, 100_000)
		n.Paused.Store(false)
		queuetest.Apply(n.Queue, queue.Tick())
		pass(100)
		n.Want("first offset", n.Queue.StatsSnapshot().Stream.First, "1")
		n.Flip(2, 100_000)
		n.Lead(1)
		publisher(n.Rig, n.Nodes[1], "a").batch(100)
		pass(100)
		n.Want("next offset", n.Nodes[1].StatsSnapshot().Stream.Next, "5")
	})
}

// The ids of earlier commits stay, and so do the offsets in the readable part of the commit.
func TestDamagedCommitCostsOnlyItsIDs(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Submit(n.Nodes[1], 1, 20)
		pass(100)
		n.Unanswered(1, 5)
		pass(100)
		inOneCommit(n, func() {
			n.Submit(n.Nodes[0], 2, 100_000)
			storeOffset(n.Nodes[0], "c", 3)
		})
		n.Flip(6, 100_000)
		n.Links[1][0].Sever(true)
		n.Lead(2)
		n.Want("next offset", n.Nodes[2].StatsSnapshot().Stream.Next, "8")
		n.Want("stored offset", tracked(n.Nodes[2], chunk.Offset, "c"), "3")
	})
}
