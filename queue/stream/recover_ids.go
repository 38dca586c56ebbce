package stream

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// recoverIDs loads the tracking records and the producers of a new leader, without the ids of lost messages. Otherwise
// the retry of such a message would be confirmed and dropped. oldest and newest are the outermost readable chunks.
// The result tells whether any loss was found before the last commit.
func (w *writer) recoverIDs(sk seeker, oldest, newest foundChunk) (lost bool) {
	tr := &w.tracking
	whole := sk.lastWholeCommit(oldest.seq, newest)
	var gap bool
	tr.safe, gap = sk.replayTracking(oldest.seq, whole, tr.apply)
	if whole.seq != newest.seq {
		sk.replayTracking(oldest.seq, newest, tr.applyOffsets)
	}
	if gap || newest.seq < w.seq {
		tr.batches.markIncomplete()
	}
	intact := whole
	if gap || len(whole.producers) > 0 || tr.hasIDs() || sk.log.Recovered().FirstDamaged != 0 {
		intact = sk.lastBeforeLoss(oldest.seq, whole)
	}
	w.producers.load(clock.Millis(), intact.producers)
	if intact.seq != whole.seq {
		tr.rollBack(sk, oldest.seq, intact)
	}
	if intact.seq != w.seq {
		tr.rollback, tr.resets = intact.seq+1, true
		tr.history.RolledBack = true
	}
	tr.checkBeginning(&oldest, &newest)
	return intact.seq != whole.seq
}

// rollBack takes back the ids in the chunks after c. No id rises or returns, because its name may be in new use.
func (tr *tracking) rollBack(sk seeker, oldest uint64, c foundChunk) {
	earlier := map[chunk.Key]uint64{}
	sk.replayTracking(oldest, c, func(b []byte) {
		chunk.EachRecord(b, nil, func(r chunk.TrackingRecord) { earlier[r.Key] = r.Value })
	})
	tr.forget(func(key chunk.Key) bool {
		_, existed := earlier[key]
		return key.Kind == chunk.Sequence && !existed
	}, 0)
	for key, v := range tr.committed {
		if key.Kind == chunk.Sequence {
			tr.committed[key] = trackedValue{min(v.value, earlier[key]), v.changedAt}
		}
	}
	// With its earlier state, a Kafka producer that has got all its answers would be refused as out of order.
	tr.batches.markLost(c.End())
	tr.batches.forwarded = slices.DeleteFunc(tr.batches.forwarded, func(r chunk.BatchRecord) bool {
		return r.Offset >= c.End()
	})
	tr.edits++ // the next leader may not find the loss
}

// checkBeginning looks for a loss before the oldest readable chunk. A mirror that was backfilled without its first
// chunks has no gap. But its log begins later than retention explains.
func (tr *tracking) checkBeginning(oldest, newest *foundChunk) {
	switch h := &tr.history; {
	case oldest.lost > 0: // the lossFinder sees the unreadable chunk, and the error may pass
	case oldest.seq <= newest.Manifest: // the stream begins with a base
	case !tr.hasHistory: // written by an earlier version
		h.Removed = oldest.Offset
	case oldest.Offset > h.Removed:
		h.LostEnd = max(h.LostEnd, oldest.Offset)
	}
}

// recordLoss stores that messages before the offset end are lost, because their gap is about to vanish from the log. It
// is for goroutines other than the runner.
func (st *Stream) recordLoss(end uint64) {
	st.host.Post(func(int64) {
		if tr := &st.writer.tracking; end > tr.history.LostEnd && st.host.Proxy() == nil {
			tr.history.LostEnd, tr.due = end, true
			tr.edits++
			st.writer.anyChunk()
		}
	}, nil)
}

// reportLoss reports that no node can read the offsets [from, end).
func (st *Stream) reportLoss(from, end uint64) { st.owner.Skipped(st.host.Queue(), from, end) }

// hasIDs reports whether any committed record can make a message pass for a duplicate.
func (tr *tracking) hasIDs() bool {
	for key := range tr.committed {
		if key.Kind == chunk.Sequence {
			return true
		}
	}
	return len(tr.batches.committed) > 0
}

// lastWholeCommit returns the last chunk up to c whose commit has lost no earlier chunk; the zero value if there is
// none. oldest is the number of the first chunk in the log.
//
// A power cut can keep the end of a commit and lose its beginning. So can damage to the only copy of an unconfirmed
// chunk, even on the mirrors that get the commit later. The last chunk then lists publishing ids that the stream lacks.
func (sk seeker) lastWholeCommit(oldest uint64, c foundChunk) foundChunk {
	for c.seq != 0 {
		first := c.seq - uint64(c.Before)
		from := first
		if first > 1 { // there were earlier commits: if they are gone too, that was retention
			from = max(first, oldest)
		}
		if live, _ := sk.log.Count(from, c.seq); uint64(live) > c.seq-from && !sk.hasLost(first, c.seq) {
			break
		}
		c, _ = sk.last(oldest, max(from, 1)-1)
	}
	return c
}

// lastBeforeLoss returns the last chunk before the first known loss of messages up to the chunk end; the zero value if
// there is no such chunk. Without a loss the result is end. lastBeforeLoss reads the tail of the log, and the chunks
// from the damage that the store has found.
func (sk seeker) lastBeforeLoss(oldest uint64, end foundChunk) foundChunk {
	sk.once = true // a chunk that a silent node may have is not lost
	tail, damaged := queue.TailStart(sk.log, end.seq), sk.log.Recovered().FirstDamaged
	if damaged != 0 && damaged <= oldest { // no gap shows that the first chunks are missing
		return foundChunk{}
	}
	for _, from := range slices.Compact([]uint64{min(cmp.Or(damaged, tail), tail), tail}) {
		if sk.findLoss(from, end.seq) == 0 {
			continue
		}
		if lost := sk.findLoss(from, end.seq); lost != 0 { // else the error of the disk has passed
			before, _ := sk.last(oldest, lost-1)
			return before
		}
	}
	return end
}

// findLossMax is the most bytes that findLoss reads: a segment, which is what the store reads after a crash.
const findLossMax = 64 << 20

// findLoss looks for the first gap in the offsets of the chunks in [from, to] that no rollback record accounts for. It
// returns the number after the last chunk before that gap; 0 if there is no such gap.
func (sk seeker) findLoss(from, to uint64) (lost uint64) {
	start, _ := sk.last(1, from-1)
	prev := start.chunkHeader
	for bytes := 0; from <= to && bytes < findLossMax; {
		b, err := sk.read(from, to, blockBytes)
		if err != nil {
			break
		}
		if prev.seq == 0 && b.lost > 0 {
			lost = 1
		}
		for i := range b.chunks {
			c := &b.chunks[i]
			if lost == 0 && prev.seq != 0 && c.Offset > prev.End() {
				lost = prev.seq + 1
			}
			if lost != 0 && c.trailer.RollsBack(lost) {
				lost = 0
			}
			prev, bytes = c.chunkHeader, bytes+len(c.data)
		}
		from = b.to + 1
		b.release()
	}
	return lost
}
