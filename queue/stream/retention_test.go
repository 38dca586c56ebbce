package stream_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// Some reads of the disk fail, beginning with each read of a truncation in turn.
func TestReadErrorsDuringRetention(t *testing.T) {
	long.SkipIfShort(t)
	for _, compacts := range []bool{false, true} {
		for _, failures := range []int64{1, 3, 1 << 30} {
			for first, reached := int64(1), true; reached; first++ {
				queuetest.Run(t, func(r *queuetest.Rig) {
					l := compacting(r)
					r.Change(func(s *queue.Settings) { s.Compaction.On = compacts })
					for hour := range 5 {
						l.produce(r.Queue, distinct(fmt.Sprint(hour, "/"))...)
						time.Sleep(time.Hour)
					}
					var reads atomic.Int64
					r.Disk.Hook(func(op storetest.Op) error {
						if op.Kind == "read" && uint64(reads.Add(1)-first) < uint64(failures) {
							return storetest.ErrInjected
						}
						return nil
					})
					r.Change(func(s *queue.Settings) { s.MaxAge = 210 * time.Minute })
					time.Sleep(time.Minute)
					r.Disk.Hook(nil)
					reached = reads.Load() >= first
					time.Sleep(time.Minute)
					r.Want(fmt.Sprint(compacts, failures, " from read ", first), r.ConsumeAll().Offsets, "1200-2999")
				})
			}
		}
	}
}

func TestRetentionPassesLastingDamage(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		for range 3 {
			r.Publish(1, 10, 20)
			time.Sleep(time.Minute)
		}
		r.Flip(13, 20)
		r.Change(func(s *queue.Settings) { s.MaxAge = 5 * time.Minute })
		time.Sleep(5 * time.Minute)
		stats, _ := r.Queue.Stats()
		r.Want("first offset", stats.Stream.First, "30")
	})
}

// The first message that retention keeps lies among or after the prefix chunks of a compacted prefix that retention has
// passed.
func TestDamagedEndBringsNoPrefixBack(t *testing.T) {
	for _, after := range []uint64{5, 9} {
		for later := range 2 {
			queuetest.RunCluster(t, func(n *queuetest.Cluster) {
				q := n.Nodes[0]
				n.Queue = q
				l := compacting(n.Rig, q)
				hookReads(n, 0, func(from, to uint64, _ int, done readDone) {
					time.AfterFunc(time.Second, func() { n.Log().Read(from, to, 1, done) })
				})
				for _, prefix := range []string{"a", "b", "c"} {
					l.produce(q, distinct(prefix)...)
				}
				for stats, _ := q.Stats(); stats.Stream.LastChunk < after; stats, _ = q.Stats() {
					time.Sleep(100 * time.Millisecond)
				}
				n.Change(func(s *queue.Settings) { s.Compaction.MinLag = time.Hour })
				l.produce(q, "d")
				n.Nodes[1].Set(n.Settings) // without the limit, which would remove the messages again
				time.Sleep(time.Minute)
				n.Change(func(s *queue.Settings) { s.MaxBytes = 10_000 })
				time.Sleep(time.Minute)
				for range later {
					l.produce(q, "e")
				}
				damageChunk(n.Rig, n.Log().Last())
				n.Lead(1)
				for _, pause := range []time.Duration{0, time.Minute, 3 * time.Hour} {
					time.Sleep(pause)
					c := n.Consume(n.Nodes[1], 1<<30, queue.OffsetHeader, "first")
					stats, _ := n.Nodes[1].Stats()
					lost := slices.Compact(n.SkippedSoFar())
					got := []any{stats.Stream.First, queuetest.Spans(c.Offsets), lost}
					n.Want(fmt.Sprint(after, later, pause), got, "[1800 1800 [1801-1050376]]")
				}
			})
		}
	}
}

func damageChunk(r *queuetest.Rig, seq uint64) {
	read := make(chan []store.Message, 1)
	r.Log().Read(seq, seq, 1, func(list []store.Message, _ error) { read <- list })
	list := <-read
	r.FlipIn(list[0].Address)
	store.ReleaseAll(list)
}
