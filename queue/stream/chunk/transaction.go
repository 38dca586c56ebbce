package chunk

import "github.com/warrenmq/warren/amqp"

// An Outcome is the state of a transaction.
type Outcome uint8

// The outcomes.
const (
	Undecided Outcome = iota
	Committed
	Aborted
)

// Transactions is the part of a Header that describes transactions. It needs versions.Kafka.
//
// The records of a transaction have chunks of their own, and a marker in a later chunk ends the transaction. A reader
// takes a transaction for committed if it is stable, and no chunk lists it as aborted. The chunks with such lists form
// a chain. So any copy can tell the outcome, for as long as it has the records.
type Transactions struct {
	// Transaction is the number of the first chunk of the transaction that this chunk belongs to; 0: none.
	Transaction uint64
	Marker      Outcome // Undecided unless the chunk is the transaction's marker
	// Unstable is the number of offsets from the oldest open transaction to the end of this chunk.
	Unstable uint64
	// ListsAborts says that the trailer has a TransactionRecord for each abort of this commit, up to this chunk. A
	// power cut may keep the end of a commit, and lose a marker at its beginning.
	ListsAborts bool
	LastList    uint64 // number of the last chunk of an earlier commit with ListsAborts; 0: none
}

// Stable returns the offset before which all transactions have ended, after this chunk.
func (h *Header) Stable() uint64 { return h.End() - h.Unstable }

const listsAborts = 4 // a bit in the encoding of Marker

func (t *Transactions) appendTo(b []byte) []byte {
	marker := uint64(t.Marker)
	if t.ListsAborts {
		marker |= listsAborts
	}
	return amqp.AppendUvarints(b, t.Transaction, marker, t.Unstable, t.LastList)
}

func (t *Transactions) parse(c *amqp.Cursor) {
	t.Transaction = c.Uvarint()
	marker := c.Uvarint()
	t.Marker, t.ListsAborts = Outcome(marker&(listsAborts-1)), marker&listsAborts != 0
	t.Unstable, t.LastList = c.Uvarint(), c.Uvarint()
}

// A TransactionRecord is the state of a transaction in one stream. The TransactionRecords are among the tracking
// records of a Trailer. A snapshot has those of the open transactions.
type TransactionRecord struct {
	ID      uint64 // given by the transaction's coordinator
	Outcome Outcome
	Chunk   uint64 // see Transactions.Transaction
	Offset  uint64 // of the first record

	// Those of the record batches, for the marker.
	Producer uint64
	Epoch    uint16
}

// transactionState is the first byte of a TransactionRecord. It takes the place of a TrackingRecord's Kind.
const transactionState Kind = 6

// AppendTransactionRecord appends the encoding of r.
func AppendTransactionRecord(b []byte, r *TransactionRecord) []byte {
	return amqp.AppendUvarints(append(b, byte(transactionState), byte(r.Outcome)),
		r.ID, r.Chunk, r.Offset, r.Producer, uint64(r.Epoch))
}

// ParseTransactionRecord is like ParseTracking. ok is also false if b begins with another kind of record.
func ParseTransactionRecord(b []byte) (r TransactionRecord, rest []byte, ok bool) {
	c := amqp.Cursor{Rest: b}
	if Kind(c.Octet()) != transactionState {
		return r, b, false
	}
	r.Outcome, r.ID, r.Chunk, r.Offset = Outcome(c.Octet()), c.Uvarint(), c.Uvarint(), c.Uvarint()
	r.Producer, r.Epoch = c.Uvarint(), uint16(c.Uvarint())
	return r, c.Rest, !c.Bad
}
