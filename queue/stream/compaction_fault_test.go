package stream_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
)

// distinct returns keys that fill a chunk of the compacted prefix.
func distinct(prefix string) []string {
	keys := make([]string, 600)
	for i := range keys {
		keys[i] = fmt.Sprint(prefix, i)
	}
	return keys
}

type readDone = func([]store.Message, error)

// hookedCopies are copies whose reads a test carries out.
type hookedCopies struct {
	*queuetest.Copies
	read func(from, to uint64, maxBytes int, done readDone)
}

func (c *hookedCopies) Read(from, to uint64, maxBytes int, done readDone) {
	c.read(from, to, maxBytes, done)
}

// hookReads makes a node call read for its reads.
func hookReads(n *queuetest.Cluster, node int, read func(from, to uint64, maxBytes int, done readDone)) {
	stream.Of(n.Nodes[node]).UseCopies(&hookedCopies{&n.Copies[node], read})
	synctest.Wait()
}

// The first chunk of a compacted prefix has the number of an old chunk, but begins at a lower offset.
func TestReadThatOutlastsACompaction(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		q := n.Nodes[0]
		l := compacting(n.Rig, q)
		hookReads(n, 0, func(from, to uint64, maxBytes int, done readDone) {
			n.Log().Read(from, to, maxBytes, func(list []store.Message, err error) {
				if from == 2 && to == 2 && maxBytes == stream.BlockBytes {
					time.AfterFunc(10*time.Second, func() { done(list, err) })
				} else {
					done(list, err)
				}
			})
		})
		l.produce(q, "a", "b")
		l.produce(q, "c")
		n.Consume(q, 100, queue.OffsetHeader, int64(2))
		time.Sleep(time.Minute)
		l.produce(q, "d")
		time.Sleep(time.Minute)
		l.wantAll("after the next compaction", q, "0-3")
	})
}

// A mirror that is behind still has the log's old beginning, and reads the later chunks from the leader.
func TestLaggingCopyFindsThePrefix(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Minute} { // with the pause the copy has an earlier base
		queuetest.RunCluster(t, func(n *queuetest.Cluster) {
			q, own := n.Nodes[0], n.Store.Queue(2)
			l := compacting(n.Rig, q)
			l.produce(q, "a", "b")
			time.Sleep(pause)
			copyChunks(n, own, 1)
			hookReads(n, 1, func(from, to uint64, maxBytes int, done readDone) {
				if from <= n.Copies[1].Last.Load() {
					own.Read(from, to, maxBytes, done)
				} else {
					n.Log().Read(from, to, maxBytes, done)
				}
			})
			l.produce(q, "c", "d")
			time.Sleep(time.Minute)
			l.produce(q, "e")
			l.wantAll("on the mirror", n.Nodes[1], "0-4")
			n.Want("reported as lost", n.SkippedRanges, "[]")
		})
	}
}

// The cache still has the old chunk whose number the first chunk of the compacted prefix has taken.
func TestConsumerBeginsBesideOldChunks(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l := compacting(r)
		r.Consume(r.Queue, 1)
		l.produce(r.Queue, "a", "b")
		l.produce(r.Queue, "c", "c")
		time.Sleep(5 * time.Millisecond)
		r.Change(func(s *queue.Settings) { s.Compaction.MaxLag = time.Millisecond })
		time.Sleep(stream.CacheLife / 2 * time.Millisecond)
		l.wantNewest("a new consumer", r.ConsumeAll().Offsets)
		r.Want("compacted", readBatches(t, r.Queue, 0).rest(), "0-1 3")
	})
}

// The last snapshot of the producers lies among the old chunks, and the next snapshot is slow.
func TestOldChunksGoAtOnce(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		q := n.Nodes[0]
		l := compacting(n.Rig, q)
		l.produce(q, "a", "b")
		l.produce(q, distinct("c")...)
		sendBatches(q, pair(0, 602))
		slow := make(chan struct{})
		defer close(slow)
		n.Disk.Hook(func(op storetest.Op) error {
			if left, _ := n.Log().Count(1, 1); op.Kind == "sync" && left == 0 {
				<-slow
			}
			return nil
		})
		time.Sleep(time.Minute)
		c := n.Consume(n.Nodes[1], 1000, queue.OffsetHeader, "first")
		time.Sleep(time.Second)
		n.Want("on another node", c.Offsets, "0-603")
	})
}

func TestUnreadablePrefixReplacesNothing(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		const prefixChunk = 5 // the second, after two chunks and the cut
		q := n.Nodes[0]
		l := compacting(n.Rig, q)
		hookReads(n, 0, func(from, to uint64, maxBytes int, done readDone) {
			if from == prefixChunk {
				done([]store.Message{store.LossRecord(prefixChunk, 0)}, nil)
			} else {
				n.Log().Read(from, to, maxBytes, done)
			}
		})
		l.produce(q, distinct("a")...)
		l.produce(q, append(distinct("b"), "a0")...)
		time.Sleep(time.Hour)
		l.wantAll("compacted", q, "1-1200")
	})
}

// Some reads of the disk fail, beginning with each read of a compaction in turn.
func TestReadErrorsDuringCompaction(t *testing.T) {
	long.SkipIfShort(t)
	for _, failures := range []int64{1, 3, 30} {
		for first, reached := int64(1), true; reached; first++ {
			queuetest.Run(t, func(r *queuetest.Rig) {
				l := compacting(r, r.Queue)
				l.produce(r.Queue, distinct("a")...)
				time.Sleep(time.Minute)
				l.produce(r.Queue, append(distinct("b"), "-a0")...)
				l.produce(r.Queue, "c")
				var reads atomic.Int64
				r.Disk.Hook(func(op storetest.Op) error {
					if op.Kind == "read" && uint64(reads.Add(1)-first) < uint64(failures) {
						return storetest.ErrInjected
					}
					return nil
				})
				time.Sleep(time.Minute)
				r.Disk.Hook(nil)
				reached = reads.Load() >= first
				l.produce(r.Queue, "d")
				time.Sleep(3 * time.Hour)
				r.Want(fmt.Sprint(failures, " from read ", first), r.ConsumeAll().Offsets, "1-1199 1201-1202")
			})
		}
	}
}

func TestCompactionPassesLastingDamage(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l := compacting(r, r.Queue)
		l.produce(r.Queue, "a")
		l.produce(r.Queue, "damaged")
		l.produce(r.Queue, "a")
		r.FlipIn([]byte("damaged"))
		time.Sleep(time.Hour)
		l.wantAll("compacted", r.Queue, "2")
		r.Want("reported", r.SkippedRanges, "[1-1]")
	})
}

func TestSubscriptionWithinABatchCausesNoCompactions(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l := compacting(r)
		r.Change(func(s *queue.Settings) { s.HoldBytes = 1 << 30 })
		sub := r.Subscribe(2, 0, nil)
		l.produce(r.Queue, "a", "a", "a")
		r.Take(sub, 1)
		time.Sleep(10 * time.Minute)
		if stats, _ := r.Queue.Stats(); stats.Stream.LastChunk > 10 {
			t.Errorf("%d chunks were written", stats.Stream.LastChunk)
		}
		r.Want("held", r.Take(sub, 100), "1-2")
		time.Sleep(time.Minute)
		l.wantAll("released", r.Queue, "2")
	})
}

func TestOldKeysExpireBesideNewKeys(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l := compacting(r)
		r.Change(func(s *queue.Settings) { s.MaxAge = 150 * time.Minute })
		for hour := range 24 {
			l.produce(r.Queue, fmt.Sprint(hour))
			time.Sleep(time.Hour)
		}
		l.wantAll("after a day", r.Queue, "22-23")
	})
}

// A node compacts one stream at a time, and a stream may wait for its mirrors without a limit.
func TestStalledCompactionGivesUpItsTurn(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		q := n.Nodes[0]
		l := compacting(n.Rig, q)
		l.produce(q, "a", "a")
		n.Disk.Hook(func(storetest.Op) error {
			cuts, _ := n.Log().Count(2, 2)
			n.Paused.Store(cuts > 0)
			return nil
		})
		time.Sleep(time.Minute)
		var turn atomic.Bool
		go n.Account().Compact(func() int {
			turn.Store(true)
			return 0
		})
		time.Sleep(time.Hour)
		n.Want("another stream has had its turn", turn.Load(), "true")
		n.Disk.Hook(nil)
		n.Paused.Store(false)
		queuetest.Apply(q, queue.Tick())
		time.Sleep(time.Minute)
		l.wantAll("afterwards", q, "1")
	})
}

// A message is written between the cut and the prefix chunks. A second compaction has not finished.
func TestContentsOfACompactedLog(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		q := n.Nodes[0]
		l := compacting(n.Rig, q)
		hookReads(n, 0, func(from, to uint64, maxBytes int, done readDone) {
			time.AfterFunc(time.Second, func() { n.Log().Read(from, to, maxBytes, done) })
		})
		awaitChunk := func(number uint64) {
			for stats, _ := q.Stats(); stats.Stream.LastChunk < number; stats, _ = q.Stats() {
				time.Sleep(100 * time.Millisecond)
			}
		}
		l.produce(q, "a", "b")
		awaitChunk(2)
		l.produce(q, "a")
		awaitChunk(9)
		n.Paused.Store(true)
		time.Sleep(time.Minute)
		n.Want("count and order", contentsOf(n.Store.Queue(1)), "3 012")
	})
}

// contentsOf returns the number of messages in a log, and the first byte of each, as a quarantine would restore them.
func contentsOf(log *store.Queue) string {
	c := queue.Inspect(log, queue.Layout{})
	base, _ := c.ReadPrefix(1, "s", false)
	rest, _ := c.Read(1, "s", false)
	text := fmt.Append(nil, c.Len(), " ")
	for _, r := range append(base, rest...) {
		for _, m := range r.Messages {
			text = append(text, m.Body[0])
			m.Release(1)
		}
	}
	return string(text)
}

// copyChunks appends the stream's chunks from a number on to own, which is the copy of node 1.
func copyChunks(n *queuetest.Cluster, own *store.Queue, from uint64) {
	n.Log().Read(from, 1<<40, 1<<20, func(list []store.Message, _ error) {
		for i := range list {
			n.Copies[1].Last.Store(list[i].Seq)
			own.Message(&list[i])
		}
		own.Submit()
	})
	synctest.Wait()
}

// After a crash, a mirror has settled only the first of the chunks that a compacted prefix replaces.
func TestPartlyTruncatedCopyFindsThePrefix(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		q, own := n.Nodes[0], n.Store.Queue(2)
		l := compacting(n.Rig, q)
		l.produce(q, "a", "b")
		l.produce(q, "c")
		copyChunks(n, own, 2)
		time.Sleep(time.Minute)
		copyChunks(n, own, 3)
		hookReads(n, 1, own.Read)
		l.wantAll("on the mirror", n.Nodes[1], "0-2")
		n.Want("in quarantine", contentsOf(own), "3 012")

		hookReads(n, 0, func(_, _ uint64, _ int, done readDone) { done(nil, store.ErrClosed) })
		l.produce(q, "d")
		time.Sleep(5 * time.Second)
		copyChunks(n, own, own.Last()+1)
		n.Want("with an unfinished compaction", contentsOf(own), "4 0123")
	})
}

// The cache still has the second old chunk, of which the compacted prefix keeps only the beginning.
func TestReaderOfThePrefixAvoidsOldChunks(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l := compacting(r)
		l.publish(r.Queue, "a", "b")
		r.Consume(r.Queue, 1)
		l.publish(r.Queue, "c", "d0")
		l.produce(r.Queue, distinct("d")...)
		time.Sleep(5 * time.Millisecond)
		r.Change(func(s *queue.Settings) { s.Compaction.MaxLag = time.Millisecond })
		time.Sleep(stream.CacheLife / 2 * time.Millisecond)
		r.Want("offsets", everything(r, r.Queue).Offsets, "0-2 4-603")
	})
}

// After a crash, a mirror has settled all chunks that a compacted prefix replaces, except for the cut.
func TestContentsOfALogThatBeginsWithItsCut(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		q, own := n.Nodes[0], n.Store.Queue(2)
		l := compacting(n.Rig, q)
		hookReads(n, 0, func(from, to uint64, maxBytes int, done readDone) {
			time.AfterFunc(time.Second, func() { n.Log().Read(from, to, maxBytes, done) })
		})
		l.produce(q, "a", "b")
		for n.Log().Last() < 2 {
			pass(100)
		}
		copyChunks(n, own, 2)
		time.Sleep(time.Minute)
		copyChunks(n, own, 3)
		n.Want("in quarantine", contentsOf(own), "2 01")
	})
}

// The manifest is damaged, so no index lists the damaged prefix chunk.
func TestHoleInARebuiltPrefixIsReported(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l := compacting(r, r.Queue)
		for _, prefix := range []string{"a", "b", "c"} {
			l.produce(r.Queue, distinct(prefix)...)
		}
		time.Sleep(time.Minute)
		stats, _ := r.Queue.Stats()
		damageChunk(r, stats.Stream.Manifest)
		damageChunk(r, stats.Stream.Manifest-4) // the first prefix chunk
		r.Restart()
		r.Want("offsets", r.ConsumeAll().Offsets, "600-1799")
		r.Want("reported", r.SkippedSoFar(), "[0-599]")
	})
}

// A read goes to a copy that has compacted the chunks. Before the node asks why they are gone, its own copy gets them.
func TestChunksArriveWhileTheirAbsenceIsExplained(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[0]
		n.Publish(1, 10, 20)
		c := n.Consume(n.Nodes[1], 1000, queue.OffsetHeader, "first")
		var missed atomic.Bool
		hookReads(n, 1, func(from, to uint64, maxBytes int, done readDone) {
			if from == 2 && !missed.Swap(true) {
				done(nil, nil)
			} else {
				n.Log().Read(from, to, maxBytes, done)
			}
		})
		for range 2 {
			n.Publish(1, 10, 20)
			time.Sleep(time.Minute)
		}
		n.Want("offsets", c.Offsets, "0-29")
		n.Want("a read has missed them", missed.Load(), "true")
	})
}

// Another node passes a gap in the log. That explains nothing about the prefix chunks before it, which a later
// compaction replaces.
func TestGapExplainsNoEarlierChunks(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		q := n.Nodes[0]
		l := compacting(n.Rig, q)
		l.produce(q, distinct("a")...)
		l.produce(q, distinct("b")...)
		time.Sleep(time.Minute)
		n.Settings.Compaction.On = false
		q.Set(n.Settings)
		for _, name := range []string{"gone", "kept"} {
			storeOffset(q, name, 0)
			time.Sleep(time.Minute)
		}
		n.Log().Settle(n.Log().Last()-1, n.Log().Last()-1)
		l.produce(q, "c")
		for _, when := range []string{"before the compaction", "after the compaction"} {
			c := n.Consume(n.Nodes[1], 1201, queue.OffsetHeader, "first") // it reads no further
			pass(100)
			n.Want(when, c.Offsets, "0-1200")
			compacting(n.Rig, q)
			time.Sleep(time.Minute)
		}
	})
}
