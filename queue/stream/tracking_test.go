package stream_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// storeOffsets stores an offset under n names of 250 bytes, from the number first on.
func storeOffsets(q *queue.Queue, by queue.Tracker, first, n int, offset uint64) {
	buf := amqp.NewBuffer(0)
	defer buf.Release(1)
	var e stream.CommandEncoder
	var events []queue.Event
	for i := range n {
		events = append(events, e.StoreOffset(buf, by, longName(first+i), offset))
	}
	q.Submit(events)
	synctest.Wait()
}

func longName(n int) string { return fmt.Sprintf("%0250d", n) }

// seenBy returns a tracking record as a user sees it, or "none".
func seenBy(q *queue.Queue, user string, kind chunk.Kind, name string) string {
	key := chunk.Key{Kind: kind, Reference: name, Owner: user}
	value, ok, err := stream.Of(q).QueryTracking(context.Background(), key)
	if !ok || err != nil {
		return "none"
	}
	return fmt.Sprint(value)
}

func TestFloodOfNamesErasesNothing(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		const flood = stream.TrackingBytesMax / 250
		app, reader := queue.Tracker{User: "app"}, queue.Tracker{User: "reader"}
		offsets := func(names ...int) (got []string) {
			for _, n := range names {
				by := app
				if n >= 10 {
					by = reader
				}
				got = append(got, seenBy(r.Queue, by.User, chunk.Offset, longName(n)))
			}
			return got
		}
		publisher(r, r.Queue, "till").batch(3)
		storeOffsets(r.Queue, app, 0, 1, 2)
		storeOffsets(r.Queue, reader, 10, flood, 1)
		storeOffsets(r.Queue, app, 1, 1, 5)
		publisher(r, r.Queue, "new").batch(7)
		r.Restart()
		r.Want("old, new, first and last of the flood", offsets(0, 1, 10, flood), "[2 5 1 none]")
		r.Want("ids", tracked(r.Queue, chunk.Sequence, "till")+tracked(r.Queue, chunk.Sequence, "new"), "37")
		r.Want("reported", r.Reached(queue.LimitOfUser), "true")

		ofReader := func(k chunk.Key) bool { return k.Owner == "reader" }
		n, err := stream.Of(r.Queue).DeleteTracking(context.Background(), ofReader, 1)
		r.Want("deletion", []any{n > flood/2, err}, "[true <nil>]")
		storeOffsets(r.Queue, reader, flood, 1, 1)
		r.Restart()
		r.Want("after the deletion", offsets(0, 1, 10, flood), "[2 5 none 1]")
		all, _ := stream.Of(r.Queue).TrackingRecords()
		r.Want("tracking records", len(all), "6")
	})
}

func TestUsersChangeOnlyTheirOwnTrackingRecords(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		for _, step := range []struct {
			by    queue.Tracker
			value uint64
			want  string // offsets and publishing ids that a, b and c see
		}{
			{queue.Tracker{User: "a"}, 5, "[5 5 none none none none]"},
			{queue.Tracker{User: "b"}, 900, "[5 5 900 900 none none]"},
			{queue.Tracker{User: "a"}, 6, "[6 6 900 900 none none]"},
			{queue.Tracker{User: "c", Shares: true}, 7, "[7 7 7 900 7 7]"},
			{queue.Tracker{User: "b"}, 0, "[7 7 0 900 7 7]"},
		} {
			storeOffsets(r.Queue, step.by, 0, 1, step.value)
			p := publisher(r, r.Queue, "p")
			p.Tracker = step.by
			p.batch(step.value)
			r.Restart()
			var got []string
			for _, user := range []string{"a", "b", "c"} {
				got = append(got, seenBy(r.Queue, user, chunk.Offset, longName(0)))
				got = append(got, seenBy(r.Queue, user, chunk.Sequence, "p"))
			}
			r.Want(fmt.Sprint(step.by, step.value), got, step.want)
		}
		r.Want("another user's record is reported", r.Reached(""), "true")
	})
}

func TestAnotherUsersPublishingIDDropsNoMessage(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		for _, step := range []struct {
			by queue.Tracker
			id uint64
		}{
			{queue.Tracker{User: "first"}, 1e9},
			{queue.Tracker{User: "second"}, 2},
			{queue.Tracker{User: "admin", Shares: true}, 1},
		} {
			p := publisher(r, r.Queue, "p")
			p.Tracker = step.by
			p.batch(step.id)
			synctest.Wait()
		}
		c := r.ConsumeAll()
		c.Drain()
		r.Want("messages", c.Offsets, "0-2")
	})
}

func TestOffsetsDuringDiskAlarm(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		offset := func(n int) string { return seenBy(r.Queue, "", chunk.Offset, longName(n)) }
		chunks := func() uint64 { return r.Queue.StatsSnapshot().Stream.LastChunk }
		storeOffsets(r.Queue, queue.Tracker{}, 0, 2, 1)
		before := chunks()
		r.DiskAlarm.Store(true)
		storeOffsets(r.Queue, queue.Tracker{}, 0, 3, 2)
		r.Want("a known name, a new one, new chunks", []any{offset(0), offset(2), chunks() - before}, "[2 none 0]")
		r.DiskAlarm.Store(false)
		time.Sleep(2 * time.Second)
		r.Want("chunks after the alarm", chunks()-before, "1")
		r.DiskAlarm.Store(true)
		storeOffsets(r.Queue, queue.Tracker{}, 1, 1, 3)
		r.Restart()
		r.Want("after a stop during an alarm", offset(0)+offset(1), "23")
	})
}

// A user who may only read must neither push messages out of a stream with a size limit, nor fill the disk.
func TestStoredOffsetsDisplaceNoMessage(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Change(func(set *queue.Settings) { set.MaxBytes = 4000 })
		r.Publish(10, 1, 100)
		chunks := func() uint64 { return r.Queue.StatsSnapshot().Stream.LastChunk }
		const names, rounds = 1000, 70 // a round is a chunk of about 270 KB
		for i := range uint64(rounds) {
			storeOffsets(r.Queue, queue.Tracker{}, 0, names, i)
		}
		c := r.ConsumeAll()
		c.Drain()
		r.Want("messages", c.Offsets, "0-9")
		before := chunks()
		storeOffsets(r.Queue, queue.Tracker{}, 0, 1, 777)
		r.Want("chunks beyond the token bucket", chunks()-before, "0")
		time.Sleep(20 * time.Minute)
		r.Want("chunks later", chunks()-before, "1")
		storeOffsets(r.Queue, queue.Tracker{}, 1, 1, 888)
		r.Restart()
		offset := func(n int) string { return seenBy(r.Queue, "", chunk.Offset, longName(n)) }
		r.Want("offsets after a restart", []string{offset(0), offset(1), offset(2)}, "[777 888 69]")
	})
}

func TestStreamStoresOffsets(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		storeOffset(r.Queue, "before any message", 3)
		r.Publish(2, 5, 20)
		stored := time.Now().UnixMilli()
		for _, offset := range []uint64{7, 9, 2} {
			time.Sleep(time.Second)
			storeOffset(r.Queue, "c", offset)
			r.Want("the last one wins", tracked(r.Queue, chunk.Offset, "c"), fmt.Sprint(offset))
		}
		r.Restart()
		got := tracked(r.Queue, chunk.Offset, "c") + tracked(r.Queue, chunk.Offset, "before any message")
		r.Want("after a restart", got, "23")
		e := r.Queue.StatsSnapshot().Stream
		r.Want("first, tail, next", []any{e.First, e.Tail, e.Next, e.Newest == stored}, "[0 5 10 true]")
		last := subscribe(r, r.Queue, &stream.ChunkSubscription{Start: queue.AtLast(), Credit: 10})
		r.Publish(1, 1, 20)
		r.Want("from the last chunk, without a gap", last.Offsets, "5-10")
	})
}

// Tracking records outlive the chunks that have set them, and a start reads only a few chunks.
func TestStreamKeepsTrackingThroughRetention(t *testing.T) {
	for name, limit := range map[string]func(*queue.Settings){
		"size": func(set *queue.Settings) { set.MaxBytes = 3000 },
		"age":  func(set *queue.Settings) { set.MaxAge = time.Minute },
	} {
		queuetest.Run(t, func(r *queuetest.Rig) {
			r.Change(limit)
			for i := range 500 {
				storeOffset(r.Queue, fmt.Sprint("consumer ", i), uint64(i))
			}
			publisher(r, r.Queue, "a").batch(41, 42)
			for range 3 {
				r.Publish(50, 1, 100)
				time.Sleep(time.Hour)
				synctest.Wait()
				if n, _ := r.Log().Count(1, 1<<60); n > 30 {
					t.Errorf("%s: %d chunks are left", name, n)
				}
				r.Restart()
				got := []string{
					tracked(r.Queue, chunk.Sequence, "a"),
					tracked(r.Queue, chunk.Offset, "consumer 0"), tracked(r.Queue, chunk.Offset, "consumer 499"),
				}
				r.Want(name, got, "[42 0 499]")
			}
		})
	}
}

func TestStreamSnapshotsTracking(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		for i := range 100 {
			storeOffset(r.Queue, fmt.Sprintf("%020d", i), uint64(i))
		}
		r.Publish(1000, 1, 500)
		if e, used := r.Queue.StatsSnapshot().Stream, r.Log().Bytes(); used > e.Bytes+e.Bytes/8 {
			t.Errorf("%d bytes in the log for %d of the stream", used, e.Bytes)
		}
		r.Reads.Store(0)
		r.Restart()
		if r.Reads.Load() > 150 {
			t.Errorf("%d chunks were read at the start", r.Reads.Load())
		}
		r.Want("offset", tracked(r.Queue, chunk.Offset, fmt.Sprintf("%020d", 57)), "57")
	})
}

func TestStreamSurvivesADamagedSnapshot(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		for i := range 100 {
			storeOffset(r.Queue, fmt.Sprintf("%020d", i), uint64(i))
		}
		r.Publish(1, 1, 100_000) // large enough for a snapshot, like the next
		r.Publish(1, 1, 100_000)
		r.Publish(3, 1, 20)
		r.Stop()
		r.Flip(1, 100_000)
		r.Start()
		r.Want("offset", tracked(r.Queue, chunk.Offset, fmt.Sprintf("%020d", 57)), "57")
	})
}

func TestQueryOfTrackingNeedsALease(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		publisher(n.Rig, n.Nodes[0], "a").batch(1)
		n.Paused.Store(true)
		n.Want("without a lease", tracked(n.Nodes[0], chunk.Sequence, "a"), context.DeadlineExceeded.Error())
		n.Paused.Store(false)
		n.Want("with one", tracked(n.Nodes[0], chunk.Sequence, "a"), "1")
	})
}
