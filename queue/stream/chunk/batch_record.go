package chunk

import (
	"github.com/warrenmq/warren/amqp"
)

// A BatchRecord says at which offset a record batch is stored, so that a repeat of the batch gets the same answer. The
// BatchRecords are among the tracking records of a Trailer.
type BatchRecord struct {
	// Idempotent says that ID is the id of a Kafka producer. Otherwise ID is that of a Producer, a node.
	Idempotent bool
	ID         uint64
	Number     uint64 // the sequence number of the first record, or the node's number for the publish
	Offset     uint64

	// Only if Idempotent.

	Owner uint64 // hash of the producer's user
	Epoch uint16
	Count uint32 // records
	Time  int64  // when the batch was stored, Unix milliseconds
}

// The first byte of a BatchRecord. It takes the place of a TrackingRecord's Kind.
const (
	idempotentBatch Kind = 4
	forwardedBatch  Kind = 5
)

// AppendBatchRecord appends the encoding of r.
func AppendBatchRecord(b []byte, r *BatchRecord) []byte {
	kind, fields := forwardedBatch, [...]uint64{
		r.ID, r.Number, r.Offset, r.Owner, uint64(r.Epoch), uint64(r.Count), uint64(r.Time),
	}
	used := fields[:3]
	if r.Idempotent {
		kind, used = idempotentBatch, fields[:]
	}
	return amqp.AppendUvarints(append(b, byte(kind)), used...)
}

// ParseBatchRecord is like ParseTracking. ok is also false if b begins with a TrackingRecord.
func ParseBatchRecord(b []byte) (r BatchRecord, rest []byte, ok bool) {
	c := amqp.Cursor{Rest: b}
	kind := Kind(c.Octet())
	if kind != idempotentBatch && kind != forwardedBatch {
		return r, b, false
	}
	r.Idempotent, r.ID, r.Number, r.Offset = kind == idempotentBatch, c.Uvarint(), c.Uvarint(), c.Uvarint()
	if r.Idempotent {
		r.Owner, r.Epoch, r.Count, r.Time = c.Uvarint(), uint16(c.Uvarint()), uint32(c.Uvarint()), int64(c.Uvarint())
	}
	return r, c.Rest, !c.Bad
}
