package chunk

import (
	"encoding/binary"
	"iter"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// This file has the formats of a stream's compacted prefix: the messages that a compaction has kept. The compacted
// prefix replaces the chunks up to a number, the cut. Its chunks have numbers up to the cut too, but lie in later
// records of the log: each in a chunk of Format PrefixChunk. A chunk of Format Manifest lists the prefix chunks.

// A Run is some messages of one format: consecutive entries of Format AMQP091, or one record batch.
type Run struct {
	Format Format
	Offset uint64
	Count  uint32 // offsets; a record batch may lack some of them
	Time   int64  // of the chunk that first had the messages
	// Cleaned is when a compaction has removed the older messages with the same keys; 0: none has yet.
	Cleaned int64
	Data    []byte
}

// End returns the offset after r.
func (r *Run) End() uint64 { return r.Offset + uint64(r.Count) }

// AppendRun appends r to the entries of a chunk in Format Compacted. end is the End of the run before, or else the
// Offset of r.
func AppendRun(b []byte, r *Run, end uint64) []byte {
	b = amqp.AppendUvarints(append(b, byte(r.Format)), r.Offset-end, uint64(r.Count), uint64(r.Time), uint64(r.Cleaned))
	return append(amqp.AppendUvarints(b, uint64(len(r.Data))), r.Data...)
}

// Runs returns the runs of a chunk, which has none unless its format is AMQP091, Kafka or Compacted.
func Runs(h *Header, entries []byte) iter.Seq[Run] {
	return func(yield func(Run) bool) {
		switch {
		case h.Count == 0:
		case h.Format == AMQP091:
			yield(Run{Format: AMQP091, Offset: h.Offset, Count: h.Count, Time: h.Time, Data: entries})
		case h.Format == Kafka:
			for b, rest, ok := recordbatch.Cut(entries); ok; b, rest, ok = recordbatch.Cut(rest) {
				span := uint32(b.End() - b.Offset())
				if !yield(Run{Format: Kafka, Offset: b.Offset(), Count: span, Time: h.Time, Data: b}) {
					return
				}
			}
		case h.Format == Compacted:
			parseRuns(h.Offset, entries, yield)
		}
	}
}

// parseRuns calls yield for the runs of a chunk in Format Compacted that begins at an offset.
func parseRuns(offset uint64, entries []byte, yield func(Run) bool) {
	for c := (amqp.Cursor{Rest: entries}); len(c.Rest) > 0; {
		r := Run{Format: Format(c.Octet()), Offset: offset + c.Uvarint(), Count: uint32(c.Uvarint())}
		r.Time, r.Cleaned = int64(c.Uvarint()), int64(c.Uvarint())
		r.Data = c.Take(c.Uvarint())
		if c.Bad || r.Offset-offset > MaxCount || !yield(r) {
			return
		}
		offset = r.End()
	}
}

// RunsToKafka appends the record batches for the entries of a chunk in Format Compacted, from an offset on.
func RunsToKafka(dst []byte, h *Header, entries []byte, from uint64) []byte {
	for r := range Runs(h, entries) {
		switch {
		case r.End() <= from:
		case r.Format == Kafka:
			dst = append(dst, r.Data...)
		default:
			dst = ToKafka(dst, r.Data, r.Offset, from, r.Time)
		}
	}
	return dst
}

// addRuns adds the wanted messages of entries in Format Compacted. The offsets between the runs are Absent.
func (p *part) addRuns(entries []byte) {
	end := uint64(0)
	parseRuns(0, entries, func(r Run) bool {
		p.addAbsent(int(r.Offset - end))
		end = r.End()
		if r.Format == Kafka {
			p.addBatches(r.Data)
			return p.room > 0
		}
		var e Entry
		for rest, ok := e.Parse(r.Data); ok; rest, ok = e.Parse(rest) {
			if had := len(p.dst); p.wants() {
				p.dst = appendParts(p.dst, e.Address, e.Header, e.Body)
				p.added(had)
			}
		}
		return p.room > 0
	})
}

// A CompactedChunk is the content of a chunk in Format PrefixChunk. Its header has no Position: the Index has that.
type CompactedChunk struct {
	Number uint64
	Header
	Filter  Filter
	Entries []byte
}

// AppendCompactedChunk appends the encoding of c.
func AppendCompactedChunk(b []byte, c *CompactedChunk) []byte {
	b = amqp.AppendSized(binary.AppendUvarint(b, c.Number), AppendHeader(nil, &c.Header, nil))
	return append(amqp.AppendSized(b, c.Filter), c.Entries...)
}

// ParseCompactedChunk decodes the entries of a prefix chunk. The parts of the result are slices of b.
func ParseCompactedChunk(b []byte) (c CompactedChunk, err error) {
	r := amqp.Cursor{Rest: b}
	c.Number = r.Uvarint()
	c.Header, _, err = ParseHeader(r.Take(r.Uvarint()))
	c.Filter = r.Take(r.Uvarint())
	c.Entries = r.Rest
	if r.Bad {
		err = ErrMalformed
	}
	return c, err
}

// An Index is the content of a chunk in Format Manifest. Times are Unix milliseconds.
type Index struct {
	Cut      uint64 // number of the last chunk that the compacted prefix replaces; that chunk has no messages
	Position uint64 // of that chunk
	// The messages before Clean have different keys. The later messages of the compacted prefix were too young, or had
	// too many keys for one compaction.
	Clean      uint64
	DirtyBytes uint64 // of the messages from Clean on
	DirtySince int64  // when the first of these was stored, or else the time of the cut
	Tombstones int64  // the oldest Run.Cleaned of a tombstone; 0: there is none

	Chunks []IndexEntry // ascending
}

// An IndexEntry is the place of a chunk of the compacted prefix.
type IndexEntry struct {
	Number      uint64 // of the chunk
	PrefixChunk uint64 // number of the record that has it
	Size        uint64 // see Header.Size
}

// AppendIndex appends the encoding of x.
func AppendIndex(b []byte, x *Index) []byte {
	b = amqp.AppendUvarints(b, x.Cut, x.Position, x.Clean, x.DirtyBytes, uint64(x.DirtySince), uint64(x.Tombstones))
	var last IndexEntry
	for _, e := range x.Chunks {
		b, last = amqp.AppendUvarints(b, e.Number-last.Number, e.PrefixChunk-last.PrefixChunk, e.Size), e
	}
	return b
}

// ParseIndex decodes the entries of a manifest.
func ParseIndex(b []byte) (x Index, err error) {
	c := amqp.Cursor{Rest: b}
	x.Cut, x.Position, x.Clean, x.DirtyBytes = c.Uvarint(), c.Uvarint(), c.Uvarint(), c.Uvarint()
	x.DirtySince, x.Tombstones = int64(c.Uvarint()), int64(c.Uvarint())
	for e := (IndexEntry{}); len(c.Rest) > 0 && !c.Bad; {
		e = IndexEntry{e.Number + c.Uvarint(), e.PrefixChunk + c.Uvarint(), c.Uvarint()}
		x.Chunks = append(x.Chunks, e)
	}
	if c.Bad {
		return Index{}, ErrMalformed
	}
	return x, nil
}
