package stream

import (
	"cmp"
	"math"
	"slices"

	"github.com/warrenmq/warren/queue/internal/seqset"
	"github.com/warrenmq/warren/queue/internal/verified"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A lossFinder looks for the first copies of duplicates in the committed chunks. Its methods wait for reads.
type lossFinder struct {
	log      seeker // the records as they are, with their trailers
	withBase seeker
	last     uint64 // chunk
	next     uint64 // offset
	history  chunk.History
	cache    *verified.Cache

	repeats map[uint64]*finding // by producer
}

// A finding is the result of the last search for a number. It holds for all numbers in covers.
type finding struct {
	covers seqset.Range
	lost   []seqset.Range
}

func (f *finding) has(n uint64) bool { return f != nil && f.covers.From <= n && n <= f.covers.To }

func (f *finding) isLost(n uint64) bool {
	return slices.ContainsFunc(f.lost, func(r seqset.Range) bool { return r.From <= n && n <= r.To })
}

func (st *Stream) newLossFinder() *lossFinder {
	w := &st.writer
	return &lossFinder{
		log:      seeker{source: st.records(), found: new(foundCache)},
		withBase: seeker{source: st.source()},
		last:     st.last, next: st.next.Load(), history: w.tracking.history, cache: w.verification.cache,
		repeats: map[uint64]*finding{},
	}
}

// examine sets the field lost of each copy, and leaves only the lost ids in the field ids. A copy also counts as lost
// if the log cannot tell it from lost neighbours. After an error the copies are undefined.
func (f *lossFinder) examine(copies []firstCopy) error {
	lostIDs, err := f.lostIDs(copies)
	lostBatches := map[uint64]bool{} // by offset
	for i := 0; i < len(copies) && err == nil; i++ {
		switch c := &copies[i]; {
		case c.producer != 0:
			c.lost, err = f.lacksNumber(c.producer, c.number)
		case c.batch.Idempotent:
			offset := c.batch.Offset
			if _, known := lostBatches[offset]; !known {
				lostBatches[offset], err = f.lacksOffsets(offset, offset+uint64(c.batch.Count))
			}
			c.lost = lostBatches[offset]
		default:
			c.ids = slices.DeleteFunc(c.ids, func(id uint64) bool {
				return !slices.ContainsFunc(c.keys, func(key chunk.Key) bool {
					return lostIDs[chunk.TrackingRecord{Key: key, Value: id}]
				})
			})
			c.lost = len(c.ids) > 0
		}
	}
	return err
}

// lostIDs returns those publishing ids of the copies whose messages are lost. The ids of each name are looked up in
// order, so that neighbours share their reads.
func (f *lossFinder) lostIDs(copies []firstCopy) (lost map[chunk.TrackingRecord]bool, err error) {
	var keys []chunk.Key // so the order of the reads is reproducible
	ids := map[chunk.Key][]uint64{}
	for i := range copies {
		for _, key := range copies[i].keys {
			if ids[key] == nil {
				keys = append(keys, key)
			}
			ids[key] = append(ids[key], copies[i].ids...)
		}
	}
	lost = map[chunk.TrackingRecord]bool{}
	for _, key := range keys {
		var found *finding
		slices.Sort(ids[key])
		for _, id := range ids[key] {
			if !found.has(id) {
				found, err = f.findID(key, id, f.history.Reset, f.last)
				if err != nil {
					return nil, err
				}
			}
			if found.isLost(id) {
				lost[chunk.TrackingRecord{Key: key, Value: id}] = true
			}
		}
	}
	return lost, nil
}

// lacksOffsets reports whether any message with an offset in [from, end) is lost.
func (f *lossFinder) lacksOffsets(from, end uint64) (lost bool, err error) {
	if from >= end {
		return false, nil
	}
	if from < f.history.LostEnd {
		return true, nil
	}
	intact := f.cache.Intact(seqset.Range{From: from, To: end - 1}, func(r seqset.Range) bool {
		lost, failure := f.readOffsets(r)
		err = cmp.Or(err, failure)
		return !lost && failure == nil
	})
	return !intact, err
}

func (f *lossFinder) readOffsets(r seqset.Range) (lost bool, err error) {
	c, _, err := f.withBase.search(1, f.last, func(h *chunk.Header) bool { return h.End() > r.From })
	for next := r.From; err == nil && next <= r.To; next = max(next, c.End()) {
		c, err = f.withBase.first(c.seq+1, f.last)
		if c.seq == 0 || c.Offset-c.Gap > next {
			oldest, failure := f.withBase.first(1, f.last) // only now, because retention goes on during the reads
			if c.seq == 0 || oldest.seq < c.seq || oldest.lost > 0 {
				return true, cmp.Or(err, failure)
			}
		}
	}
	return false, err
}

// lacksNumber reports whether the publish of a node is lost. The first chunk that lists the number has that publish.
func (f *lossFinder) lacksNumber(producer, number uint64) (lost bool, err error) {
	found := f.repeats[producer]
	if found.has(number) {
		return found.isLost(number), nil
	}
	highest := func(c *foundChunk) uint64 {
		for _, p := range c.producers {
			if p.ID == producer {
				return p.Stored[len(p.Stored)-1].To
			}
		}
		return 0
	}
	_, after, err := f.log.searchChunks(1, f.last, func(c *foundChunk) bool {
		return highest(c) >= number
	})
	if err != nil {
		return false, err
	}
	if after.seq == 0 {
		after.seq, after.Offset = f.last+1, f.next
	}
	before, err := f.log.last(1, after.seq-1)
	if err == nil {
		lost, err = f.lacksOffsets(before.End(), after.Offset)
	}
	found = &finding{covers: seqset.Range{From: number, To: max(number, highest(&after))}}
	if lost {
		found.lost = append(found.lost, found.covers)
	}
	f.repeats[producer] = found
	return lost, err
}

// findID looks for a publishing id in the chunks up to last. No id has fallen since the snapshot reset. So a binary
// search finds the snapshots before and after the id, and only the chunks between them are read.
func (f *lossFinder) findID(key chunk.Key, id, reset, last uint64) (*finding, error) {
	var failure error
	snapshotOf := func(c foundChunk) foundChunk {
		c, err := f.log.snapshotOf(1, c)
		failure = cmp.Or(failure, err)
		return c
	}
	before, after, err := f.log.searchChunks(max(reset, 1), last, func(c *foundChunk) bool {
		snapshot := snapshotOf(*c)
		return snapshot.seq >= reset && trackerAt(key, &snapshot).has(id)
	})
	if err == nil && before.seq == 0 && reset > 1 {
		before, err = f.log.last(1, reset-1)
	}
	start := snapshotOf(before)
	if err := cmp.Or(err, failure); err != nil {
		return nil, err
	}
	h := trackerAt(key, &start)
	if err := f.replay(h, start.chunkHeader, cmp.Or(after.seq, last), reset); err != nil {
		return nil, err
	}
	if h.inherits && id <= h.inherited { // the id is from before the reset
		earlier, _ := chunk.HistoryIn(start.tracking)
		found, err := f.findID(key, id, earlier.Reset, start.seq)
		if err == nil {
			found.covers.To = min(found.covers.To, h.inherited)
		}
		return found, err
	}
	found := &finding{covers: seqset.Range{From: id, To: h.highest}, lost: h.lost}
	if after.seq == 0 {
		found.covers.To = math.MaxUint64
	}
	return found, nil
}

// replay applies the chunks after prev up to last to h.
func (f *lossFinder) replay(h *idTracker, prev chunkHeader, last, reset uint64) error {
	for {
		c, err := f.log.first(prev.seq+1, last)
		if err != nil {
			return err
		}
		ended := c.seq == 0
		if ended && last < f.last {
			return nil
		}
		if ended {
			c.seq, c.Offset = last+1, f.next
		}
		lost, err := f.lacksOffsets(prev.End(), c.Offset)
		if lost {
			h.gap = cmp.Or(h.gap, prev.seq+1)
			if prev.seq < reset && reset < c.seq { // the name may have begun again in the gap
				h.known, h.inherits = false, false
			}
		}
		if ended || err != nil {
			h.set(math.MaxUint64)
			return err
		}
		h.apply(&c)
		prev = c.chunkHeader
	}
}

// An idTracker follows the highest publishing id of one name through the chunks after a snapshot.
type idTracker struct {
	key       chunk.Key
	known     bool // the name has a record
	highest   uint64
	inherits  bool // the ids up to inherited are from the snapshot, and no reset has taken them back
	inherited uint64
	gap       uint64         // the first lost chunk since the name's last record; 0: none
	lost      []seqset.Range // ids that may have been in lost chunks
}

func trackerAt(key chunk.Key, snapshot *foundChunk) *idTracker {
	h := &idTracker{key: key}
	h.apply(snapshot)
	h.inherits, h.inherited = h.known, h.highest
	return h
}

func (h *idTracker) has(id uint64) bool { return h.known && id <= h.highest }

func (h *idTracker) apply(c *foundChunk) {
	t := chunk.Trailer{Tracking: c.tracking}
	if h.gap != 0 && t.RollsBack(h.gap) {
		h.gap = 0
	}
	listed := false
	chunk.EachRecord(c.tracking, nil, func(r chunk.TrackingRecord) {
		if r.Key == h.key {
			h.set(r.Value)
			listed = true
		}
	})
	for _, skip := range chunk.SkipsIn(c.tracking) {
		if skip.Name == chunk.NameHash(h.key) {
			h.lost = append(h.lost, seqset.Range{From: skip.From, To: skip.End - 1})
		}
	}
	if c.back == 0 && !listed {
		*h = idTracker{key: h.key}
	}
}

// set applies a record of the name.
func (h *idTracker) set(id uint64) {
	h.lost = slices.DeleteFunc(h.lost, func(r seqset.Range) bool { return r.From > id }) // taken back
	switch {
	case h.gap == 0:
	case !h.known:
		h.lost = append(h.lost, seqset.Range{To: id})
	case id > h.highest:
		h.lost = append(h.lost, seqset.Range{From: h.highest + 1, To: id})
	}
	h.known, h.highest, h.inherited, h.gap = true, id, min(h.inherited, id), 0
}
