package stream

import (
	"cmp"
	"math"
	"time"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// truncationSlack returns how far below MaxBytes a stream is truncated, in bytes. Without slack the stream would be
// truncated again after every commit.
func truncationSlack(set *queue.Settings) int64 {
	if set.SegmentBytes > 0 {
		return min(set.MaxBytes/8, set.SegmentBytes)
	}
	return set.MaxBytes / 8
}

// chunkLimit returns the most bytes of entries in a chunk. A stream is truncated in whole chunks, so a small limit on
// its size needs small chunks.
func chunkLimit(set *queue.Settings) int {
	if set.MaxBytes < 0 {
		return chunkBytes
	}
	return int(max(1<<10, min(truncationSlack(set), chunkBytes)))
}

// expiryOf returns when a chunk that was appended at a time has to be removed; 0: never. The result is a little after
// MaxAge, so that one truncation covers many chunks.
func expiryOf(set *queue.Settings, appended int64) int64 {
	if set.MaxAge == 0 {
		return 0
	}
	return appended + set.MaxAge.Milliseconds() + max(time.Second, min(set.MaxAge/16, time.Minute)).Milliseconds()
}

// emptyMax is the number of chunks at which a stream without messages is truncated. Such chunks have only tracking
// records, and each truncation needs a snapshot of all records.
const emptyMax = 256

// retryAfter is the least time between two empty chunks, in milliseconds.
const retryAfter = 1000

// retain begins a truncation if the stream exceeds a limit, or plans a check for the time when the stream will.
func (st *Stream) retain(now int64) {
	w, set := &st.writer, st.host.Settings()
	if w.truncateBefore > 0 {
		st.settleTruncated(now)
	}
	if w.truncating || w.oldest.seq == 0 || st.host.Halted() || w.awaitsCompaction() {
		return
	}
	expiry, several := expiryOf(set, w.oldest.Time), w.oldest.seq < w.newest.seq
	expired := expiry != 0 && now >= expiry
	tooLarge := set.MaxBytes >= 0 && st.extent().Bytes > set.MaxBytes && !endsWith(&w.oldest.Header, &w.newest.Header)
	switch {
	case w.oldest.Offset == w.newest.End() && (w.newest.seq-w.oldest.seq < emptyMax || w.oldest.Gap > 0):
	case several && w.oldest.Count > 0 && w.oldest.End() <= w.newest.Start:
		st.truncate(now, st.released(now))
	case several && (expired || w.oldest.isBlank() || tooLarge):
		if released := st.released(now); released.Covers(&w.oldest.Header) || st.extent().Bytes > set.HoldBytes {
			st.truncate(now, released)
		} else {
			w.checkAt = clock.Sooner(w.checkAt, now+holdEvery)
		}
	case w.oldest.Count == 0 || expiry == 0:
	case !expired:
		w.checkAt = clock.Sooner(w.checkAt, clock.WakeAt(now, expiry))
	default:
		w.appendEmpty(now) // the last chunk always stays, because it has the next offset
	}
}

// endsWith reports whether no chunk after h counts for the size of the stream. No limit on the size removes h then.
// Otherwise a mere snapshot would push out the last messages.
func endsWith(h, newest *chunk.Header) bool { return h.Position+h.Size == newest.Position+newest.Size }

// isBlank reports whether a chunk stands for no offset, not even for one that a compaction has removed.
func (h *chunkHeader) isBlank() bool { return h.Count == 0 && h.Gap == 0 }

// appendEmpty adds an empty chunk, unless there are pending chunks anyway or the last attempt is recent.
func (w *writer) appendEmpty(now int64) {
	switch {
	case !w.idle():
	case now < w.retryAt:
		w.checkAt = w.retryAt
	default:
		w.anyChunk()
		w.retryAt = now + retryAfter
	}
}

// settleTruncated settles the chunks before truncateBefore. The last snapshot and the chunks after it have to wait for
// a newer snapshot.
func (st *Stream) settleTruncated(now int64) {
	w := &st.writer
	if st.keepsPrefix(now) {
		return
	}
	// The chunks up to a cut go at once. Other nodes could take the absence of only some for retention.
	waits := w.newest.Manifest != 0 && w.tracking.safe < w.truncateBefore
	if upTo := min(w.truncateBefore, w.tracking.safe); upTo > max(w.settled, 1) && !waits {
		st.host.Log().Settle(1, upTo-1)
		w.settled, w.unsubmitted = upTo, true
		if w.newest.seq == uint64(w.newest.Before)+1 { // lastWholeCommit would take the stream's only commit for torn
			w.appendEmpty(now)
		}
	}
	if w.tracking.safe >= w.truncateBefore {
		w.truncateBefore = 0
	} else if w.tracking.snapshot < w.truncateBefore || w.tracking.due {
		w.tracking.due = true
		w.appendEmpty(now)
	}
}

// truncate looks for the first chunk to keep, on another goroutine, and then settles all earlier chunks. Messages that
// released does not cover stay as far as Settings.HoldBytes allows.
func (st *Stream) truncate(now int64, released queue.Watermark) {
	w, set := &st.writer, st.host.Settings()
	var position, held uint64
	end, size := int64(w.newest.Position+w.newest.Size), st.extent().Bytes
	if set.MaxBytes >= 0 && size > set.MaxBytes {
		position = uint64(end - set.MaxBytes + truncationSlack(set))
	}
	if size > set.HoldBytes {
		held = uint64(end - set.HoldBytes + set.HoldBytes/8)
	}
	since := int64(math.MinInt64)
	if set.MaxAge > 0 {
		since = now - set.MaxAge.Milliseconds()
	}
	w.truncating = true
	start := w.newest.Start
	sk, term, oldest, newest := seeker{source: st.source()}, st.host.Term(), w.oldest, w.newest
	go func() { // ends after some reads
		_, found, err := sk.search(oldest.seq+1, newest.seq-1, func(h *chunk.Header) bool {
			retained := (h.Position >= position || endsWith(h, &newest.Header)) && h.Time >= since
			unsettled := h.End() > released.Next || h.Time > released.Time
			return (retained || h.Position >= held && unsettled) && h.End() > max(oldest.Offset, start)
		})
		keep := cmp.Or(found.chunkHeader, newest)
		st.host.Post(func(int64) {
			if !st.leadsIn(term) {
				return
			}
			w.truncating = false
			// Other settings may have looser limits.
			if err == nil && keep.seq > oldest.seq && st.host.Settings() == set {
				w.oldest, w.truncateBefore = keep, max(w.truncateBefore, keep.seq)
				// Prefix chunks may still have the messages, and Recover may take them for a compacted prefix.
				if w.end.Cut != 0 {
					w.end.Start = max(w.end.Start, keep.Offset-keep.Gap)
				}
			}
		}, nil)
	}()
}

// holdEvery is how often a stream that is held back asks its subscriptions for their progress, in milliseconds.
const holdEvery = 1000

// A retentionHold is what a stream's leader knows about the progress of the subscriptions.
type retentionHold struct {
	released queue.Watermark // covers the messages that all subscriptions have settled
	askedAt  int64           // when the request for released began, Unix milliseconds
	asking   bool
}

// released returns a watermark for the messages that all subscriptions have settled. Retention has to keep the other
// messages while the stream is within Settings.HoldBytes. Without a recent answer from all subscriptions the watermark
// covers nothing.
//
// An offset alone would not do: a subscription may not have noticed yet that the stream has reused offsets.
func (st *Stream) released(now int64) queue.Watermark {
	h := &st.writer.hold
	if st.host.Settings().HoldBytes == 0 {
		return queue.Watermark{Next: math.MaxUint64, Time: math.MaxInt64}
	}
	if !h.asking && clock.Elapsed(now, h.askedAt+holdEvery, holdEvery) {
		h.asking = true
		term := st.host.Term()
		// A new subscription may begin at the stable offset.
		released := queue.Watermark{Next: st.horizon().stable, Time: math.MaxInt64}
		go func() { // ends when all have answered, or have timed out
			for _, sub := range st.owner.Subscriptions(st.host.Queue()) {
				if stats, ok := sub.Stats(); ok {
					released.Next = min(released.Next, stats.Subscription.Stored)
					released.Time = min(released.Time, stats.Subscription.Watermark)
				}
			}
			st.host.Post(func(int64) {
				if st.leadsIn(term) {
					*h = retentionHold{released: released, askedAt: now}
				}
			}, nil)
		}()
	}
	if clock.Elapsed(now, h.askedAt+2*holdEvery, 2*holdEvery) {
		return queue.Watermark{}
	}
	return h.released
}
