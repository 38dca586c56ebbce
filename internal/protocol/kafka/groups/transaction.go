package groups

import (
	"cmp"
	"math"
	"slices"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// This file is the state machine of a transactional id, in version 1 of the protocol. Sources: KIP-98, KIP-360,
// KIP-447.
//
//	          add              commit                  all markers are written
//	Empty ─────────► Ongoing ─────────► PrepareCommit ─────────────────────────► CompleteCommit ─► as from Empty
//	                    └─────────────► PrepareAbort ──────────────────────────► CompleteAbort ──► as from Empty
//	                abort, the timeout, or a new producer

// The states of a transactional id, besides Empty.
const (
	Ongoing        State = "Ongoing"
	PrepareCommit  State = "PrepareCommit"
	PrepareAbort   State = "PrepareAbort"
	CompleteCommit State = "CompleteCommit"
	CompleteAbort  State = "CompleteAbort"
)

// A Transaction is the state of a transactional id, with its open or last transaction. It is also the record in the
// log. Its slices are immutable.
type Transaction struct {
	ID      string
	Creator string `json:",omitempty"` // the user of the last InitProducer
	State   State  `json:",omitempty"` // "" if the id is unknown; such a record deletes it
	Version uint64 `json:",omitempty"` // counts the changes, apart from the step to Complete
	Changed int64  `json:",omitempty"` // when the last one was

	Producer      int64
	Epoch         int16
	PreviousEpoch int16 // whose producer may still ask for Epoch; -1: none
	Timeout       int32 // milliseconds

	Number  uint64         `json:",omitempty"` // by which the streams know the transaction; random
	Began   int64          `json:",omitempty"`
	Streams []Offset       `json:",omitempty"` // without Next; ascending by Number
	Offsets []GroupOffsets `json:",omitempty"` // not in a description
}

// GroupOffsets are the offsets that a transaction commits for a group.
type GroupOffsets struct {
	Group   string
	Caller  Caller
	Offsets []Offset
}

// A TransactionRequest is the part of a Request that concerns a transactional id.
type TransactionRequest struct {
	ID string
	// Trusted says that the caller may use the id even if it belongs to another user.
	Trusted bool `json:",omitempty"`

	Producer int64
	Epoch    int16
	Timeout  int32    `json:",omitempty"`
	Commit   bool     `json:",omitempty"`
	Streams  []Offset `json:",omitempty"`

	Version uint64 `json:",omitempty"` // that a write expects
	Number  uint64 `json:",omitempty"` // of the transaction. For a write: random, for a new transaction or producer
}

// epochFenced is an epoch that no producer has. The next producer gets a new id.
const epochFenced = math.MaxInt16

// Outcome returns the outcome of the open or last transaction.
func (t *Transaction) Outcome() chunk.Outcome {
	switch t.State {
	case Ongoing:
		return chunk.Undecided
	case PrepareCommit, CompleteCommit:
		return chunk.Committed
	}
	return chunk.Aborted
}

// needsMarkers reports whether some streams may still lack the marker of a decided transaction.
func (t *Transaction) needsMarkers() bool { return t.State == PrepareCommit || t.State == PrepareAbort }

// IsOpen reports whether t may hold readers back.
func (t *Transaction) IsOpen() bool { return t.State == Ongoing || t.needsMarkers() }

// isOverdue reports whether the time of the transaction is over, or the clock was set back by more than a minute.
func (t *Transaction) isOverdue(now int64) bool {
	return clock.Elapsed(now, t.Began+int64(t.Timeout), int64(t.Timeout)+60_000)
}

func byNumber(a, b Offset) int { return cmp.Compare(a.Number, b.Number) }

// Has reports whether the transaction has the stream with a number.
func (t *Transaction) Has(stream uint64) bool {
	_, found := slices.BinarySearchFunc(t.Streams, Offset{Number: stream}, byNumber)
	return found
}

// Check returns an error code unless a producer may use t.
func (t *Transaction) Check(producer int64, epoch int16) Code {
	switch {
	case t.State == "" || producer != t.Producer:
		return UnknownProducer
	case epoch != t.Epoch || epoch == epochFenced:
		return ProducerFenced
	}
	return OK
}

// after returns t after a write. The Version stays the same if the write changes nothing. The node of a client calls
// it too, with a description.
func (t Transaction) after(now int64, r *Request) (_ Transaction, code Code) {
	q := r.Transaction
	if r.Operation != InitProducer && r.Operation != AbortTransaction {
		code = t.Check(q.Producer, q.Epoch)
	}
	var changed bool
	switch {
	case code != OK:
	case r.Operation == EndTransaction:
		changed, code = t.end(q.Commit)
	case t.needsMarkers():
		code = Concurrent
	case r.Operation == InitProducer:
		changed, code = t.init(q)
		t.Creator = r.Caller.User
	case r.Operation == AddStreams:
		changed = t.add(now, q)
	case t.State != Ongoing:
		code = InvalidTransactionState
	case r.Operation == AbortTransaction:
		t.fence()
		changed = true
	default:
		t.addOffsets(r)
		changed = true
	}
	if changed {
		t.Version, t.Changed = t.Version+1, now
	}
	return t, code
}

// init gives the id a new producer, or a new epoch to its producer.
func (t *Transaction) init(q *TransactionRequest) (changed bool, _ Code) {
	previous := q.Epoch
	switch {
	case t.State == "" || q.Producer < 0:
		previous = -1
	case q.Producer == t.Producer && q.Epoch >= 0 && q.Epoch == t.PreviousEpoch && t.Epoch != epochFenced:
		return false, OK // it has missed the response, or its transaction has timed out
	case t.Check(q.Producer, q.Epoch) != OK:
		return false, ProducerFenced
	}
	if t.State == "" || t.Epoch >= epochFenced-1 {
		t.Producer, t.Epoch, t.PreviousEpoch = int64(q.Number>>1), 0, -1
	} else {
		t.Epoch, t.PreviousEpoch = t.Epoch+1, previous
	}
	t.Timeout, t.Offsets = q.Timeout, nil
	if t.State == Ongoing {
		t.State = PrepareAbort
	} else {
		t.State, t.Number, t.Began, t.Streams = Empty, 0, 0, nil
	}
	return true, OK
}

// add begins a transaction unless one is open, and adds streams to it.
func (t *Transaction) add(now int64, q *TransactionRequest) (changed bool) {
	if t.State != Ongoing {
		t.State, t.Number, t.Began, t.Streams, t.Offsets, changed = Ongoing, q.Number, now, nil, nil, true
	}
	missing := slices.DeleteFunc(slices.Clone(q.Streams), func(s Offset) bool { return t.Has(s.Number) })
	t.Streams = merged(t.Streams, missing)
	return changed || len(missing) > 0
}

// merged returns the elements of both lists, ascending by Number. Of the same Number it has only the last.
func merged(old, more []Offset) []Offset {
	all := slices.Concat(old, more)
	slices.Reverse(all)
	slices.SortStableFunc(all, byNumber)
	return slices.CompactFunc(all, func(a, b Offset) bool { return a.Number == b.Number })
}

func (t *Transaction) addOffsets(r *Request) {
	t.Offsets = slices.Clone(t.Offsets)
	i := slices.IndexFunc(t.Offsets, func(g GroupOffsets) bool { return g.Group == r.Group })
	if i < 0 {
		i, t.Offsets = len(t.Offsets), append(t.Offsets, GroupOffsets{})
	}
	t.Offsets[i] = GroupOffsets{r.Group, r.Caller, merged(t.Offsets[i].Offsets, r.Offsets)}
}

// end decides the transaction. A decision may be repeated.
func (t *Transaction) end(commit bool) (changed bool, _ Code) {
	switch {
	case t.State == Ongoing && commit:
		t.State = PrepareCommit
	case t.State == Ongoing:
		t.State, t.Offsets = PrepareAbort, nil
	case t.State == Empty || commit != (t.Outcome() == chunk.Committed):
		return false, InvalidTransactionState
	default:
		return false, OK
	}
	return true, OK
}

// fence aborts the open transaction without its producer, which must not take later records for a part of it.
func (t *Transaction) fence() {
	t.State, t.Offsets, t.PreviousEpoch, t.Epoch = PrepareAbort, nil, t.Epoch, min(t.Epoch, epochFenced-1)+1
}

// complete notes that all streams have the marker.
func (t *Transaction) complete() {
	switch t.State {
	case PrepareCommit:
		t.State = CompleteCommit
	case PrepareAbort:
		t.State = CompleteAbort
	}
}

// transactionOverhead is the approximate memory of a transactional id, besides its names and lists, in bytes.
const transactionOverhead = 512

func (t *Transaction) memory() int64 {
	if t.State == "" {
		return 0
	}
	n := transactionOverhead + int64(len(t.ID)+len(t.Creator))
	for i := range t.Streams {
		n += t.Streams[i].memory()
	}
	for _, g := range t.Offsets {
		n += groupOverhead + int64(len(g.Group)+len(g.Caller.User))
		for i := range g.Offsets {
			n += g.Offsets[i].memory()
		}
	}
	return n
}
