package stream_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

const beyondTail = 4200 // chunks

func cutPower(r *queuetest.Rig) {
	time.Sleep(time.Minute)
	after := r.Disk.Crash(1)
	r.Stop()
	r.Disk = after
}

// produceOne sends a batch with the record bodyOfRecord(sequence), and reports whether the stream has stored it.
func produceOne(r *queuetest.Rig, id int64, sequence uint32) (stored bool) {
	before := r.Queue.StatsSnapshot().Stream.Next
	sendBatches(r.Queue, batchSpec{id: id, sequence: sequence, count: 1, size: 3000})
	return r.Queue.StatsSnapshot().Stream.Next > before
}

func bodyOfRecord(sequence int) []byte { return fmt.Appendf(nil, "%-3000d", sequence) }

// Whole commits follow the damaged chunk, and have later ids of the same publishers. The first damage costs no message.
func TestRetryOfAnEarlierDamagedChunk(t *testing.T) {
	for _, later := range []int{400, beyondTail} {
		queuetest.Run(t, func(r *queuetest.Rig) {
			publisher(r, r.Queue, "a").batch(10)
			storeOffset(r.Queue, "some consumer", 0)
			pass(60_000)
			produceOne(r, 2, 5)
			produceOne(r, 1, 7)
			publisher(r, r.Queue, "a").batch(20)
			produceOne(r, 3, 0)
			storeOffset(r.Queue, "c", 3)
			r.Publish(later, 1, 5)
			cutPower(r)
			r.FlipIn([]byte("some consumer"))
			r.FlipIn(bodyOfRecord(7))
			r.Start()
			r.Want("publishing id", tracked(r.Queue, chunk.Sequence, "a"), "10")
			r.Want("stored offset", tracked(r.Queue, chunk.Offset, "c"), "3")
			r.Want("stored", []bool{produceOne(r, 1, 7), produceOne(r, 2, 5), produceOne(r, 3, 1)}, "[true false true]")
			publisher(r, r.Queue, "a").batch(30)
			r.Restart() // the loss costs no further ids
			r.Want("later publishing id", tracked(r.Queue, chunk.Sequence, "a"), "30")
			r.Want("stored again", produceOne(r, 1, 7), "false")
		})
	}
}

func TestRollbackRaisesNoID(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		publisher(r, r.Queue, "a").batch(1000)
		produceOne(r, 1, 7)
		stream.Of(r.Queue).DeleteTracking(r.T.Context(), func(chunk.Key) bool { return true }, 0)
		publisher(r, r.Queue, "a").batch(1)
		cutPower(r)
		r.FlipIn(bodyOfRecord(7))
		r.Start()
		r.Want("publishing id", tracked(r.Queue, chunk.Sequence, "a"), "1")
	})
}

func TestRollbackHidesNoEarlierLoss(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		for _, n := range []int{6, 7, 8} {
			produceOne(r, int64(n), uint32(n))
			r.Publish(2, 1, 20_000)
		}
		for _, n := range []int{8, 7, 6} {
			r.Stop()
			r.FlipIn(bodyOfRecord(n))
			r.Start()
			r.Want("stored", produceOne(r, int64(n), uint32(n)), "true")
		}
	})
}

// The first start accepts the loss, and does not lead the stream.
func TestRetryOfAMissingChunk(t *testing.T) {
	long.SkipIfShort(t)
	for earlier := range 2 {
		queuetest.Run(t, func(r *queuetest.Rig) {
			r.Publish(earlier, 1, 20)
			other := r.Store.Queue(9)
			other.Message(&store.Message{Seq: 1, Body: []byte("other queue")})
			other.Submit()
			pass(1000)
			produceOne(r, 1, 7)
			r.Publish(beyondTail, 1, 5)
			cutPower(r)
			r.Disk.EraseBetween([]byte("other queue"), bodyOfRecord(7))
			newBuffer := func(n int) store.Buffer { return amqp.NewBuffer(n) }
			s, _, _ := store.Open(r.Disk, "d", store.Options{SegmentSize: 1 << 20, NewBuffer: newBuffer})
			s.Queue(1).AcceptLoss()
			s.Close()
			r.Start()
			r.Want("stored", produceOne(r, 1, 7), "true")
		})
	}
}

// The damaged chunk has the only record of a batch. librdkafka stops for good if a batch is out of order.
func TestProducerContinuesAfterAnUnreadableBatch(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		for id := range int64(50) { // snapshots become rare
			sendBatches(r.Queue, batchSpec{id: 10 + id, count: 1})
		}
		produceOne(r, 1, 6)
		produceOne(r, 1, 7)
		produceOne(r, 1, 8)
		cutPower(r)
		r.FlipIn(bodyOfRecord(7))
		r.Start()
		got := []bool{produceOne(r, 1, 6), produceOne(r, 1, 7), produceOne(r, 1, 9), produceOne(r, 1, 11)}
		r.Want("stored", got, "[false true true false]")
	})
}

// Each read of a new leader fails in turn, once.
func TestPassingReadErrorCostsNoID(t *testing.T) {
	for failing, reached := int64(1), true; reached; failing++ {
		queuetest.Run(t, func(r *queuetest.Rig) {
			for i := range uint64(5) {
				publisher(r, r.Queue, "a").batch(i + 1)
				r.Publish(1, 1, 100_000)
			}
			r.Queue.Halt()
			r.Queue.Stop()
			var reads atomic.Int64
			r.Disk.Hook(func(op storetest.Op) error {
				if op.Kind == "read" && reads.Add(1) == failing {
					return storetest.ErrInjected
				}
				return nil
			})
			st := queue.Storage{Open: r.Log, Recovered: true, Cache: &r.Cache}
			r.Queue = queue.NewWithEngine(stream.Engine(r), queuetest.StreamConfig, r.Settings, r, 0, st)
			r.Queue.Start()
			pass(60_000)
			reached = reads.Load() >= failing
			r.Want("publishing id", tracked(r.Queue, chunk.Sequence, "a"), "5")
		})
	}
}

func TestRunningLeaderStoresTheRetryOfALostBatch(t *testing.T) {
	for name, find := range map[string]func(*queuetest.Rig){
		"retry":    func(*queuetest.Rig) {},
		"consumer": func(r *queuetest.Rig) { r.ConsumeAll() },
	} {
		queuetest.Run(t, func(r *queuetest.Rig) {
			produceOne(r, 1, 7)
			produceOne(r, 1, 8)
			r.FlipIn(bodyOfRecord(7))
			find(r)
			r.Want(name, []bool{produceOne(r, 1, 7), produceOne(r, 1, 7)}, "[true false]")
			find(r) // the same loss costs neither idempotence nor order
			r.Restart()
			r.Want(name, []bool{produceOne(r, 1, 10), produceOne(r, 1, 9)}, "[false true]")
			find(r)
			r.Want(name, produceOne(r, 1, 9), "false")
		})
	}
}

// The new leader was backfilled without the chunk, so its store knows of no damage.
func TestRetryOfABatchInAnOldHole(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		for n := range uint32(5) {
			produceOne(r, 1, n)
		}
		r.Publish(beyondTail, 1, 5)
		r.Log().Settle(2, 2)
		r.Log().Settle(4, 4)
		r.Log().Submit()
		r.Restart()
		r.Want("stored", []bool{produceOne(r, 1, 1), produceOne(r, 1, 2), produceOne(r, 1, 3)}, "[true false true]")
	})
}

// All chunks have the same time. An exchange would take an equal result for a known loss, and drop the retry.
func TestLossesDifferAfterAClockWasAhead(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		stream.Of(r.Queue).AppendFrom(9 * time.Second)
		var losses [2]int64
		for i := range losses {
			for range 3 {
				r.Submit(r.Queue, 1, 200)
				pass(100)
			}
			r.Restart()
			r.Flip(3*i+1, 200)
			losses[i], _ = r.Queue.FindLoss(&queue.LossQuery{})
		}
		if losses[0] == 0 || losses[1] == 0 || losses[0] == losses[1] {
			r.T.Errorf("the two losses are %v", losses)
		}
	})
}
