package stream

import (
	"context"
	"math"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// Extent returns the extent according to a leader that is still in office. So the extent covers all messages that were
// confirmed anywhere, or submitted on this node, before the call. ctx must have a deadline. The error is that of ctx,
// or an error for the client.
func (st *Stream) Extent(ctx context.Context) (queue.Extent, error) {
	if err := st.confirmed(st.awaitCommit(ctx)); err != nil {
		return queue.Extent{}, err
	}
	deadline, _ := ctx.Deadline()
	late := time.NewTimer(time.Until(deadline))
	defer late.Stop()
	switch stats, err := st.host.LeaderStats(late.C); {
	case err != nil:
		return queue.Extent{}, err
	case stats == nil:
		return queue.Extent{}, amqp.Errorf(amqp.ResourceError, "the leader of %s does not answer", st.host.Config())
	default:
		return stats.Stream, nil
	}
}

// A TimedOffset is the offset of a record, and the record's own time in Unix milliseconds.
type TimedOffset struct {
	Offset uint64
	Time   int64
}

// LatestTime stands for the highest time that any record has, see OffsetAt.
const LatestTime = math.MaxInt64

// OffsetAt returns the first record, in the order of offsets, whose own time is at least t. ok is false if there is
// none. OffsetAt waits for the disk and for other nodes. ctx and the error are as for Extent.
func (st *Stream) OffsetAt(ctx context.Context, t int64) (found TimedOffset, ok bool, err error) {
	e, err := st.Extent(ctx)
	if err != nil || e.First == e.Next {
		return found, false, err
	}
	sk := seeker{once: true}
	if !st.host.Do(func(int64) { sk.source = st.source() }) {
		return found, false, st.host.Config().ErrGone()
	}
	s := timeSearch{stream: st, first: e.First, wanted: t, enough: t}
	if t == LatestTime { // the record with the highest time so far may be gone, so any record can be the answer
		newest, err := sk.last(e.FirstChunk, e.LastChunk)
		if err != nil {
			return found, false, st.errUnreadable(err)
		}
		s.wanted, s.enough = 0, newest.MaxRecordTime()
	}
	if err := s.run(ctx, sk, &e); err != nil {
		return found, false, err
	}
	return s.best, s.found, nil
}

// A timeSearch looks for the first record with the time enough. Until then it keeps the record with the highest time
// that is at least wanted.
type timeSearch struct {
	stream         *Stream
	first          uint64 // offset of the stream's first message
	wanted, enough int64
	best           TimedOffset
	found          bool
}

func (s *timeSearch) done() bool { return s.found && s.best.Time >= s.enough }

func (s *timeSearch) run(ctx context.Context, sk seeker, e *queue.Extent) error {
	reached := func(h *chunk.Header) bool { return h.MaxRecordTime() >= s.enough }
	_, c, err := sk.search(e.FirstChunk, e.LastChunk, reached)
	if err != nil || c.seq == 0 {
		return s.stream.errUnreadable(err)
	}
	if err := s.scan(ctx, sk, c.seq, e.LastChunk); err != nil || s.found {
		return err
	}
	if s.wanted < s.enough { // the later chunks have no records with times
		return s.scan(ctx, sk, e.FirstChunk, c.seq-1)
	}
	return nil
}

// scan examines the chunks in [from, to].
func (s *timeSearch) scan(ctx context.Context, sk seeker, from, to uint64) error {
	for from <= to && !s.done() {
		if err := ctx.Err(); err != nil {
			return err
		}
		b, err := sk.read(from, to, blockBytes)
		if err != nil {
			return s.stream.errUnreadable(err)
		}
		for i := 0; i < len(b.chunks) && err == nil; i++ {
			err = s.examine(ctx, &b.chunks[i])
		}
		from = b.to + 1
		b.release()
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *timeSearch) examine(ctx context.Context, c *cachedChunk) error {
	for offset := max(c.Offset, s.first); offset < c.End() && !s.done(); {
		buf, data, end, err := s.stream.batchesOf(ctx, c, offset)
		if err != nil {
			return err
		}
		for b, rest, ok := recordbatch.Cut(data); ok && err == nil && !s.done(); b, rest, ok = recordbatch.Cut(rest) {
			if b.MaxTime() >= s.wanted {
				err = s.stream.account.Unpack(ctx, true, func() int { return s.examineBatch(b) })
			}
		}
		buf.Release(1)
		if err != nil {
			return err
		}
		offset = end
	}
	return nil
}

// examineBatch returns the size of the records of b.
func (s *timeSearch) examineBatch(b recordbatch.Batch) (bytes int) {
	_ = b.Each(func(r *recordbatch.Record) bool { // the batch was checked, and the log has checksums
		if offset := b.Offset() + uint64(r.Delta); !s.done() && offset >= s.first && r.Time >= s.wanted {
			s.best, s.found, s.wanted = TimedOffset{offset, r.Time}, true, max(r.Time, r.Time+1)
		}
		bytes += r.Size()
		return true
	})
	return bytes
}
