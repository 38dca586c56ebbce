// Package recordbatch reads and writes Kafka's record batches of format 2 ("magic 2"), which streams store as they
// came. Source: Apache Kafka's documentation, section 5.3 "Message Format".
//
// The Kafka listener checks batches, and package chunk converts them. This package knows neither requests nor logs.
package recordbatch

import (
	"encoding/binary"
	"hash/crc32"
)

// A Batch is one whole record batch. Its methods need at least HeaderSize bytes, which Cut ensures.
type Batch []byte

// The places of the header's fields, in bytes.
const (
	atLength      = 8
	atLeaderEpoch = 12
	atMagic       = 16
	atCRC         = 17
	atAttributes  = 21 // the CRC covers everything from here on
	atLastDelta   = 23
	atFirstTime   = 27
	atMaxTime     = 35
	atProducerID  = 43
	atEpoch       = 51
	atSequence    = 53
	atCount       = 57

	// HeaderSize is the size of a batch without its records, in bytes.
	HeaderSize = 61
)

// The bits of the attributes.
const (
	compressionMask = 7
	logAppendTime   = 1 << 3
	transactional   = 1 << 4
	control         = 1 << 5
	deleteHorizon   = 1 << 6
)

const magic = 2

var (
	be         = binary.BigEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// Cut returns the first batch in b, and the bytes after it. ok is false if b is empty or ends too early.
func Cut(b []byte) (batch Batch, rest []byte, ok bool) {
	if len(b) < HeaderSize {
		return nil, nil, false
	}
	size := atLeaderEpoch + uint64(be.Uint32(b[atLength:]))
	if size < HeaderSize || size > uint64(len(b)) {
		return nil, nil, false
	}
	return Batch(b[:size:size]), b[size:], true
}

// Offset returns the base offset, to which each record's Delta is added.
func (b Batch) Offset() uint64 { return be.Uint64(b) }

// End returns the offset after the batch. After a compaction the batch's last record may be earlier.
func (b Batch) End() uint64 { return b.Offset() + uint64(be.Uint32(b[atLastDelta:])) + 1 }

// Count returns the number of records, as the batch declares it.
func (b Batch) Count() int { return int(int32(be.Uint32(b[atCount:]))) }

// MaxTime returns the highest time of the records, in Unix milliseconds.
func (b Batch) MaxTime() int64 { return int64(be.Uint64(b[atMaxTime:])) }

// Producer returns the fields of an idempotent producer. id is negative for any other producer.
func (b Batch) Producer() (id int64, epoch int16, sequence int32) {
	return int64(be.Uint64(b[atProducerID:])), int16(be.Uint16(b[atEpoch:])), int32(be.Uint32(b[atSequence:]))
}

func (b Batch) attributes() uint16 { return be.Uint16(b[atAttributes:]) }

// copied is the sequence number of a batch that KeepsOffsets. It is Warren's own.
const copied = -0x57617272

// SpanMax is the most offsets of a batch that KeepsOffsets.
const SpanMax = 1 << 16

// KeepsOffsets reports whether the batch is a copy from another broker. Such a batch has no producer, has its offsets
// already, and may lack the records for any of them.
func (b Batch) KeepsOffsets() bool {
	id, _, sequence := b.Producer()
	return id < 0 && sequence == copied
}

// IsControl reports whether the batch is a marker.
func (b Batch) IsControl() bool { return b.attributes()&control != 0 }

// IsTransactional reports whether the batch belongs to a transaction.
func (b Batch) IsTransactional() bool { return b.attributes()&transactional != 0 }

// IsCompressed reports whether the records are compressed.
func (b Batch) IsCompressed() bool { return b.compression() != 0 }

func (b Batch) compression() compression { return compression(b.attributes() & compressionMask) }

// Place sets the base offset, and clears the leader epoch. Neither field is covered by the CRC.
func (b Batch) Place(offset uint64) {
	be.PutUint64(b, offset)
	be.PutUint32(b[atLeaderEpoch:], 1<<32-1)
}

// SetAppendTime gives all records the broker's time, in Unix milliseconds: Kafka's LogAppendTime.
func (b Batch) SetAppendTime(now int64) { b.setTime(b.attributes()|logAppendTime, now) }

// SetCreateTime makes the records' own times count. highest is Summary.MaxTime, which some clients leave out.
func (b Batch) SetCreateTime(highest int64) { b.setTime(b.attributes()&^logAppendTime, highest) }

func (b Batch) setTime(attributes uint16, highest int64) {
	if attributes != b.attributes() || highest != b.MaxTime() {
		be.PutUint16(b[atAttributes:], attributes)
		be.PutUint64(b[atMaxTime:], uint64(highest))
		b.seal()
	}
}

func (b Batch) checksum() uint32 { return crc32.Checksum(b[atAttributes:], castagnoli) }

// seal sets the length and the CRC.
func (b Batch) seal() {
	be.PutUint32(b[atLength:], uint32(len(b)-atLeaderEpoch))
	be.PutUint32(b[atCRC:], b.checksum())
}
