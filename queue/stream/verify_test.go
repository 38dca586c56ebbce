package stream_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// publishID sends the body bodyOfRecord(id) under the name "a", and reports whether the stream has stored it.
func publishID(r *queuetest.Rig, id int) (stored bool) {
	before := r.Queue.StatsSnapshot().Stream.Next
	p := publisher(r, r.Queue, "a")
	p.size = 3000
	p.batch(uint64(id))
	return r.Queue.StatsSnapshot().Stream.Next > before
}

// Nobody has found the damage. The log cannot tell whether the id after the lost id was in the lost chunk too.
func TestRetryFindsALostPublishingID(t *testing.T) {
	const first, end = 100, 130
	for seed := range uint64(60) {
		queuetest.Run(t, func(r *queuetest.Rig) {
			random := rand.New(rand.NewPCG(seed, 0))
			forget := func(name string) {
				named := func(k chunk.Key) bool { return k.Reference == name }
				stream.Of(r.Queue).DeleteTracking(r.T.Context(), named, 0)
			}
			for i := range random.IntN(3) * 40 { // snapshots become rare
				storeOffset(r.Queue, fmt.Sprint(i), 0)
			}
			if seed >= end-first { // the name was in use before
				publishID(r, 999)
				r.Publish(200, 1, 1000)
				forget("a")
			}
			for id := first; id < end; id++ {
				publishID(r, id)
				r.Publish(random.IntN(3), 1, 20)
				switch random.IntN(20) {
				case 0:
					r.Restart()
				case 1:
					publisher(r, r.Queue, "b").batch(1)
					forget("b")
				}
			}
			lost := first + int(seed%(end-first))
			r.FlipIn(bodyOfRecord(lost))
			for _, i := range random.Perm(end - first) {
				if id := first + i; id != lost+1 {
					r.Want(fmt.Sprintf("seed %d, id %d stored", seed, id), publishID(r, id), fmt.Sprint(id == lost))
				}
			}
		})
	}
}

// A mirror that is backfilled without the first chunk has the same log as after retention.
func TestRetryOfAVanishedFirstChunk(t *testing.T) {
	for _, lost := range []bool{false, true} {
		queuetest.Run(t, func(r *queuetest.Rig) {
			publishID(r, 1)
			publishID(r, 2)
			publishID(r, 3)
			if lost {
				r.FlipIn(bodyOfRecord(1))
				r.Queue.ForgetIDs([]uint64{1})
				pass(1000)
			}
			r.Log().Settle(1, 1)
			r.Log().Submit()
			r.Restart()
			r.Want("stored", []bool{publishID(r, 1), publishID(r, 3)}, fmt.Sprint([]bool{lost, false}))
		})
	}
}
