package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// startFetching makes r read like a consumer of Kafka, until r is cancelled or its process dies.
func (r *simReader) startFetching(started func()) error {
	f, err := stream.Of(r.q).OpenFetcher(func() {})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	started()
	go func() {
		defer f.Close()
		for next := r.next; r.p.pause(100) && ctx.Err() == nil; {
			next = r.fetch(ctx, f, next)
		}
	}()
	return nil
}

// fetch makes one request, and returns the offset for the next request.
func (r *simReader) fetch(ctx context.Context, f *stream.Fetcher, from uint64) (next uint64) {
	c := r.s.c
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	got := stream.Batches{End: from}
	defer got.Release()
	err := f.Fetch(ctx, stream.FetchLimit{Bytes: c.intn(50_000), AtLeast: true}, &got)
	if errors.Is(err, stream.ErrOutOfRange) {
		return max(from, got.First)
	}
	if err != nil || r.p.dead.Load() {
		return from
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range got.Parts {
		for b, rest, ok := recordbatch.Cut(p.Data); ok; b, rest, ok = recordbatch.Cut(rest) {
			b.Each(func(record *recordbatch.Record) bool {
				r.see(b.Offset()+uint64(record.Delta), binary.BigEndian.Uint64(record.Value))
				return true
			})
		}
	}
	return got.End
}
