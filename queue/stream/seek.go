package stream

import (
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

func extentOf(oldest, newest chunkHeader, last, tail, next uint64) queue.Extent {
	e := queue.Extent{First: next, Next: next, Tail: next, FirstChunk: oldest.seq, LastChunk: last}
	e.Manifest = newest.Manifest
	if oldest.InBase() { // a cache or a copy may still have the old chunks, in which the messages have lower numbers
		e.FirstChunk = 1
	}
	if first := max(oldest.Offset-oldest.Gap, newest.Start); first < newest.End() {
		e.First, e.Tail, e.Oldest, e.Newest = first, max(tail, first), oldest.Time, newest.Time
		e.Bytes = int64(newest.Position + newest.Size)
		if oldest.Position <= newest.Position { // a leader that can read no chunk begins again at position 0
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
	log    queue.Log   // if not nil, a chunk of this log is passed if no copy answers for it in time
	once   bool        // a read that fails is not repeated
	found  *foundCache // may be nil
}

// A foundCache has chunks that a seeker has read, by their numbers. Searches for similar values read the same chunks.
type foundCache struct {
	chunks map[uint64]foundChunk
	bytes  int
}

const foundCacheBytes = 4 << 20

// add adds a chunk, after it has emptied a full cache.
func (fc *foundCache) add(c foundChunk) {
	if fc.chunks == nil || fc.bytes > foundCacheBytes {
		*fc = foundCache{chunks: map[uint64]foundChunk{}}
	}
	fc.chunks[c.seq] = c
	fc.bytes += cachedOverhead + len(c.tracking)
}

// read returns the first chunks in [from, to]. While no copy can answer it tries again, for a limited time.
func (sk seeker) read(from, to uint64, maxBytes int) (*block, error) {
	for end := time.Now().Add(queue.LeaderTimeout * time.Millisecond); ; time.Sleep(rereadAfter * time.Millisecond) {
		var b *block
		done := make(chan error, 1)
		sk.source.Read(from, to, maxBytes, func(list []store.Message, err error) {
			if err == nil {
				b = blockOf(from, to, list)
			}
			done <- err
		})
		switch err := <-done; {
		case err == nil || errors.Is(err, store.ErrClosed) || sk.once:
			return b, err
		case time.Now().Before(end):
		case sk.log != nil && errors.Is(err, store.ErrIO):
			// Keep waiting, or Recover would skip every chunk, leave a gap in the offsets and forget the ids.
		case sk.log != nil:
			return &block{from: from, to: firstLive(sk.log, from, to), lost: 1, awaited: true}, nil
		default:
			return nil, err
		}
	}
}

// firstLive returns the number of the first record of log in [from, to]; to if there is none.
func firstLive(log queue.Log, from, to uint64) uint64 {
	return from + uint64(sort.Search(int(to-from), func(i int) bool {
		n, _ := log.Count(from, from+uint64(i))
		return n > 0
	}))
}

// A foundChunk is a chunk that a seeker has found; the zero value if there was none.
type foundChunk struct {
	chunkHeader
	lost      uint64 // unreadable chunks that were passed on the way
	awaited   bool   // a node that is down may have some of these chunks
	producers []chunk.Producer
	back      uint64 // from the trailer, like tracking
	tracking  []byte
}

// first returns the first readable chunk in [from, to].
func (sk seeker) first(from, to uint64) (c foundChunk, err error) {
	if sk.found == nil || from > to {
		return sk.readFirst(from, to)
	}
	if c, ok := sk.found.chunks[from]; ok {
		return c, nil
	}
	c, err = sk.readFirst(from, to)
	if c.seq == from {
		sk.found.add(c)
	}
	return c, err
}

func (sk seeker) readFirst(from, to uint64) (c foundChunk, err error) {
	for from <= to && c.seq == 0 {
		b, err := sk.read(from, to, 1)
		if err != nil {
			return foundChunk{}, err
		}
		c.awaited = c.awaited || b.awaited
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

// hasLost reports whether a chunk in [from, end) is unreadable in all copies.
func (sk seeker) hasLost(from, end uint64) (lost bool) {
	for from < end && !lost {
		b, err := sk.read(from, end-1, blockBytes)
		if err != nil {
			return false
		}
		from, lost = b.to+1, b.lost > 0 && !b.awaited
		b.release()
	}
	return lost
}

// search finds the place in [from, to] at which reached turns true, and returns the chunks before and after it. It
// reads one chunk for each halving of the range, so a stream needs no index besides that of the log.
func (sk seeker) search(from, to uint64, reached func(*chunk.Header) bool) (before, after foundChunk, err error) {
	return sk.searchChunks(from, to, func(c *foundChunk) bool { return reached(&c.Header) })
}

// searchChunks is like search, for a condition that needs more than the header.
func (sk seeker) searchChunks(from, to uint64, reached func(*foundChunk) bool) (before, after foundChunk, err error) {
	for from <= to {
		mid := from + (to-from)/2
		c, err := sk.first(mid, to)
		switch {
		case err != nil:
			return foundChunk{}, foundChunk{}, err
		case c.seq == 0:
			to = mid - 1
		case reached(&c):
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
		awaited := c.awaited
		c, _, err = sk.search(from, to, func(*chunk.Header) bool { return false })
		c.awaited = awaited
	}
	return c, err
}

// ends returns the first and the last readable chunk up to last, and the offset of the last chunk with messages.
func (sk seeker) ends(last uint64) (oldest, newest foundChunk, tail uint64, err error) {
	oldest, err = sk.first(1, last)
	if err != nil || oldest.seq == 0 {
		return oldest, foundChunk{awaited: oldest.awaited}, 0, err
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
	case s.Kind == queue.StartNext || e.First == e.Next || s.Kind == queue.StartTime && s.Time > e.Newest:
		return end, nil
	case s.Kind == queue.StartFirst, s.Kind == queue.StartOffset && s.Offset <= e.First,
		s.Kind == queue.StartTime && s.Time <= e.Oldest:
		return first, nil
	case s.Kind == queue.StartLast:
		return sk.seek(e, queue.AtOffset(e.Tail))
	case s.Kind == queue.StartTime:
		reached = func(h *chunk.Header) bool { return h.Time >= s.Time }
	}
	before, after, err := sk.search(first.seq, e.LastChunk, reached)
	switch {
	case s.Kind == queue.StartOffset:
		return cursor{max(first.seq, before.seq+1), s.Offset}, err // so the reader notices an unreadable offset
	case after.seq == 0:
		return end, err
	case after.InBase(): // see extentOf
		after.seq = before.seq + 1
	}
	return cursor{after.seq, max(after.Offset, e.First)}, err
}
