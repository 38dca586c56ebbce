package stream

import (
	"errors"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

func extentOf(oldest, newest chunkHeader, last, tail, next uint64) queue.Extent {
	e := queue.Extent{First: next, Next: next, Tail: next, FirstChunk: oldest.seq, LastChunk: last}
	e.Manifest, e.LastList = newest.Manifest, newest.lastList()
	if newest.Unstable > 0 {
		e.Unstable = next - newest.Stable()
	}
	if oldest.InPrefix() { // a cache or a copy may still have the old chunks, in which the messages have lower numbers
		e.FirstChunk = 1
	}
	if first := max(oldest.Offset-oldest.Gap, newest.Start); first < newest.End() {
		e.First, e.Tail, e.Oldest, e.Newest = first, max(tail, first), oldest.Time, newest.Time
		e.Bytes = int64(newest.Position + newest.Size)
		if oldest.Position <= newest.Position { // after the loss of all chunks the positions begin again
			e.Bytes -= int64(oldest.Position)
		}
	}
	return e
}

// needsEnd reports whether a copy that lacks the end of the stream may give too early a place for s.
func needsEnd(s queue.Start) bool { return s.Kind != queue.StartFirst && s.Kind != queue.StartOffset }

// A seeker reads the committed chunks of a stream, and waits for the reads. It is for goroutines other than the runner,
// and for Recover.
type seeker struct {
	source Source
	once   bool // a read that fails is not repeated
}

// read returns the first chunks in [from, to]. While no copy can answer it tries again, for a limited time.
func (sk seeker) read(from, to uint64, maxBytes int) (*block, error) {
	for end := time.Now().Add(queue.LeaderTimeout * time.Millisecond); ; time.Sleep(rereadAfter * time.Millisecond) {
		list, err := store.AwaitRead(func(done store.ReadDone) { sk.source.Read(from, to, maxBytes, done) })
		if err == nil {
			return blockOf(from, to, list), nil
		}
		if errors.Is(err, store.ErrClosed) || sk.once || !time.Now().Before(end) {
			return nil, err
		}
	}
}

// A foundChunk is a chunk that a seeker has found; the zero value if there was none.
type foundChunk struct {
	chunkHeader
	lost      uint64 // unreadable chunks that were passed on the way
	producers []chunk.Producer
	back      uint64 // from the trailer, like tracking
	tracking  []byte
}

// first returns the first readable chunk in [from, to].
func (sk seeker) first(from, to uint64) (c foundChunk, err error) {
	for from <= to && c.seq == 0 {
		b, err := sk.read(from, to, 1)
		if err != nil {
			return foundChunk{}, err
		}
		c.lost += b.lost
		if len(b.chunks) > 0 {
			t := &b.chunks[0].trailer
			c.chunkHeader, c.back, c.tracking = b.chunks[0].chunkHeader, t.Back, slices.Clone(t.Tracking)
			c.producers, _ = chunk.ParseProducers(b.producers) // without them repeats are stored twice
		}
		from = b.to + 1
		b.release()
	}
	return c, nil
}

// search finds the place in [from, to] at which reached turns true, and returns the chunks before and after it. It
// reads one chunk for each halving of the range, so a stream needs no index besides that of the log.
func (sk seeker) search(from, to uint64, reached func(*chunk.Header) bool) (before, after foundChunk, err error) {
	for from <= to {
		mid := from + (to-from)/2
		c, err := sk.first(mid, to)
		switch {
		case err != nil:
			return foundChunk{}, foundChunk{}, err
		case c.seq == 0:
			to = mid - 1
		case reached(&c.Header):
			after, to = c, mid-1
		default:
			before, from = c, c.seq+1
		}
	}
	return before, after, nil
}

// last returns the last readable chunk in [from, to].
func (sk seeker) last(from, to uint64) (c foundChunk, err error) {
	from = max(from, 1)
	if from > to {
		return c, nil
	}
	c, err = sk.first(to, to)
	if err == nil && c.seq == 0 {
		c, _, err = sk.search(from, to, func(*chunk.Header) bool { return false })
	}
	return c, err
}

// ends returns the first and the last readable chunk up to last, and the offset of the last chunk with messages.
func (sk seeker) ends(last uint64) (oldest, newest foundChunk, tail uint64, err error) {
	oldest, err = sk.first(1, last)
	if err != nil || oldest.seq == 0 {
		return oldest, foundChunk{}, 0, err
	}
	newest, err = sk.last(oldest.seq, last)
	if err != nil || newest.Count > 0 || oldest.Offset == newest.Offset {
		return oldest, newest, newest.Offset, err
	}
	_, c, err := sk.search(oldest.seq, newest.seq, func(h *chunk.Header) bool { return h.End() >= newest.Offset })
	return oldest, newest, c.Offset, err
}

// A cursor is a place in a stream: the first message with at least offset, in chunk seq or a later chunk.
type cursor struct{ seq, offset uint64 }

// seek returns the place of s in a stream with the given extent.
func (sk seeker) seek(e *queue.Extent, s queue.Start) (cursor, error) {
	first, end := cursor{e.FirstChunk, e.First}, cursor{e.LastChunk + 1, e.Next}
	reached := func(h *chunk.Header) bool { return h.End() > s.Offset }
	switch {
	case s.Kind == queue.StartOffset && s.Offset >= e.Next:
		return cursor{end.seq, s.Offset}, nil
	case e.Unstable > 0 && (s.Kind == queue.StartNext || s.Kind == queue.StartTime && s.Time > e.Newest):
		return sk.seek(e, queue.AtOffset(e.Stable())) // those messages are yet to be committed
	case s.Kind == queue.StartNext || e.First == e.Next || s.Kind == queue.StartTime && s.Time > e.Newest:
		return end, nil
	case s.Kind == queue.StartFirst, s.Kind == queue.StartOffset && s.Offset <= e.First,
		s.Kind == queue.StartTime && s.Time <= e.Oldest:
		return first, nil
	case s.Kind == queue.StartLast:
		return sk.seek(e, queue.AtOffset(min(e.Tail, e.Stable())))
	case s.Kind == queue.StartTime:
		reached = func(h *chunk.Header) bool { return h.Time >= s.Time }
	}
	before, after, err := sk.search(first.seq, e.LastChunk, reached)
	switch {
	case s.Kind == queue.StartOffset:
		return cursor{max(first.seq, before.seq+1), s.Offset}, err // so the reader notices an unreadable offset
	case after.seq == 0:
		return end, err
	case after.InPrefix(): // see extentOf
		after.seq = before.seq + 1
	}
	return cursor{after.seq, max(after.Offset, e.First)}, err
}
