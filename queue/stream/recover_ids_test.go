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

// A lost chunk frees all publishing ids, and keeps the offsets of consumers.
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
			r.Want("publishing id", tracked(r.Queue, chunk.Sequence, "a"), "none")
			r.Want("stored offset", tracked(r.Queue, chunk.Offset, "c"), "3")
			r.Want("stored", []bool{produceOne(r, 1, 7), produceOne(r, 2, 5), produceOne(r, 3, 1)}, "[true true true]")
			publisher(r, r.Queue, "a").batch(30)
			r.Restart() // the loss costs no further ids
			r.Want("later publishing id", tracked(r.Queue, chunk.Sequence, "a"), "30")
			r.Want("stored again", produceOne(r, 1, 7), "false")
		})
	}
}

// The first start finds the loss, and does not lead the stream.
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
		r.Want("stored", got, "[true true true false]")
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
	queuetest.Run(t, func(r *queuetest.Rig) {
		produceOne(r, 1, 7)
		produceOne(r, 1, 8)
		r.FlipIn(bodyOfRecord(7))
		r.ConsumeAll()
		r.Want("stored", []bool{produceOne(r, 1, 7), produceOne(r, 1, 7)}, "[true false]")
		r.ConsumeAll() // the same loss costs no further ids
		r.Want("stored again", produceOne(r, 1, 7), "false")
	})
}

// The power fails at each sync of the start that finds a chunk lost. The first reader still reports the
// loss, and the ids are free by then.
func TestPowerCutsDuringTheStartAfterALoss(t *testing.T) {
	long.SkipIfShort(t)
	for seed := range uint64(10) {
		queuetest.Run(t, func(r *queuetest.Rig) {
			r.Publish(1, 1, 20)
			other := r.Store.Queue(9)
			other.Message(&store.Message{Seq: 1, Body: []byte("other queue")})
			other.Submit()
			pass(1000)
			produceOne(r, 1, 7)
			r.Publish(400, 1, 5)
			cutPower(r)
			if seed%2 == 0 {
				r.FlipIn(bodyOfRecord(7))
			} else {
				r.Disk.EraseBetween([]byte("other queue"), bodyOfRecord(7))
			}
			d, cuts := r.Disk, make(chan *storetest.Disk, 100)
			d.Hook(func(op storetest.Op) error {
				if op.Kind == "sync" {
					cuts <- d.Crash(seed)
				}
				return nil
			})
			r.Start()
			pass(60_000)
			d.Hook(nil)
			for k := 0; len(cuts) > 0; k++ {
				r.Stop()
				r.Disk, r.SkippedRanges = <-cuts, nil
				r.Start()
				r.ConsumeAll()
				got := fmt.Sprint(r.SkippedSoFar(), produceOne(r, 1, 7))
				r.Want(fmt.Sprint("seed ", seed, ", sync ", k), got, "[1-1] true")
			}
		})
	}
}
