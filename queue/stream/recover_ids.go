package stream

import (
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// recoverIDs loads the tracking records and the producers of a new leader, without the ids of lost messages. Otherwise
// the retry of such a message would be confirmed and dropped. oldest and newest are the outermost readable chunks.
func (w *writer) recoverIDs(sk seeker, oldest, newest foundChunk) {
	tr := &w.tracking
	whole := sk.lastWholeCommit(oldest.seq, newest)
	tr.rolledBack = whole.seq != w.seq
	tr.safe = tr.replay(sk, oldest.seq, whole, publishingIDs|lastBatches|storedOffsets)
	if whole.seq != newest.seq {
		tr.replay(sk, oldest.seq, newest, storedOffsets)
	}
	intact := whole
	if len(whole.producers) > 0 || tr.hasIDs() {
		intact = sk.lastBeforeLoss(oldest, whole)
	}
	w.producers.load(clock.Millis(), intact.producers)
	if intact.seq == whole.seq {
		return
	}
	tr.forget(func(key chunk.Key) bool { return key.Kind == chunk.Sequence }, 0)
	tr.safe = tr.replay(sk, oldest.seq, intact, publishingIDs)
	// With its earlier state, a Kafka producer that has got all its answers would be refused as out of order.
	tr.batches.forgetFrom(intact.End(), tr.usage.account)
	tr.rolledBack = true
	tr.edits++ // the next leader may not find the loss
}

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
// around the damage that the store has found.
func (sk seeker) lastBeforeLoss(oldest, end foundChunk) foundChunk {
	sk.once = true // a chunk that a silent node may have is not lost
	tail, damaged := queue.TailStart(sk.log, end.seq), sk.log.Recovered().FirstDamaged
	if damaged != 0 && damaged < oldest.seq && tail < oldest.seq { // no gap shows that the first chunks are missing
		return foundChunk{}
	}
	before, found := uint64(0), false
	if damaged != 0 && damaged < end.seq {
		next, _ := sk.first(damaged, end.seq)
		before, found = sk.findLoss(oldest, damaged, next.seq)
	}
	if inTail, ok := sk.findLoss(oldest, tail, end.seq); ok && (!found || inTail < before) {
		before, found = inTail, true
	}
	if found {
		end, _ = sk.last(oldest.seq, before)
	}
	return end
}

// findLoss looks for the first gap in the offsets of the chunks in [from, to] that no chunk.Rollback follows. before is
// the number of the chunk before that gap, or 0.
func (sk seeker) findLoss(oldest foundChunk, from, to uint64) (before uint64, found bool) {
	start, _ := sk.last(oldest.seq, from-1)
	prev := start.chunkHeader
	found = from <= oldest.seq && oldest.lost > 0 && !oldest.awaited
	for from <= to {
		b, err := sk.read(from, to, blockBytes)
		if err != nil {
			break
		}
		for i := range b.chunks {
			c := &b.chunks[i]
			if !found && prev.seq != 0 && c.Offset > prev.End() {
				before, found = prev.seq, true
			}
			found = found && !c.trailer.HasRollback()
			prev = c.chunkHeader
		}
		from = b.to + 1
		b.release()
	}
	return before, found
}
