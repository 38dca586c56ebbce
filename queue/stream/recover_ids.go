package stream

import (
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// recoverIDs loads the tracking records and the producers of a new leader. oldest and newest are the outermost readable
// chunks.
func (w *writer) recoverIDs(sk seeker, log queue.Log, oldest, newest foundChunk) {
	tr := &w.tracking
	whole := sk.lastWholeCommit(log, oldest.seq, newest)
	tr.safe = sk.replayTracking(oldest.seq, whole, tr.apply)
	if whole.seq != newest.seq {
		tr.transactions = transactions{}
		sk.replayTracking(oldest.seq, newest, tr.applyOffsets)
		tr.transactions.breakAll()
	}
	tr.transactions.recovered(newest.Stable())
	if tr.transactions.stable(newest.End()) != newest.Stable() { // the oldest transaction has lost its only chunk
		w.anyChunk()
	}
	w.producers.load(clock.Millis(), whole.producers)
}

// lastWholeCommit returns the last chunk up to c whose commit has lost no earlier chunk; the zero value if there is
// none. oldest is the number of the first chunk in the log.
//
// A power cut can keep the end of a commit and lose its beginning. So can damage to the only copy of an unconfirmed
// chunk, even on the mirrors that get the commit later. The last chunk then lists publishing ids that the stream lacks.
func (sk seeker) lastWholeCommit(log queue.Log, oldest uint64, c foundChunk) foundChunk {
	for c.seq != 0 {
		first := c.seq - uint64(c.Before)
		from := first
		if first > 1 { // there were earlier commits: if they are gone too, that was retention
			from = max(first, oldest)
		}
		if live, _ := log.Count(from, c.seq); uint64(live) > c.seq-from {
			break
		}
		c, _ = sk.last(oldest, max(from, 1)-1)
	}
	return c
}

// Lost forgets all ids, because nothing tells which of them belong to the lost chunks. Otherwise a message could not be
// published again. It also reports the offsets between the neighbours of these chunks.
func (st engine) Lost(_ int64, from, to uint64) {
	w, tr := &st.writer, &st.writer.tracking
	tr.forget(func(key chunk.Key) bool { return key.Kind == chunk.Sequence }, 0)
	tr.batches.markLost()
	tr.transactions.breakAll()
	w.producers = producers{}
	tr.due = true
	tr.edits++

	sk, last, next := seeker{source: st.source()}, st.last, st.next.Load()
	go func() { // ends after some reads
		before, err := sk.last(1, from-1)
		after, err2 := sk.first(to+1, last)
		if after.seq != 0 {
			next = after.Offset - after.Gap
		}
		if err == nil && err2 == nil && before.End() < next {
			st.owner.Skipped(st.host.Queue(), before.End(), next)
		}
	}()
}
