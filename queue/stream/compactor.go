package stream

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue/stream/chunk"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// A compactor is one compaction, on a goroutine of its own. It reads the stream twice. The first pass finds the newest
// offset of each key among the messages that are not clean yet. The second pass copies the messages that stay.
//
// A message without a key stays, and so does a message of the stream protocol. The newest message stays even if it is a
// tombstone, because readers wait for the last offset to know that they have reached the end.
type compactor struct {
	stream *Stream
	term   uint32
	seeker seeker
	limit  int // bytes of a chunk

	first          cursor // the stream's first message
	position       uint64 // of the stream's first chunk
	until          uint64 // the messages from this offset on stay
	lag            int64  // see lagOf
	keepTombstones int64  // milliseconds
	maxAge         int64  // of retention, in milliseconds; 0: none

	horizon horizon // beyond the cut
	now     int64
	next    uint64 // offset after the stream's newest message
	seed    uint64
	newest  map[xxh3.Uint128]uint64 // offset by the hash of the key
	index   chunk.Index             // of the new prefix; Clean is at first that of the old prefix
	needs   uint64                  // see compactionState.needs

	out   chunk.CompactedChunk // being filled
	since int64                // when the first message of out was stored
	end   uint64               // offset after the chunks of the compacted prefix that are appended
	kept  []chunk.Run          // scratch, of one old chunk

	stalled <-chan chunkHeader // pendingChunk.committed of a chunk that has taken too long; else nil
}

// spanMax is the most offsets of a chunk that joins several old chunks. Readers pay a little for each offset.
const spanMax = 8192

// keysMax is the number of keys at which the first pass ends; the next compaction goes on there. A key takes about 50
// bytes. Tests make it small; nothing else changes it.
var keysMax = 1 << 19

// begin appends the cut, and waits until the transactions before it have ended. So the compacted prefix has only
// committed messages.
func (c *compactor) begin() (cut chunkHeader, err error) {
	cut, err = c.appendOwn(chunk.Header{Format: chunk.Compacted}, nil)
	for st := c.stream; err == nil; time.Sleep(holdEvery * time.Millisecond) {
		err = errNotAppended
		st.host.Do(func(int64) {
			if st.leadsIn(c.term) && !st.host.Halted() && !st.host.Closed() {
				c.horizon, err = st.horizon(), nil
			}
		})
		if err != nil || c.horizon.stable >= cut.Offset {
			break
		}
	}
	return cut, err
}

func (c *compactor) run(cut chunkHeader) error {
	c.now, c.seed, c.newest = clock.Millis(), rand.Uint64(), map[xxh3.Uint128]uint64{}
	c.index.Cut, c.index.Position, c.end, c.next = cut.seq, cut.Position, c.first.offset, cut.Offset
	if err := c.findNewest(&cut); err != nil {
		return err
	}
	if err := c.checkDisk(); err != nil {
		return err
	}
	if err := c.each(c.first, c.copyChunk); err != nil {
		return err
	}
	if err := c.flush(); err != nil {
		return err
	}
	c.out = chunk.CompactedChunk{Number: cut.seq, Header: cut.Header} // it has the gap at the end
	if err := c.flush(); err != nil {
		return err
	}
	if err := c.readBack(); err != nil {
		return err
	}
	c.index.DirtySince = cmp.Or(c.index.DirtySince, c.now)
	manifest := chunk.Header{Format: chunk.Manifest, Start: c.first.offset}
	_, err := c.appendOwn(manifest, chunk.AppendIndex(nil, &c.index))
	return err
}

var errUnreadableChunk = errors.New("stream: a compaction has met an unreadable chunk")

var errNoRoom = errors.New("stream: the disk has no room for a compaction")

// checkDisk returns errNoRoom if the prefix chunks may raise the disk alarm. Such an alarm would last: only a
// compaction removes prefix chunks, and no compaction runs during an alarm.
func (c *compactor) checkDisk() error {
	account := c.stream.account
	if account.HasDiskFor(int64(c.index.Position - c.position)) {
		return nil
	}
	// The compacted prefix may be far smaller than the stream, and then the compaction frees the disk.
	trial, size := *c, int64(0) // copyRun changes the index
	err := c.each(c.first, func(old *cachedChunk) (bool, error) {
		if old.Format == chunk.Stream {
			size += int64(old.Size)
		}
		trial.kept = trial.kept[:0]
		for run := range chunk.Runs(&old.Header, old.data) {
			trial.copyRun(run)
		}
		for _, run := range trial.kept {
			size += int64(len(run.Data) + runOverhead)
		}
		return account.HasDiskFor(size), nil
	})
	if err == nil && !account.HasDiskFor(size) {
		return errNoRoom
	}
	return err
}

// runOverhead is about the bytes that chunk.AppendRun adds to the data of a run.
const runOverhead = 20

// readBack returns an error unless all prefix chunks are readable.
func (c *compactor) readBack() error {
	for _, e := range c.index.Chunks {
		if found, err := c.seeker.first(e.PrefixChunk, e.PrefixChunk); found.seq == 0 {
			return cmp.Or(err, errUnreadableChunk)
		}
	}
	return nil
}

// each calls f for the chunks with messages from a place up to the cut, until f returns false. A lost chunk
// matters only if offsets are missing: a refused write leaves such a chunk too.
func (c *compactor) each(at cursor, f func(*cachedChunk) (more bool, err error)) (err error) {
	from, end := at.seq, at.offset
	lost, absent := false, false // some records since the last chunk are so
	for more := true; more && err == nil && from <= c.index.Cut; {
		var b *block
		b, err = c.stream.readCommitted(c.seeker, c.horizon, from, c.index.Cut)
		if err != nil {
			return err
		}
		lost = lost || b.lost > 0
		absent = absent || b.from > at.seq && b.first() > b.from
		for i := 0; i < len(b.chunks) && more && err == nil; i++ {
			old := &b.chunks[i]
			if begin := old.Offset - old.Gap; begin > end && (lost || absent) {
				c.stream.owner.Skipped(c.stream.host.Queue(), end, begin)
			}
			end, lost, absent = max(end, old.End()), false, false
			if old.Count > 0 && old.End() > c.first.offset {
				more, err = f(old)
			}
		}
		from = b.to + 1
		b.release()
	}
	if lost { // the cut is among these chunks; the next compaction has another cut
		return errUnreadableChunk
	}
	return err
}

// findNewest is the first pass. It moves index.Clean to the first message that it has not looked at.
func (c *compactor) findNewest(cut *chunkHeader) error {
	from, clean := c.index.Clean, cut.Offset
	before, start, err := c.seeker.search(c.first.seq, cut.seq, func(h *chunk.Header) bool { return h.End() > from })
	if err != nil || start.seq == 0 {
		return err
	}
	// The search passes unreadable chunks in silence.
	at := cursor{max(c.first.seq, before.seq+1), max(c.first.offset, before.End())}
	err = c.each(at, func(old *cachedChunk) (bool, error) {
		for run := range chunk.Runs(&old.Header, old.data) {
			if run.End() <= from {
				continue
			}
			if run.Time > c.now-c.lag || run.End() > c.until || len(c.newest) >= keysMax {
				clean, c.needs = run.Offset, run.End()
				return false, nil
			}
			c.filter(&run, func(offset uint64, key []byte, _ bool) bool {
				if key != nil {
					c.newest[xxh3.Hash128Seed(key, c.seed)] = offset
				}
				return false
			})
		}
		return true, nil
	})
	c.index.Clean = max(from, clean)
	return err
}

// filter appends the messages of run that satisfy keep to c.kept, and returns their bytes without compression.
func (c *compactor) filter(run *chunk.Run, keep func(offset uint64, key []byte, tombstone bool) bool) (unpacked int) {
	if run.Format == chunk.Kafka {
		return c.filterBatch(*run, keep)
	}
	var e chunk.Entry
	joins, begin := false, 0 // the last of c.kept ends at offset, and begins at this byte of run.Data
	for offset, at := run.Offset, 0; at < len(run.Data); offset++ {
		rest, ok := e.Parse(run.Data[at:])
		if !ok {
			break
		}
		next := len(run.Data) - len(rest)
		stays := keep(offset, chunk.KeyOf(&e), chunk.IsTombstone(&e))
		if stays && !joins {
			begin = at
			c.kept = append(c.kept, chunk.Run{Format: run.Format, Offset: offset, Time: run.Time, Cleaned: run.Cleaned})
		}
		if stays {
			last := &c.kept[len(c.kept)-1]
			last.Count, last.Data, unpacked = last.Count+1, run.Data[begin:next], unpacked+next-at
		}
		joins, at = stays, next
	}
	return unpacked
}

func (c *compactor) filterBatch(run chunk.Run, keep func(uint64, []byte, bool) bool) (unpacked int) {
	c.stream.account.Unpack(context.Background(), true, func() (cost int) {
		batch, size, err := recordbatch.Batch(run.Data).Filter(func(r *recordbatch.Record) bool {
			cost += r.Size()
			return keep(run.Offset+uint64(r.Delta), r.Key, r.Value == nil)
		})
		if err == nil { // otherwise the batch stays as it is
			run.Data, unpacked = batch, size
		}
		return cost
	})
	if run.Data != nil {
		c.kept = append(c.kept, run)
	}
	return unpacked
}

// copyChunk is the second pass for one old chunk. An old chunk is never split, so that it can lend its number.
func (c *compactor) copyChunk(old *cachedChunk) (more bool, err error) {
	if old.Format == chunk.Stream {
		if err := c.flush(); err != nil {
			return false, err
		}
		c.out = chunk.CompactedChunk{Number: old.seq, Header: old.Header, Filter: old.trailer.Filter, Entries: old.data}
		return true, c.flush()
	}
	c.kept = c.kept[:0]
	unpacked, size := 0, 0
	for run := range chunk.Runs(&old.Header, old.data) {
		unpacked += c.copyRun(run)
	}
	if len(c.kept) == 0 {
		return true, nil
	}
	for i := range c.kept {
		size += len(c.kept[i].Data)
	}
	// checkDisk assumes that chunks shrink, but a producer may compress better than the broker.
	if size > len(old.data) && !c.stream.account.HasDiskFor(int64(size)) {
		return false, errNoRoom
	}
	out, end := &c.out, c.kept[len(c.kept)-1].End()
	full := len(out.Entries)+size > c.limit || int(out.Unpacked)+unpacked > packedMax*c.limit
	// A chunk expires with its last message. So old messages would stay as long as new messages join them.
	if full || end-out.Offset > spanMax || c.maxAge > 0 && old.Time-c.since > c.maxAge/16 {
		err = c.flush()
	}
	if out.Number == 0 {
		out.Format, out.Offset, c.since = chunk.Compacted, c.kept[0].Offset, c.kept[0].Time
	}
	for i := range c.kept {
		out.Entries = chunk.AppendRun(out.Entries, &c.kept[i], out.End())
		out.Count = uint32(c.kept[i].End() - out.Offset)
	}
	out.Number, out.Time, out.RecordTime = old.seq, old.Time, old.MaxRecordTime()
	out.Unpacked, out.Extended = out.Unpacked+uint32(unpacked), true
	return true, err
}

// copyRun appends the messages of run that stay to c.kept, and returns their bytes without compression.
func (c *compactor) copyRun(run chunk.Run) (unpacked int) {
	x, clean := &c.index, run.End() <= c.index.Clean
	// A reader that has got an older message of a key must have time to reach the key's tombstone.
	expired := run.Cleaned != 0 && c.now-run.Cleaned >= c.keepTombstones
	if clean {
		run.Cleaned = cmp.Or(run.Cleaned, c.now)
	} else {
		x.DirtyBytes, x.DirtySince = x.DirtyBytes+uint64(len(run.Data)), cmp.Or(x.DirtySince, run.Time)
	}
	return c.filter(&run, func(offset uint64, key []byte, tombstone bool) bool {
		switch {
		case offset < c.first.offset:
			return false
		case key == nil || !clean || offset+1 == c.next:
			return true
		case c.newest[xxh3.Hash128Seed(key, c.seed)] > offset, tombstone && expired:
			return false
		case tombstone:
			x.Tombstones = clock.Sooner(x.Tombstones, run.Cleaned)
		}
		return true
	})
}

// flush appends c.out in a prefix chunk, unless c.out is empty.
func (c *compactor) flush() error {
	out := &c.out
	if out.Number == 0 {
		return nil
	}
	out.RecordTime, out.Extended = out.MaxRecordTime(), true
	out.Cut, out.Manifest, out.Gap = c.index.Cut, c.index.Cut, out.Offset-min(out.Offset, c.end)
	if out.Count > 0 {
		out.Size = uint64(len(out.Entries) + chunkOverhead)
	}
	prefixChunk, err := c.appendOwn(chunk.Header{Format: chunk.PrefixChunk}, chunk.AppendCompactedChunk(nil, out))
	c.index.Chunks = append(c.index.Chunks, chunk.IndexEntry{Number: out.Number, PrefixChunk: prefixChunk.seq,
		Size: out.Size})
	c.end, *out = out.End(), chunk.CompactedChunk{}
	return err
}
