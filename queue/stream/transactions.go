package stream

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// This file is the leader's part of transactions; visibility.go has that of the readers. A stream knows a transaction
// by an id that is never used again. Its first batch opens it, and EndTransaction ends it. The stream decides nothing:
// it asks the Coordinator about a transaction that stays open. That covers a batch that has come after its marker, and
// a stream from a backup.

// A Coordinator is an Owner that knows the outcomes of transactions.
type Coordinator interface {
	// Outcome returns the outcome of a transaction for the stream q. A transaction that nobody knows is aborted. While
	// nobody can tell, it is undecided. Outcome may block.
	Outcome(q *queue.Queue, transaction uint64) chunk.Outcome
}

// The Refusals of a RecordBatch in a transaction.
const (
	NoRoomForTransaction queue.Refusal = 103 // the stream has TransactionsMax open transactions
	BrokenTransaction    queue.Refusal = 104 // the stream cannot recognise its repeats, so it has to be aborted
)

const (
	// TransactionsMax is the most open transactions of a stream.
	TransactionsMax = 4096
	// transactionBytes is the approximate size of a transaction in a snapshot.
	transactionBytes = 40
	// inquireEvery is how often the leader asks about an open transaction, in milliseconds.
	inquireEvery = 5000
)

// transactions is the writer's state of transactions.
type transactions struct {
	byID   map[uint64]*transaction // open after all pending chunks
	open   []*transaction          // open after the appended chunks, the oldest first
	aborts []byte                  // the records of the aborts in the chunks of writer.inFlight

	inquiring   bool   // a goroutine asks the Coordinator
	inquireAt   int64  // 0: no inquiry is planned
	inquireUpTo uint64 // it is about the transactions that have begun by this chunk
}

// A transaction is open, or has its marker in a pending chunk. Chunk is 0 until its first chunk is appended.
type transaction struct {
	chunk.TransactionRecord
	broken bool
}

// admit returns the verdict on a new batch of a transaction.
func (ts *transactions) admit(id uint64) verdict {
	switch t := ts.byID[id]; {
	case t == nil && len(ts.byID) >= TransactionsMax:
		return verdict(NoRoomForTransaction)
	case t != nil && t.broken:
		return verdict(BrokenTransaction)
	}
	return accepted
}

// of returns the transaction of an accepted batch, and opens it if necessary; nil if the batch has none.
func (ts *transactions) of(b *RecordBatch) *transaction {
	if b.Transaction != 0 && ts.byID[b.Transaction] == nil {
		producer, epoch, _ := b.Batch.Producer()
		container.Put(&ts.byID, b.Transaction, &transaction{
			TransactionRecord: chunk.TransactionRecord{ID: b.Transaction, Producer: uint64(producer),
				Epoch: uint16(epoch)},
		})
	}
	return ts.byID[b.Transaction]
}

// EndTransaction appends the marker of a transaction, unless that is not open in this stream. It waits for the commit,
// and may be repeated. No alarm and no quota holds it up. The cluster version must include versions.Kafka. The error is
// that of ctx, or an error for the client.
func (st *Stream) EndTransaction(ctx context.Context, id uint64, commit bool) error {
	if commit {
		return st.confirmed(st.await(ctx, opCommit, id))
	}
	return st.confirmed(st.await(ctx, opAbort, id))
}

// addMarker returns the waiting chunk with the marker of an open transaction.
func (w *writer) addMarker(t *transaction, commit bool) *pendingChunk {
	delete(w.tracking.transactions.byID, t.ID)
	now := clock.Millis()
	marker := recordbatch.Marker(int64(t.Producer), int16(t.Epoch), commit, now)
	pc := &pendingChunk{buf: amqp.TightBuffer(len(marker)), transaction: t, published: true}
	pc.Format, pc.Count, pc.Unpacked, pc.Marker = chunk.Kafka, 1, uint32(len(marker)), chunk.Aborted
	if commit {
		pc.Marker = chunk.Committed
	}
	pc.data = append(pc.buf.Bytes()[:0], marker...)
	w.enqueue(pc)
	w.charge(pc, len(marker))
	return pc
}

// place applies pc, which has its number and its offsets, and sets its chunk.Transactions. newest is the last committed
// chunk.
func (ts *transactions) place(pc *pendingChunk, newest *chunkHeader) {
	if pc.Before == 0 {
		ts.aborts = nil
	}
	if t := pc.transaction; t != nil {
		if t.Chunk == 0 {
			t.Chunk, t.Offset, ts.open = pc.seq, pc.Offset, append(ts.open, t)
		}
		pc.Transaction, t.Outcome = t.Chunk, pc.Marker
		if pc.Marker != chunk.Undecided {
			recordbatch.Batch(pc.data).Place(pc.Offset)
			ts.open = slices.DeleteFunc(ts.open, func(o *transaction) bool { return o == t })
		}
		if pc.Marker == chunk.Aborted {
			ts.aborts = chunk.AppendTransactionRecord(ts.aborts, &t.TransactionRecord)
		}
	}
	pc.Unstable = pc.End() - ts.stable(pc.End())
	pc.ListsAborts, pc.LastList = ts.aborts != nil, newest.lastList()
}

// stable returns the stable offset of a stream that ends at an offset.
func (ts *transactions) stable(end uint64) uint64 {
	if len(ts.open) == 0 {
		return end
	}
	return min(ts.open[0].Offset, end)
}

// lastList returns the number of the last chunk up to h that lists aborts; 0 if there is none.
func (h *chunkHeader) lastList() uint64 {
	if h.ListsAborts {
		return h.seq
	}
	return h.LastList
}

// appendRecords appends the records for the trailer of pc, after place.
func (ts *transactions) appendRecords(to []byte, pc *pendingChunk, snapshot bool) []byte {
	for i := 0; snapshot && i < len(ts.open); i++ {
		to = chunk.AppendTransactionRecord(to, &ts.open[i].TransactionRecord)
	}
	if t := pc.transaction; t != nil && pc.Marker != chunk.Aborted {
		to = chunk.AppendTransactionRecord(to, &t.TransactionRecord)
	}
	return append(to, ts.aborts...)
}

// takeBack opens the transactions again whose markers the log has refused. No chunk may be waiting. A transaction whose
// first chunk is refused stays open, and may begin at next, the first offset that is not committed.
func (ts *transactions) takeBack(refused []*pendingChunk, next uint64) {
	for _, pc := range refused {
		if pc.Marker != chunk.Undecided {
			pc.transaction.Outcome, ts.open = chunk.Undecided, append(ts.open, pc.transaction)
		}
	}
	for _, t := range ts.open {
		t.Offset = min(t.Offset, next)
	}
	ts.index()
}

// index sorts open, and makes byID the same.
func (ts *transactions) index() {
	slices.SortFunc(ts.open, func(a, b *transaction) int { return cmp.Compare(a.Chunk, b.Chunk) })
	ts.byID = nil
	for _, t := range ts.open {
		container.Put(&ts.byID, t.ID, t)
	}
}

// replay applies a record of the log to byID. Call recovered after the last record.
func (ts *transactions) replay(r chunk.TransactionRecord) {
	if r.Outcome == chunk.Undecided {
		container.Put(&ts.byID, r.ID, &transaction{TransactionRecord: r})
	} else if t := ts.byID[r.ID]; t != nil && t.Chunk == r.Chunk {
		delete(ts.byID, r.ID)
	}
}

// recovered ends the replay. Readers may have passed the stable offset, so no earlier transaction is open, even if its
// marker is lost.
func (ts *transactions) recovered(stable uint64) {
	for _, t := range ts.byID {
		if t.Offset >= stable {
			ts.open = append(ts.open, t)
		}
	}
	ts.index()
}

// breakAll refuses further batches of the open transactions. A repeat would otherwise be committed twice.
func (ts *transactions) breakAll() {
	for _, t := range ts.byID {
		t.broken = true
	}
}

// inquire asks the Coordinator about the transactions that have been open for a while, or plans that.
func (st *Stream) inquire(now int64) {
	w, ts := &st.writer, &st.writer.tracking.transactions
	coordinator, ok := st.owner.(Coordinator)
	if len(ts.open) == 0 || ts.inquiring || !ok || st.host.Halted() {
		ts.inquireAt = 0
		return
	}
	if ts.inquireAt == 0 {
		ts.inquireAt, ts.inquireUpTo = now+inquireEvery, w.seq
	}
	if !clock.Elapsed(now, ts.inquireAt, inquireEvery) {
		w.checkAt = clock.Sooner(w.checkAt, ts.inquireAt)
		return
	}
	var ids []uint64
	for i := 0; i < len(ts.open) && ts.open[i].Chunk <= ts.inquireUpTo; i++ {
		ids = append(ids, ts.open[i].ID)
	}
	rand.Shuffle(len(ids), func(i, k int) { ids[i], ids[k] = ids[k], ids[i] }) // the time may not suffice for all
	ts.inquiring = true
	term := st.host.Term()
	go func() { // ends with the answers, or soon after the timeout
		ctx, cancel := context.WithTimeout(context.Background(), queue.LeaderTimeout*time.Millisecond)
		defer cancel()
		for i := 0; i < len(ids) && ctx.Err() == nil; i++ {
			if outcome := coordinator.Outcome(st.host.Queue(), ids[i]); outcome != chunk.Undecided {
				_ = st.EndTransaction(ctx, ids[i], outcome == chunk.Committed) // or else at the next inquiry
			}
		}
		st.host.Post(func(int64) {
			if st.leadsIn(term) {
				ts.inquiring, ts.inquireAt = false, 0
			}
		}, nil)
	}()
}
