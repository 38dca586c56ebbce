package chunk

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sort"

	"github.com/warrenmq/warren/amqp"
)

// A Trailer is the part of a chunk that no client gets. The zero Trailer is stored as no bytes in Format AMQP091.
type Trailer struct {
	Filter Filter
	// Back is the number of chunks back to the last snapshot: a chunk whose Tracking has all of the stream's records.
	// If Back is 0 this chunk is one; otherwise its Tracking has only the changed records.
	Back     uint64
	Tracking []byte // see ParseTracking
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// AppendTrailer appends the encoding of t, for a chunk with the encoded header.
//
// It has a checksum of both. The log's own covers the entries too, and so cannot be checked if they go from the file to
// a socket without being read.
func AppendTrailer(b, header []byte, t *Trailer) []byte {
	if Format(header[0]) == AMQP091 && len(t.Filter)+len(t.Tracking) == 0 && t.Back == 0 {
		return b
	}
	at := len(b)
	b = append(binary.AppendUvarint(b, uint64(len(t.Filter))), t.Filter...)
	b = append(binary.AppendUvarint(b, t.Back), t.Tracking...)
	return binary.BigEndian.AppendUint32(b, checksum(header, b[at:]))
}

func checksum(header, trailer []byte) uint32 {
	return crc32.Update(crc32.Checksum(header, castagnoli), castagnoli, trailer)
}

// ParseTrailer decodes and checks the Trailer in b, of a chunk with the encoded header. Its parts are slices of b.
func ParseTrailer(header, b []byte) (t Trailer, err error) {
	if len(b) == 0 && len(header) > 0 && Format(header[0]) == AMQP091 {
		return t, nil
	}
	end := len(b) - crc32.Size
	if end < 0 || binary.BigEndian.Uint32(b[end:]) != checksum(header, b[:end]) {
		return t, ErrMalformed
	}
	c := amqp.Cursor{Rest: b[:end]}
	t.Filter = c.Take(c.Uvarint())
	t.Back = c.Uvarint()
	if c.Bad || len(t.Filter)%hashSize != 0 {
		return Trailer{}, ErrMalformed
	}
	t.Tracking = c.Rest
	return t, nil
}

// A Filter is the set of filter values of a chunk in Format Stream, as ascending hashes of four bytes each. It is empty
// if no message has a value.
//
// RabbitMQ has a Bloom filter of 16 to 255 bytes instead, which matches almost anything in a chunk with many values.
type Filter []byte

const hashSize = 4

// Unfiltered is the Hash of a message without a filter value.
const Unfiltered = 0

// Hash returns the hash of a filter value. An empty value counts as none.
func Hash(value []byte) uint32 {
	if len(value) == 0 {
		return Unfiltered
	}
	return max(crc32.Checksum(value, castagnoli), 1)
}

// NewFilter returns the Filter for the hashes of all messages of a chunk. It reorders hashes.
func NewFilter(hashes []uint32) (f Filter) {
	slices.Sort(hashes)
	hashes = slices.Compact(hashes)
	if len(hashes) == 1 && hashes[0] == Unfiltered {
		return nil
	}
	for _, h := range hashes {
		f = binary.BigEndian.AppendUint32(f, h)
	}
	return f
}

// Has reports whether a message of the chunk has a filter value with the given hash.
func (f Filter) Has(hash uint32) bool {
	if len(f) == 0 {
		return hash == Unfiltered
	}
	at := func(i int) uint32 { return binary.BigEndian.Uint32(f[i*hashSize:]) }
	n := len(f) / hashSize
	i := sort.Search(n, func(i int) bool { return at(i) >= hash })
	return i < n && at(i) == hash
}

// HasAny reports whether f has any of the hashes in sorted. It walks the shorter list and searches the longer one, so a
// reader with many values costs no more than the size of the chunk.
func (f Filter) HasAny(sorted []uint32) bool {
	if len(f) == 0 {
		_, found := slices.BinarySearch(sorted, Unfiltered)
		return found
	}
	if len(sorted) <= len(f)/hashSize {
		return slices.ContainsFunc(sorted, f.Has)
	}
	for ; len(f) >= hashSize; f = f[hashSize:] {
		if _, found := slices.BinarySearch(sorted, binary.BigEndian.Uint32(f)); found {
			return true
		}
	}
	return false
}

// A TrackingRecord is a stored offset or a publisher's sequence number. A stream keeps it under a name that a client
// has chosen.
type TrackingRecord struct {
	Key
	Value uint64
}

// A Key identifies a TrackingRecord.
type Key struct {
	Kind      Kind
	Reference string // at most 255 bytes
	Owner     string // user whose record it is, at most 255 bytes; "": it is shared
}

// A Kind is the meaning of a TrackingRecord.
type Kind uint8

// The kinds of tracking records.
const (
	Sequence Kind = 1 // highest publishing id of a named publisher
	Offset   Kind = 2 // offset that a consumer has stored
	Begun    Kind = 3 // a group has begun at offset 0, so it had no earlier offset to store; the value is 0
)

// owned is a bit in the encoding of a Kind: the Owner follows the Reference.
const owned = 0x80

// AppendTracking appends the encoding of m.
func AppendTracking(b []byte, m TrackingRecord) []byte {
	at := len(b)
	b = append(append(b, byte(m.Kind), byte(len(m.Reference))), m.Reference...)
	if m.Owner != "" {
		b[at] |= owned
		b = append(append(b, byte(len(m.Owner))), m.Owner...)
	}
	return binary.AppendUvarint(b, m.Value)
}

// ParseTracking decodes the first TrackingRecord in b, and returns the tracking records after it. ok is false if b is
// empty or malformed.
func ParseTracking(b []byte) (m TrackingRecord, rest []byte, ok bool) {
	c := amqp.Cursor{Rest: b}
	kind := c.Octet()
	m.Kind = Kind(kind &^ owned)
	m.Reference = string(c.Take(uint64(c.Octet())))
	if kind&owned != 0 {
		m.Owner = string(c.Take(uint64(c.Octet())))
	}
	m.Value = c.Uvarint()
	return m, c.Rest, !c.Bad
}

// EachRecord passes each record in b, a Trailer's Tracking, to the function for its kind, unless that is nil. The
// result is the rest of b that is no record.
func EachRecord(
	b []byte, batch func(BatchRecord), tracking func(TrackingRecord), transaction func(TransactionRecord),
) []byte {
	for take(&b, ParseBatchRecord, batch) || take(&b, ParseTransactionRecord, transaction) ||
		take(&b, ParseTracking, tracking) {
	}
	return b
}

// take passes the first record of b to f and removes it from b, if parse accepts it.
func take[R any](b *[]byte, parse func([]byte) (R, []byte, bool), f func(R)) bool {
	r, rest, ok := parse(*b)
	if ok && f != nil {
		f(r)
	}
	if ok {
		*b = rest
	}
	return ok
}
