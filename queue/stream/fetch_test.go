package stream_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// fetchSpans makes one Fetch, and returns the first and last offset of each batch. A marker is in parentheses.
func fetchSpans(r *queuetest.Rig, f *stream.Fetcher, from uint64, limit stream.FetchLimit) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	got := stream.Batches{End: from}
	defer got.Release()
	if err := f.Fetch(ctx, limit, &got); errors.Is(err, stream.ErrOutOfRange) {
		return "out of range"
	} else if err != nil {
		r.T.Errorf("fetch at %d: %v", from, err)
	}
	var spans []string
	for _, p := range got.Parts {
		for b, rest, ok := recordbatch.Cut(p.Data); ok; b, rest, ok = recordbatch.Cut(rest) {
			span := fmt.Sprint(b.Offset(), "-", b.End()-1)
			if b.IsControl() {
				span = "(" + span + ")"
			}
			spans = append(spans, span)
		}
	}
	return fmt.Sprint(spans)
}

var ample = stream.FetchLimit{Bytes: 1 << 20}

func TestFetchLimitsAndOffsets(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		b := batchSpec{count: 2, size: 100}
		size := len(b.encode())
		sendBatches(r.Queue, b, b, b)
		r.Publish(1, 3, 100)
		sendBatches(r.Queue, b)
		f := readBatches(t, r.Queue, 0).Fetcher
		defer f.Close()
		for _, tt := range []struct {
			from  uint64
			limit stream.FetchLimit
			want  string
		}{
			{0, ample, "[0-1 2-3 4-5 6-8 9-10]"},
			{3, ample, "[2-3 4-5 6-8 9-10]"},
			{7, ample, "[7-8 9-10]"},
			{11, ample, "[]"},
			{12, ample, "out of range"},
			{0, stream.FetchLimit{Bytes: size - 1}, "[]"},
			{0, stream.FetchLimit{AtLeast: true}, "[0-1]"},
			{2, stream.FetchLimit{Bytes: 2*size - 1, AtLeast: true}, "[2-3]"},
			{4, stream.FetchLimit{Bytes: size}, "[4-5]"},
			{6, stream.FetchLimit{Bytes: 1}, "[]"},
			{6, stream.FetchLimit{Bytes: 1, AtLeast: true}, "[6-8]"},
			{0, stream.FetchLimit{Bytes: 2 * size}, "[0-1 2-3]"},
		} {
			r.Want(fmt.Sprintf("from %d with %+v", tt.from, tt.limit), fetchSpans(r, f, tt.from, tt.limit), tt.want)
		}
	})
}

func TestFetchPassesDamage(t *testing.T) {
	for _, tt := range []struct {
		number     int // of the damaged message
		from       uint64
		all, atGap string
	}{
		{3, 2, "[0-1 4-5]", "[4-5]"},
		{5, 4, "[0-1 2-3 (5-5)]", "[(5-5)]"},
	} {
		queuetest.Run(t, func(r *queuetest.Rig) {
			r.Publish(3, 2, 100)
			pass(3 * stream.CacheLife)
			r.Flip(tt.number, 100)
			f := readBatches(t, r.Queue, 0).Fetcher
			defer f.Close()
			r.Want("from the beginning", fetchSpans(r, f, 0, ample), tt.all)
			r.Want("at the gap", fetchSpans(r, f, tt.from, ample), tt.atGap)
			r.Want("reported", len(r.SkippedRanges) > 0, "true")
		})
	}
}

// A client would reset its position if a node that is merely behind said "out of range".
func TestFetchFromALaggingCopy(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		sendBatches(n.Nodes[0], batchSpec{count: 2})
		n.Copies[1].Last.Store(1)
		n.Copies[1].IsCurrent.Store(true)
		f := readBatches(t, n.Nodes[1], 0).Fetcher
		defer f.Close()
		sendBatches(n.Nodes[0], batchSpec{count: 2}, batchSpec{count: 2})
		n.Want("at the leader's end", fetchSpans(n.Rig, f, 6, ample), "[]")
		n.Want("beyond that", fetchSpans(n.Rig, f, 7, ample), "out of range")
	})
}

func TestDeleteBefore(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		for i := range uint32(3) {
			sendBatches(r.Queue, batchSpec{sequence: 4 * i, count: 4})
		}
		for _, offset := range []uint64{6, 2} { // the first offset never moves back
			r.Want("error", stream.Of(r.Queue).DeleteBefore(patient(r.T), offset), "<nil>")
		}
		for range 2 {
			f := readBatches(t, r.Queue, 0).Fetcher
			r.Want("deleted", fetchSpans(r, f, 5, ample), "out of range")
			r.Want("kept", fetchSpans(r, f, 6, ample), "[4-7 8-11]")
			f.Close()
			r.Want("consumer", r.ConsumeAll().Numbers, "6-11")
			found, _, _ := stream.Of(r.Queue).OffsetAt(patient(r.T), 0)
			r.Want("oldest by time", found.Offset, "6")
			r.Restart()
		}
		r.Want("error", stream.Of(r.Queue).DeleteBefore(patient(r.T), 12), "<nil>")
		r.Restart()
		r.Want("next offset", sendBatches(r.Queue, batchSpec{count: 1}), "[12]")
		r.Want("consumer", r.ConsumeAll().Offsets, "12")
	})
}

func TestOffsetAt(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		at := func(time int64) string { return fmt.Sprint(stream.Of(r.Queue).OffsetAt(patient(r.T), time)) }
		r.Want("empty", at(0), "{0 0} false <nil>")
		for _, times := range [][]int64{{20, 10}, {50, 30}, {5, 40}, {60, 70}, {70, 65}} {
			sendBatches(r.Queue, batchSpec{count: 2, times: times})
		}
		r.Restart()
		for time, want := range map[int64]string{
			0: "{0 20} true", 21: "{2 50} true", 50: "{2 50} true", 61: "{7 70} true", 71: "{0 0} false",
			stream.LatestTime: "{7 70} true",
		} {
			r.Want(fmt.Sprint("at ", time), at(time), want+" <nil>")
		}
		r.Want("error", stream.Of(r.Queue).DeleteBefore(patient(r.T), 9), "<nil>")
		r.Want("latest of the rest", at(stream.LatestTime), "{9 65} true <nil>")
	})
}

// The time of a deleted record must not hide the latest of the records that are left.
func TestLatestTimeAfterDeletion(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		for _, times := range [][]int64{{90, 10}, {50, 30}, {5, 40}} {
			sendBatches(r.Queue, batchSpec{count: 2, times: times})
		}
		st := stream.Of(r.Queue)
		r.Want("error", st.DeleteBefore(patient(r.T), 1), "<nil>")
		r.Want("latest", fmt.Sprint(st.OffsetAt(patient(r.T), stream.LatestTime)), "{2 50} true <nil>")
	})
}

func TestConsumersReadALargeBatch(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		answers := sendBatches(r.Queue, batchSpec{count: 70_000}, batchSpec{sequence: 70_000, count: 2})
		r.Want("answers", answers, "[0 70000]")
		r.Restart()
		c := r.ConsumeAll()
		r.Want("offsets", c.Offsets, "0-70001")
		r.Want("records", c.Numbers, "0-70001")
		r.Want("stream client", everything(r, r.Queue).Offsets, "0-70001")
		within := &stream.ChunkSubscription{Start: queue.AtOffset(69_998), Credit: 1 << 20}
		got := subscribe(r, r.Queue, within).Offsets
		r.Want("stream client from within the batch", got[max(len(got)-4, 0):], "69998-70001")
		c = r.Consume(r.Queue, 10, queue.OffsetHeader, int64(69_998))
		r.Want("from within the batch", c.Numbers, "69998-70001")
		r.Want("subscription", r.Take(r.Subscribe(2, 69_998, func(*queue.Settings) {}), 10), "69998-70001")
	})
}

// Regions and parts in memory follow each other without a gap, whatever the limits. Regions need real files.
func TestFetchFromFiles(t *testing.T) {
	dir := t.TempDir()
	queuetest.Run(t, func(r *queuetest.Rig) {
		buffers := func(size int) store.Buffer { return amqp.NewBuffer(size) }
		files, _, err := store.Open(machine.OS.Disk, dir, store.Options{SegmentSize: 8 << 20, NewBuffer: buffers})
		if err != nil {
			r.T.Fatal(err)
		}
		defer files.Close()
		st := queue.Storage{Open: func() queue.Log { return files.Queue(1) }, Recovered: true, Cache: &r.Cache}
		q := queue.NewWithEngine(stream.Engine(r), queuetest.StreamConfig, r.Settings, r, queue.DefaultInboxMax, st)
		q.Start()
		defer q.Stop()
		const rounds, batchBytes = 40, 41_000
		large, small := batchSpec{count: 2, size: 20_000}, batchSpec{count: 2}
		sendBatches(q, batchSpec{count: 20, size: 850_000})
		for range rounds {
			sendBatches(q, large, large, large)
			r.Submit(q, 2, 20)
			sendBatches(q, small)
		}
		f := readBatches(t, q, 0).Fetcher
		defer f.Close()
		random, regions := rand.New(rand.NewPCG(1, 2)), 0
		var victim *store.FileRegion
		var victimAt uint64 // its first offset
		for next := uint64(0); next < 20+rounds*10; {
			got := stream.Batches{End: next}
			limit := stream.FetchLimit{Bytes: random.IntN(8 * batchBytes), AtLeast: true, Regions: true}
			if err := f.Fetch(patient(r.T), limit, &got); err != nil || got.Bytes == 0 {
				r.T.Fatalf("fetch at %d: %d bytes, %v", next, got.Bytes, err)
			}
			if next > 0 && got.Bytes > max(limit.Bytes, batchBytes) {
				r.T.Errorf("fetch at %d: %d bytes with a limit of %d", next, got.Bytes, limit.Bytes)
			}
			for _, p := range got.Parts {
				if p.Region != nil {
					victim, victimAt = p.Region, next
					p.Data, regions = make([]byte, p.Region.Size), regions+1
					p.Region.File.(io.ReaderAt).ReadAt(p.Data, p.Region.Offset)
				}
				for b, rest, ok := recordbatch.Cut(p.Data); ok; b, rest, ok = recordbatch.Cut(rest) {
					r.Want("offset", b.Offset(), fmt.Sprint(next))
					next = b.End()
				}
			}
			r.Want("end", got.End, fmt.Sprint(next))
			got.Release()
		}
		r.Want("some parts are regions", regions > 0, "true")

		if _, err := victim.File.(io.WriterAt).WriteAt([]byte("damage"), victim.Offset+1000); err != nil {
			r.T.Fatal(err)
		}
		got := stream.Batches{End: victimAt}
		err = f.Fetch(patient(r.T), stream.FetchLimit{Bytes: 1 << 20, Regions: true}, &got)
		defer got.Release()
		first, _, _ := recordbatch.Cut(got.Parts[0].Data)
		r.Want("a damaged region is skipped", []any{err, first != nil && first.Offset() > victimAt}, "[<nil> true]")
	})
}

// Retention must not move a reader in silence.
func TestFetchBehindRetention(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Change(func(s *queue.Settings) { s.MaxBytes = 100_000 })
		sendBatches(r.Queue, batchSpec{count: 2}, batchSpec{count: 2})
		f := readBatches(t, r.Queue, 0).Fetcher
		defer f.Close()
		r.Want("at first", fetchSpans(r, f, 0, stream.FetchLimit{AtLeast: true}), "[0-1]")
		r.Publish(50, 1, 50_000)
		pass(60_000)
		r.Want("later", fetchSpans(r, f, 2, ample), "out of range")
	})
}

func TestFetcherAtEnd(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(2, 2, 100)
		f := readBatches(t, r.Queue, 0).Fetcher
		defer f.Close()
		atEnd := func(offset uint64) []any {
			b := stream.Batches{End: offset}
			return []any{f.AtEnd(&b), b.Next}
		}
		fetchSpans(r, f, 4, ample)
		r.Want("at the end", atEnd(4), "[true 4]")
		r.Want("after a seek", []any{atEnd(2), atEnd(5)}, "[[false 0] [false 0]]")
		r.Publish(1, 2, 100)
		r.Want("after a publish", []any{atEnd(4), atEnd(6)}, "[[false 0] [false 0]]")
	})
}
