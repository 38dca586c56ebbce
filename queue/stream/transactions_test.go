package stream_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
)

// within writes a batch of a transaction.
func (l *keyedLog) within(q *queue.Queue, transaction uint64, keys ...string) {
	data := l.batch(keys...)
	buf := amqp.TightBuffer(len(data))
	defer buf.Release(1)
	b := stream.RecordBatch{Batch: append(buf.Bytes()[:0], data...), Unpacked: len(data), Transaction: transaction}
	queuetest.Apply(q, new(stream.CommandEncoder).Produce(buf, &b, l, 0))
}

// end ends an open transaction.
func (l *keyedLog) end(q *queue.Queue, transaction uint64, commit bool) {
	l.T.Helper()
	l.add("")
	if err := stream.Of(q).EndTransaction(patient(l.T), transaction, commit); err != nil {
		l.T.Fatal(err)
	}
	synctest.Wait()
}

// wantCommitted requires that new readers of each kind get exactly some offsets.
func (l *keyedLog) wantCommitted(when string, q *queue.Queue, want ...uint64) {
	l.T.Helper()
	consumer, fetcher := l.Consume(q, 1<<30, queue.OffsetHeader, "first"), readBatches(l.T, q, 0)
	defer fetcher.Close()
	defer q.Cancel(&consumer.Consumer)
	var scanned []uint64
	if err := stream.Of(q).Scan(patient(l.T), queue.AtOffset(0), func(r *queue.Record) bool {
		scanned = append(scanned, r.Offset)
		return true
	}); err != nil {
		l.T.Fatal(err)
	}
	l.Want(when+": consumer", consumer.Offsets, queuetest.Spans(want))
	l.Want(when+": fetcher", fetcher.rest(), queuetest.Spans(want))
	l.Want(when+": scan", scanned, queuetest.Spans(want))
}

func TestReadersGetOnlyWhatIsCommitted(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l, q := &keyedLog{Rig: r}, r.Queue
		sub := r.Subscribe(2, 0, nil)
		early, subscriber := r.ConsumeAll(), r.Consume(sub, 1<<30)
		l.produce(q, "")        // 0
		l.within(q, 7, "", "")  // 1, 2
		l.within(q, 8, "")      // 3
		l.publish(q, "")        // 4
		l.end(q, 8, true)       // 5
		next := r.Consume(q, 9) // it begins at the open transaction
		l.wantCommitted("while the first is open", q, 0)
		f := readBatches(r.T, q, 0).Fetcher
		defer f.Close()
		r.Want("uncommitted", fetchSpans(r, f, 0, stream.FetchLimit{Bytes: 1 << 20, Uncommitted: true}),
			"[0-0 1-2 3-3 4-4 (5-5)]")
		l.end(q, 7, false) // 6
		r.Want("committed", fetchSpans(r, f, 0, ample), "[0-0 3-3 4-4 (6-6)]")
		r.Want("a small fetch", fetchSpans(r, f, 1, stream.FetchLimit{Bytes: 1}), "[(2-2)]")
		l.wantCommitted("after the abort", q, 0, 3, 4)
		r.Want("waiting readers", fmt.Sprint(early.Offsets, subscriber.Offsets, next.Offsets), "[0 3 4] [0 3 4] [3 4]")
		subscriber.Drain()
		r.Want("the subscription", r.Position(sub), "0 ready from 7, 0 skipped")
		r.Want("a repeated marker", stream.Of(q).EndTransaction(patient(r.T), 7, true), "<nil>")
		r.Want("the end", q.StatsSnapshot().Stream.Next, "7")
		r.Want("skipped", q.StatsSnapshot().Counters.Skipped, "0")
	})
}

func TestCompactionWaitsForTransactions(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l, q := compacting(r, r.Queue), r.Queue
		l.produce(q, "a", "b", "c", "c") // 0 to 3
		l.within(q, 7, "a")              // 4
		l.within(q, 8, "b")              // 5
		pass(60_000)
		l.wantCommitted("while they are open", q, 0, 1, 2, 3)
		l.end(q, 7, false)
		l.end(q, 8, true)
		pass(60_000)
		l.wantCommitted("afterwards", q, 0, 3, 5)
		f := readBatches(r.T, q, 0).Fetcher
		defer f.Close()
		r.Want("the way to the end", fetchSpans(r, f, 5, ample), "[5-5 (7-7)]")
	})
}

// Without the marker of an abort, no transaction that was open then can be trusted.
func TestDamagedAbortHidesAndReports(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l, q := &keyedLog{Rig: r}, r.Queue
		l.within(q, 6, "")
		l.end(q, 6, true)
		l.within(q, 7, "") // 2
		l.end(q, 7, false)
		l.within(q, 8, "") // 4
		l.end(q, 8, true)
		pass(3 * stream.CacheLife)
		r.FlipIn([]byte{8, 0, 0, 0, 0, 12}) // the key of the abort's record, between two lengths
		l.wantCommitted("after the damage", q, 0, 4)
		r.Want("reported", slices.Contains(r.SkippedSoFar(), "2-2"), "true")
	})
}

func TestRefusedMarkerLeavesItsTransactionOpen(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l, q := &keyedLog{Rig: r}, r.Queue
		l.within(q, 7, "")
		r.Disk.Hook(func(storetest.Op) error { return storetest.ErrInjected })
		r.Want("the marker is stored", stream.Of(q).EndTransaction(patient(r.T), 7, false) == nil, "false")
		r.Disk.Hook(nil)
		pass(10_000)
		l.produce(q, "")
		l.wantCommitted("without the marker", q)
		l.end(q, 7, false)
		l.wantCommitted("with it", q, 1)
	})
}

// Any node's readers get the committed messages, across failovers. The long stream needs several windows of aborts.
func TestRandomTransactions(t *testing.T) {
	for seed := range uint64(long.Pick(4, 200)) {
		queuetest.RunCluster(t, func(n *queuetest.Cluster) {
			random, l := rand.New(rand.NewPCG(seed, 2)), &keyedLog{Rig: n.Rig}
			open, follower := map[uint64][]uint64{}, n.Consume(n.Nodes[1], 1<<30)
			var committed []uint64
			end := func(q *queue.Queue, id uint64) {
				commit := random.IntN(3) > 0
				l.end(q, id, commit)
				if commit {
					committed = append(committed, open[id]...)
				}
				delete(open, id)
			}
			for step := range uint64(200 + 6000*(1-min(seed, 1))) {
				q, id, offset := n.Nodes[random.IntN(3)], 1+step/50+random.Uint64N(4), uint64(len(l.keys))
				switch k := random.IntN(40); {
				case k == 0:
					n.Lead(random.IntN(3))
				case k < 8:
					l.publish(q, "")
					committed = append(committed, offset)
				case k < 18 && open[id] != nil:
					end(q, id)
				default:
					l.within(q, id, "")
					open[id] = append(open[id], offset)
				}
			}
			for _, id := range slices.Sorted(maps.Keys(open)) {
				end(n.Nodes[0], id)
			}
			slices.Sort(committed)
			pass(1000)
			n.Want("the follower", follower.Offsets, queuetest.Spans(committed))
			l.wantCommitted("at the end", n.Nodes[seed%3], committed...)
		})
	}
}
