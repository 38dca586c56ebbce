package stream_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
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
	long.SkipIfShort(t)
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

// A mirror that is backfilled without the first chunk has no gap, and its leader may have written nothing since.
func TestRetryOfAVanishedFirstChunk(t *testing.T) {
	for name, publish := range map[string]func(*queuetest.Rig, int) bool{
		"publishing id": publishID,
		"record batch":  func(r *queuetest.Rig, n int) bool { return produceOne(r, 1, uint32(n)) },
	} {
		for _, lost := range []bool{false, true} {
			queuetest.Run(t, func(r *queuetest.Rig) {
				publish(r, 1)
				pass(3_600_000)
				publish(r, 2)
				publish(r, 3)
				if lost {
					r.Log().Settle(1, 1)
					r.Log().Submit()
				} else {
					r.Change(func(s *queue.Settings) { s.MaxAge = time.Minute })
					pass(5000)
				}
				r.Restart()
				r.Want("first offset", r.Queue.StatsSnapshot().Stream.First, "1")
				r.Want(name, []bool{publish(r, 1), publish(r, 3)}, fmt.Sprint([]bool{lost, false}))
			})
		}
	}
}

// A new leader takes back the ids from the lost id on. The publisher does not know that, and goes on.
func TestRetryOfASkippedID(t *testing.T) {
	for lost := 1; lost <= 3; lost++ {
		for restarts := range 2 {
			queuetest.Run(t, func(r *queuetest.Rig) {
				for id := 1; id <= 3; id++ {
					publishID(r, id)
				}
				r.FlipIn(bodyOfRecord(lost))
				r.Restart()
				for range restarts {
					r.Publish(200, 1, 1000)
					r.Restart()
				}
				publishID(r, 4)
				publishID(r, 5)
				r.Restart()
				r.Want(fmt.Sprint("lost id ", lost), []bool{publishID(r, lost), publishID(r, 5)}, "[true false]")
			})
		}
	}
}
