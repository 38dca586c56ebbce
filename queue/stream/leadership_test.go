package stream_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// The chunk that a leader has taken for the manifest stays unreadable.
func TestUnfinishedCompactionIsNoPrefix(t *testing.T) {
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
		n.Lead(1)
		time.Sleep(time.Hour)
		n.Queue = n.Nodes[1]
		n.Want("offsets", n.ConsumeAll().Offsets, "0-2")
	})
}

// The last commit has two chunks, and was not confirmed. The second chunk lists the message of the first chunk too.
func TestRepeatOfALostMessageIsStored(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Submit(n.Nodes[1], 1, 20)
		pass(100)
		link := n.Links[1][0]
		link.Delay()
		inOneCommit(n, func() {
			n.Submit(n.Nodes[1], 2, 100_000)
			link.Move(0, 100)
		})
		n.Shared.Store(true)
		n.Log().Settle(2, 2)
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

// endedLog is the log of a leadership that has ended while a read waited for another node.
type endedLog struct{ queue.Log }

func (endedLog) Read(_, _ uint64, _ int, done func([]store.Message, error)) {
	done(nil, store.ErrClosed)
}

// leadInterrupted gives a node a leadership that ends during its recovery.
func leadInterrupted(n *queuetest.Cluster, node int) {
	n.Nodes[node].Lead(queue.Storage{
		Open: func() queue.Log { return endedLog{n.Log()} }, Recovered: true, Cache: &n.Cache,
		Interrupted: func() bool { return true },
	})
	synctest.Wait()
}

// The failed reads must not pass for lost chunks: readers would skip all the offsets that those can have used.
func TestLeadershipEndsDuringRecovery(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		sendBatches(n.Nodes[0], batchSpec{count: 2})
		f := readBatches(t, n.Nodes[1], 0).Fetcher
		defer f.Close()
		leadInterrupted(n, 1)
		n.Want("leads", n.Nodes[1].Leads(), "false")
		n.Lead(1)
		n.Want("before the next batch", fetchSpans(n.Rig, f, 2, ample), "[]")
		sendBatches(n.Nodes[0], batchSpec{count: 2})
		n.Want("afterwards", fetchSpans(n.Rig, f, 2, ample), "[2-3]")
		n.Want("reported as lost", n.SkippedRanges, "[]")
	})
}

// A node whose recovery was interrupted knows no producer, so it leaves their batches to the next leader. Its publishes
// also keep their numbers: the next leader would take a lower one for a repeat.
func TestInterruptedRecoveryAnswersNoPublish(t *testing.T) {
	for _, waiting := range []bool{true, false} {
		queuetest.RunCluster(t, func(n *queuetest.Cluster) {
			next := pair(0, 2)
			next.strict = true
			sendBatches(n.Nodes[1], batchSpec{count: 2}, pair(0, 0))
			for _, q := range n.Nodes {
				q.Follow(nil)
			}
			if !waiting {
				leadInterrupted(n, 1)
			}
			p := sendBatches(n.Nodes[1], batchSpec{count: 2}, next)
			if waiting {
				leadInterrupted(n, 1)
			}
			n.Lead(2)
			n.Want("results", p.results, "[4 6]")
		})
	}
}
