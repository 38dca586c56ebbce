package stream_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/klauspost/compress/zstd"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// publishPacked publishes n messages of a size as one compressed batch.
func publishPacked(r *queuetest.Rig, n, size int) {
	be := binary.BigEndian
	var plain []byte
	for range n {
		plain = fmt.Appendf(be.AppendUint32(plain, uint32(size)), "%-*d", size, r.Sent)
		r.Sent++
	}
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(64<<10))
	packed := encoder.EncodeAll(plain, nil)
	buf := amqp.NewBuffer(len(packed) + 32)
	defer buf.Release(1)
	b := be.AppendUint16(append(be.AppendUint64(buf.Bytes()[:0], r.Sent), 0x80|byte(chunk.Zstd)<<4), uint16(n))
	b = append(be.AppendUint32(be.AppendUint32(b, uint32(len(plain))), uint32(len(packed))), packed...)
	r.Queue.Submit([]queue.Event{new(stream.CommandEncoder).Publish(buf, &stream.Batch{Items: b}, nil, 0)})
	synctest.Wait()
}

// withDecoders is withStream for a test that unpacks zstd. A pooled decoder has a channel, which must not be used in
// another bubble.
func withDecoders(t *testing.T, f func(r *queuetest.Rig)) {
	queuetest.Run(t, f)
	runtime.GC()
	runtime.GC() // empties the pools
}

// Each reader gets large and small batches in order, and has only a few parts in memory while it waits.
func TestCompressedBatchesAreUnpackedInParts(t *testing.T) {
	defer func(was int) { *stream.PartBytes = was }(*stream.PartBytes)
	*stream.PartBytes = 16 << 10
	for name, start := range map[string]func(r *queuetest.Rig) (*queue.Queue, *queuetest.Client){
		"consumer": func(r *queuetest.Rig) (*queue.Queue, *queuetest.Client) {
			return r.Queue, r.Consume(r.Queue, 1, queue.OffsetHeader, int64(5))
		},
		"subscription": func(r *queuetest.Rig) (*queue.Queue, *queuetest.Client) {
			q, c := r.Subscribe(9, 5, nil), new(queuetest.Client)
			c.Session, c.Prefetch = c, 1
			if err := q.Consume(&c.Consumer, func() {}); err != nil {
				r.T.Fatal(err)
			}
			synctest.Wait()
			return q, c
		},
	} {
		for _, othersUse := range []int64{0, 192 << 20} { // the second is more than all caches of a node may have
			t.Run(fmt.Sprint(name, othersUse), func(t *testing.T) {
				withDecoders(t, func(r *queuetest.Rig) {
					r.Account().Cache(othersUse)
					defer r.Account().Cache(-othersUse)
					for _, n := range []int{150, 2, 2, 2, 1, 40} {
						publishPacked(r, n, 4000)
					}
					q, c := start(r)
					if used := r.Caches.Usage().Used - othersUse; used > 64<<10 && q == r.Queue ||
						used > 0 && othersUse > 0 {
						t.Errorf("%d bytes are in the stream's cache", used)
					}
					if size := stream.Of(r.Queue).LargestPage(); size > 2*int64(*stream.PartBytes) {
						t.Errorf("a page has %d bytes", size)
					}
					publishPacked(r, 20, 4000)
					for i := 0; i < len(c.Unacked); i++ {
						queuetest.Apply(q, queue.Ack(c.Unacked[i]))
					}
					r.Want("offsets", c.Offsets, "5-216")
					r.Want("bodies", c.Numbers, "5-216")
				})
			})
		}
	}
	withDecoders(t, func(r *queuetest.Rig) {
		for _, n := range []int{30, 2, 2, 2, 2, 2, 2, 10} {
			publishPacked(r, n, 4000)
		}
		var browsed []uint64
		stream.Of(r.Queue).Scan(context.Background(), queue.AtOffset(7), func(rec *queue.Record) bool {
			browsed = append(browsed, rec.Offset)
			return true
		})
		r.Want("browsed", browsed, "7-51")
		r.Want("at once", r.ConsumeAll().Numbers, "0-51")
		c := r.Consume(r.Queue, 9, queue.OffsetHeader, "first", "x-selector", `"x-stream-offset" = 45`)
		r.Want("selected", c.Numbers, "45")
	})
}

// One read has many chunks if they are well compressed, and its block stays in the cache whatever its size.
func TestStreamBoundsUnpackedChunks(t *testing.T) {
	const size, chunks = 2 << 20, 30
	be := binary.BigEndian
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	z.Write(append(be.AppendUint32(nil, size), make([]byte, size)...))
	z.Close()
	item := be.AppendUint32(be.AppendUint16(append(make([]byte, 8), 0x80|byte(chunk.Gzip)<<4), 1), 4+size)
	item = append(be.AppendUint32(item, uint32(packed.Len())), packed.Bytes()...)
	queuetest.Run(t, func(r *queuetest.Rig) {
		for range chunks {
			buf := amqp.NewBuffer(len(item))
			batch := &stream.Batch{Items: append(buf.Bytes()[:0], item...)}
			r.Queue.Submit([]queue.Event{new(stream.CommandEncoder).Publish(buf, batch, nil, 0)})
			buf.Release(1)
		}
		synctest.Wait()
		c := r.Consume(r.Queue, chunks-1, queue.OffsetHeader, "first")
		r.Want("delivered", c.Offsets, "0-28")
		if used := r.Cache.Used(); used > stream.CacheBytesMax+2*size {
			t.Errorf("the cache has %d bytes", used)
		}
	})
}

// The vhost's turn never ends. The bubble would fail if a conversion were left waiting for it.
func TestConversionsEndWithTheirReaders(t *testing.T) {
	defer func(was int) { *stream.PartBytes = was }(*stream.PartBytes)
	*stream.PartBytes = 16 << 10
	withDecoders(t, func(r *queuetest.Rig) {
		publishPacked(r, 30, 4000)
		turns, limits := r.Account().Unpacking(true)
		turns.Join(fair.Tenant{VHost: "/"}, limits)
		err := stream.Of(r.Queue).Scan(patient(r.T), queue.AtFirst(), func(*queue.Record) bool { return true })
		r.Want("the scan's error", err, context.DeadlineExceeded.Error())
		c := r.ConsumeAll()
		r.Queue.Cancel(&c.Consumer)
		synctest.Wait()
		r.Want("delivered", len(c.Numbers), "0")
	})
}
