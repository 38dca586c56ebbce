// Package chunk is the format in which a stream keeps its messages. A chunk is a run of messages with consecutive
// offsets, and one record of the message log: its Header is the record's address, its Trailer takes the place of the
// properties, and its entries are the content.
//
// Package stream writes and reads chunks; this package knows neither logs nor consumers. docs/design/storage.md has the
// layout.
package chunk

import (
	"encoding/binary"
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// A Format is the encoding of a chunk's entries: that of the protocol by which its messages were published. So they are
// stored as they came, and only readers of another protocol pay for a conversion.
type Format uint8

// The formats of entries.
const (
	AMQP091 Format = 1 // see Entry
	Stream  Format = 2 // see StreamEntry
	Kafka   Format = 3 // record batches, with their offsets; see package recordbatch. It needs versions.Kafka

	// The formats of compaction, see prefix.go. They need versions.Kafka too.

	Compacted   Format = 4 // see Run. In the log itself such a chunk is empty, and is the cut of a compaction
	PrefixChunk Format = 5 // see CompactedChunk; the Count is 0
	Manifest    Format = 6 // see Index; the Count is 0
)

// Bits in the encoding of a Format.
const (
	extended      = 0x80 // see Header.Extended
	transactional = 0x40 // Header.Transactions is not zero
)

// Limits of a chunk.
const (
	// MaxEntries is the most entries in a chunk, and the most messages unless it is a single batch.
	MaxEntries = 4096
	// MaxCount is the most messages in a chunk. It also bounds the offsets that an unreadable chunk may have used.
	MaxCount = 1 << 20
)

// A Header describes a chunk. Offset, Time and Position never decrease from one chunk of a stream to the next, so a
// chunk can be found by each of them with a binary search.
type Header struct {
	Format   Format
	Offset   uint64 // of the first message
	Count    uint32 // messages; 0 if it only has tracking records, or preserves Offset after all messages expired
	Time     int64  // when the chunk was appended, Unix milliseconds
	Position uint64 // sum of Size over all earlier chunks
	Size     uint64 // bytes that the chunk counts for retention
	Before   uint32 // number of chunks before this one that had no outcome yet when it was appended

	// Only in Format Stream, for the header of the protocol's Deliver.

	Entries uint16 // a sub-entry batch counts as one
	CRC     uint32 // CRC-32 (IEEE) of the entries

	Unpacked uint32 // only in the formats Kafka and Compacted: bytes of the records without compression

	// Extended is set from the first chunk on that needs the fields below. It needs versions.Kafka.
	Extended   bool
	RecordTime int64  // see MaxRecordTime
	Start      uint64 // the messages before this offset are deleted, even if their chunks are still there
	Cut        uint64 // number of the last chunk that has begun a compaction; 0: none
	// Number of the chunk that lists the stream's compacted prefix; 0: there is no compacted prefix. In the compacted
	// prefix: the Cut.
	Manifest uint64
	Gap      uint64 // only in the compacted prefix: the number of offsets before Offset that compactions have removed

	Transactions
}

// MaxRecordTime returns a time that no record up to the end of this chunk exceeds, in Unix milliseconds. Producers
// choose the times of their records, in any order. But the result never decreases from one chunk to the next. A message
// of another protocol counts with the time of its chunk.
func (h *Header) MaxRecordTime() int64 {
	if h.Extended || h.End() == 0 {
		return h.RecordTime
	}
	return h.Time
}

// InPrefix reports whether a compaction has made the chunk.
func (h *Header) InPrefix() bool { return h.Cut != 0 && h.Manifest == h.Cut }

// Next returns the header of an empty chunk that follows h.
func (h *Header) Next() Header {
	return Header{
		Offset: h.End(), Time: h.Time, Position: h.Position + h.Size,
		Extended: h.Extended, RecordTime: h.MaxRecordTime(), Start: h.Start, Cut: h.Cut, Manifest: h.Manifest,
	}
}

// End returns the offset after the chunk's last message.
func (h *Header) End() uint64 { return h.Offset + uint64(h.Count) }

// A Producer is a node whose clients publish to a stream. It numbers their messages, and repeats unanswered ones to the
// next leader. The last chunk tells that leader which of them the stream has.
type Producer struct {
	ID     uint64
	Stored seqset.Ranges // numbers that are in this chunk or an earlier one, and may still be repeated
}

// ErrMalformed is the error for bytes that are not a chunk of a known format.
var ErrMalformed = errors.New("chunk: malformed")

// AppendHeader appends the encoding of h and producers.
func AppendHeader(b []byte, h *Header, producers []Producer) []byte {
	b = append(b, byte(h.Format))
	if h.Extended {
		b[len(b)-1] |= extended
	}
	if h.Transactions != (Transactions{}) {
		b[len(b)-1] |= transactional
	}
	b = amqp.AppendUvarints(b, h.Offset, uint64(h.Count), uint64(h.Time), h.Position, h.Size, uint64(h.Before))
	if h.Format == Stream {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(h.Entries)), uint64(h.CRC))
	}
	if h.Format == Kafka || h.Format == Compacted {
		b = binary.AppendUvarint(b, uint64(h.Unpacked))
	}
	if h.Extended {
		b = amqp.AppendUvarints(b, uint64(h.RecordTime), h.Start, h.Cut, h.Manifest, h.Gap)
	}
	if h.Transactions != (Transactions{}) {
		b = h.Transactions.appendTo(b)
	}
	for _, p := range producers {
		for _, r := range p.Stored {
			b = binary.BigEndian.AppendUint64(b, p.ID)
			b = binary.AppendUvarint(binary.AppendUvarint(b, r.From), r.To-r.From)
		}
	}
	return b
}

// ParseHeader decodes the Header in b without allocating. rest is for ParseProducers.
func ParseHeader(b []byte) (h Header, rest []byte, err error) {
	c := amqp.Cursor{Rest: b}
	format := c.Octet()
	h.Format, h.Extended, h.Offset = Format(format&^(extended|transactional)), format&extended != 0, c.Uvarint()
	count := c.Uvarint()
	h.Count, h.Time, h.Position, h.Size = uint32(count), int64(c.Uvarint()), c.Uvarint(), c.Uvarint()
	h.Before = uint32(c.Uvarint())
	if h.Format == Stream {
		h.Entries, h.CRC = uint16(c.Uvarint()), uint32(c.Uvarint())
	}
	if h.Format == Kafka || h.Format == Compacted {
		h.Unpacked = uint32(c.Uvarint())
	}
	if h.Extended {
		h.RecordTime, h.Start = int64(c.Uvarint()), c.Uvarint()
		h.Cut, h.Manifest, h.Gap = c.Uvarint(), c.Uvarint(), c.Uvarint()
	}
	if format&transactional != 0 {
		h.Transactions.parse(&c)
	}
	if c.Bad || h.Format < AMQP091 || h.Format > Manifest || h.Gap > h.Offset || count > MaxCount ||
		h.Unstable > h.End() {
		return Header{}, nil, ErrMalformed
	}
	return h, c.Rest, nil
}

// ParseProducers decodes the bytes that ParseHeader has left.
func ParseProducers(b []byte) (list []Producer, err error) {
	for c := (amqp.Cursor{Rest: b}); len(c.Rest) > 0; {
		raw, from, more := c.Take(8), c.Uvarint(), c.Uvarint()
		if c.Bad || from+more < from {
			return nil, ErrMalformed
		}
		if id := binary.BigEndian.Uint64(raw); len(list) == 0 || list[len(list)-1].ID != id {
			list = append(list, Producer{ID: id})
		}
		p := &list[len(list)-1]
		p.Stored = append(p.Stored, seqset.Range{From: from, To: from + more})
	}
	return list, nil
}

// An Entry is a message in Format AMQP091. Its parts are those of amqp.Message, as slices of the chunk.
type Entry struct{ Address, Header, Body []byte }

// Absent reports whether e only keeps the offset of a message that is compacted away, or could not be converted.
func (e *Entry) Absent() bool { return len(e.Header) == 0 }

// EntrySize returns the most bytes that AppendEntry appends for m.
func EntrySize(m *amqp.Message) int { return 3*binary.MaxVarintLen32 + m.Footprint() }

// AppendEntry appends m to the entries of a chunk.
func AppendEntry(b []byte, m *amqp.Message) []byte {
	b = binary.AppendUvarint(b, uint64(len(m.Address)))
	b = binary.AppendUvarint(b, uint64(len(m.Header)))
	b = binary.AppendUvarint(b, uint64(m.Size))
	return m.AppendBody(append(append(b, m.Address...), m.Header...))
}

// appendParts appends an entry.
func appendParts(b, address, header, body []byte) []byte {
	for _, part := range [...][]byte{address, header, body} {
		b = binary.AppendUvarint(b, uint64(len(part)))
	}
	return append(append(append(b, address...), header...), body...)
}

// Parse sets e to the first entry in b, and returns the entries after it. ok is false if b is empty or malformed.
func (e *Entry) Parse(b []byte) (rest []byte, ok bool) {
	c := amqp.Cursor{Rest: b}
	address, header, body := c.Uvarint(), c.Uvarint(), c.Uvarint()
	e.Address, e.Header, e.Body = c.Take(address), c.Take(header), c.Take(body)
	return c.Rest, !c.Bad
}
