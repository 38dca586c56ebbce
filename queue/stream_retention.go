package queue

import (
	"math"
	"time"

	"github.com/warrenmq/warren/queue/stream/chunk"
)

// cutBytes returns how far below MaxBytes a stream is cut, so that it is not cut again after every commit.
func (set *Settings) cutBytes() int64 {
	if set.SegmentBytes > 0 {
		return min(set.MaxBytes/8, set.SegmentBytes)
	}
	return set.MaxBytes / 8
}

// chunkLimit returns the most bytes of entries in a chunk. A stream is cut in whole chunks, so a small limit on its
// size needs small ones.
func (set *Settings) chunkLimit() int {
	if set.MaxBytes < 0 {
		return chunkBytes
	}
	return int(max(1<<10, min(set.cutBytes(), chunkBytes)))
}

// expiry returns when a chunk that was appended at a time has to be cut; 0: never. It is a little after MaxAge, so that
// one cut covers many chunks.
func (set *Settings) expiry(appended int64) int64 {
	if set.MaxAge == 0 {
		return 0
	}
	return appended + set.MaxAge.Milliseconds() + max(time.Second, min(set.MaxAge/16, time.Minute)).Milliseconds()
}

// emptyMax is the number of chunks at which a stream without messages is cut. They have only marks, and each cut needs
// a snapshot of all.
const emptyMax = 256

// retain begins a cut if the stream exceeds a limit, or plans one for the time when it will.
func (st *stream) retain(now int64) {
	w, set := &st.writer, st.q.state.set
	if w.cutBefore > 0 {
		st.settleCut(now)
	}
	if w.cutting || w.oldest.seq == 0 || st.q.state.halted {
		return
	}
	expiry, several := set.expiry(w.oldest.Time), w.oldest.seq < w.newest.seq
	expired := expiry != 0 && now >= expiry
	switch {
	case w.oldest.Offset == w.newest.End() && w.newest.seq-w.oldest.seq < emptyMax:
	case several && (expired || w.oldest.Count == 0 || set.MaxBytes >= 0 && st.extent().Bytes > set.MaxBytes):
		if released := st.released(now); released.Covers(&w.oldest.Header) || st.extent().Bytes > set.HoldBytes {
			st.cut(now, released)
		} else {
			w.cutAt = sooner(w.cutAt, now+holdEvery)
		}
	case w.oldest.Count == 0 || expiry == 0:
	case !expired:
		w.cutAt = sooner(w.cutAt, min(expiry, (now/clockEvery+2)*clockEvery))
	default:
		w.appendEmpty(now) // the last chunk always stays, because it has the next offset
	}
}

// appendEmpty adds an empty chunk, unless there are drafts anyway or the last attempt is recent.
func (w *writer) appendEmpty(now int64) {
	switch {
	case !w.idle():
	case now < w.retryAt:
		w.cutAt = w.retryAt
	default:
		w.anyDraft()
		w.retryAt = now + retry
	}
}

// settleCut settles the chunks before cutBefore. The last snapshot and those after it have to wait for a newer one.
func (st *stream) settleCut(now int64) {
	w, sh := &st.writer, st.q.state.shelf
	if upTo := min(w.cutBefore, w.marks.safe); upTo > max(w.settled, 1) {
		sh.log.Settle(1, upTo-1)
		w.settled, sh.appended = upTo, true
	}
	if w.marks.safe >= w.cutBefore {
		w.cutBefore = 0
	} else if w.marks.snapshot < w.cutBefore || w.marks.due {
		w.marks.due = true
		w.appendEmpty(now)
	}
}

// cut looks for the first chunk to keep, on another goroutine, and then settles all before it. Messages that released
// does not cover stay as far as Settings.HoldBytes allows.
func (st *stream) cut(now int64, released Watermark) {
	q, w, set := st.q, &st.writer, st.q.state.set
	var position, held uint64
	end, size := int64(w.newest.Position+w.newest.Size), st.extent().Bytes
	if set.MaxBytes >= 0 && size > set.MaxBytes {
		position = uint64(end - set.MaxBytes + set.cutBytes())
	}
	if size > set.HoldBytes {
		held = uint64(end - set.HoldBytes + set.HoldBytes/8)
	}
	since := int64(math.MinInt64)
	if set.MaxAge > 0 {
		since = now - set.MaxAge.Milliseconds()
	}
	w.cutting = true
	f, term, oldest, keep := finder{source: st.source()}, q.state.term, w.oldest, w.newest
	go func() { // ends after some reads
		_, first, err := f.search(oldest.seq+1, keep.seq-1, func(h *chunk.Header) bool {
			retained := h.Position >= position && h.Time >= since
			unsettled := h.End() > released.Next || h.Time > released.Time
			return (retained || h.Position >= held && unsettled) && h.End() > oldest.Offset
		})
		if first.seq != 0 {
			keep = first.label
		}
		q.post(inTurn, func(int64) {
			if q.proxy != nil || q.state.term != term {
				return
			}
			w.cutting = false
			if err == nil && q.state.set == set { // else the limits may be looser by now
				w.oldest, w.cutBefore = keep, keep.seq
			}
		}, nil)
	}()
}

// holdEvery is how often a stream that is held back asks its subscriptions for their progress, in milliseconds.
const holdEvery = 1000

// A hold is the knowledge of a stream's serving node about the progress of its subscriptions.
type hold struct {
	released Watermark // covers the messages that all of them have settled
	askedAt  int64     // when the question for released began, Unix milliseconds
	asking   bool
}

// released returns a watermark for the messages that all subscriptions have settled. Retention has to keep the others
// while the stream is within Settings.HoldBytes. Without a recent answer from all subscriptions it covers nothing.
//
// An offset alone would not do: a subscription may not have noticed yet that the stream has reused offsets.
func (st *stream) released(now int64) Watermark {
	q, h := st.q, &st.writer.hold
	if q.state.set.HoldBytes == 0 {
		return Watermark{math.MaxUint64, math.MaxInt64}
	}
	if !h.asking && waited(now, h.askedAt+holdEvery, holdEvery) {
		h.asking = true
		term := q.state.term
		released := Watermark{st.next.Load(), math.MaxInt64} // a new subscription may begin there
		go func() {                                          // ends when all have answered, or run out of patience
			for _, sub := range st.owner.Subscriptions(q) {
				if stats, ok := sub.Stats(); ok {
					released.Next = min(released.Next, stats.Subscription.Stored)
					released.Time = min(released.Time, stats.Subscription.Watermark)
				}
			}
			q.post(inTurn, func(int64) {
				if q.proxy == nil && q.state.term == term {
					*h = hold{released: released, askedAt: now}
				}
			}, nil)
		}()
	}
	if waited(now, h.askedAt+2*holdEvery, 2*holdEvery) {
		return Watermark{}
	}
	return h.released
}
