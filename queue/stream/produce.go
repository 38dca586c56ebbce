package stream

import (
	"context"
	"encoding/binary"

	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// A RecordBatch is one partition's part of a Produce request of Kafka. It goes into one chunk, and has one answer.
type RecordBatch struct {
	Batch    recordbatch.Batch // it must have passed recordbatch.Check, and have at most chunk.MaxCount records
	Unpacked int               // see recordbatch.Summary
	// User is the TrackingOwner of the producer. Each user has producer ids of their own. Readers see the ids, and
	// could otherwise make the stream take a producer's next batches for duplicates.
	User string
	// Strict says that an earlier batch of the producer may have been refused. A producer that the stream does not know
	// must then begin with the sequence number 0, or this batch would overtake the repeat of that batch.
	Strict bool
	// Transaction is the id of the batch's transaction, whose producer must be idempotent; 0: none.
	Transaction uint64
}

// The Refusals of a RecordBatch from an idempotent producer. OutOfOrder is also for a batch that cannot keep its
// offsets.
const (
	OutOfOrder queue.Refusal = 101 // its sequence number neither follows nor repeats the producer's last batches
	OldEpoch   queue.Refusal = 102 // the producer has used a higher epoch
)

// Produce returns the event for b, whose Batch lies in buf. The parameters are as for Publish. from gets the offset of
// the first record as the result. A repeat of one of the producer's last five batches is confirmed with the offset
// that the batch has. The cluster version must include versions.Kafka.
func (e *CommandEncoder) Produce(buf *amqp.Buffer, b *RecordBatch, from queue.ResultHandler, seq uint64) queue.Event {
	op := opProduce
	if b.Strict {
		op |= opFollows
	}
	var transaction []byte
	if b.Transaction != 0 {
		transaction = binary.AppendUvarint(nil, b.Transaction)
	}
	m := e.wrap(buf, op, uint64(b.Unpacked), queue.Tracker{User: b.User}, string(transaction), b.Batch)
	return queue.PublishCommand(m, from, seq)
}

// A pendingBatch is a record batch that waits for the outcome of a chunk.
type pendingBatch struct {
	chunk.BatchRecord // until the chunk is appended, Offset counts from the chunk's beginning
	verdict           verdict
}

// isRecorded reports whether the chunk's trailer has the BatchRecord.
func (b *pendingBatch) isRecorded() bool { return b.verdict == accepted && (b.Idempotent || b.ID != 0) }

// isIdempotent reports whether a publish is a batch of an idempotent producer. If a node repeats such a batch to a new
// leader, the producer's sequence numbers decide again. The node's numbers do not tell a stored batch from a refusal.
func isIdempotent(m *amqp.Message, r *publishRun) bool {
	if !r.reply.IsCommand() || parseCommand(m).op&opProduce == 0 {
		return false
	}
	id, _, _ := recordbatch.Batch(m.Body).Producer()
	return id >= 0
}

// addBatch handles the command for b, which is borrowed. It returns the chunk to which the caller must add r; nil if r
// is answered or added.
func (st *Stream) addBatch(b RecordBatch, r *publishRun, out *queue.Effects) *pendingChunk {
	w, records, count := &st.writer, &st.writer.tracking.batches, b.Batch.Count()
	p := pendingBatch{ID: r.producer, Number: r.number}
	if id, epoch, sequence := b.Batch.Producer(); id >= 0 {
		p.BatchRecord = chunk.BatchRecord{
			Idempotent: true, ID: uint64(id), Number: uint64(sequence), Owner: xxh3.HashString(b.User),
			Epoch: uint16(epoch), Count: uint32(count), Time: clock.Millis(),
		}
		p.verdict = records.judge(&p.BatchRecord, b.Strict)
	}
	if b.Batch.KeepsOffsets() && !w.continuesAt(b.Batch.Offset()) {
		p.verdict = verdict(OutOfOrder)
	}
	if p.verdict == accepted && b.Transaction != 0 {
		p.verdict = w.tracking.transactions.admit(b.Transaction)
	}
	var pc *pendingChunk
	if p.verdict == accepted {
		pc = st.addRecords(b, &p)
		records.admit(&p.BatchRecord, pc)
	} else {
		pc = w.barrier(st.host.Mode())
	}
	if pc == nil {
		st.answerBatch(&p, r, true, out)
		return nil
	}
	w.awaitBatch(pc, &p, r)
	return pc
}

// continuesAt reports whether the next message will have an offset, if it is added now. A stream that has never had a
// message can begin anywhere.
func (w *writer) continuesAt(offset uint64) bool {
	return w.idle() && !w.failed && (w.end.Offset == offset || w.end.Offset == 0)
}

// addRecords adds the records of b to a waiting chunk, sets p.Offset, and returns that chunk.
func (st *Stream) addRecords(b RecordBatch, p *pendingBatch) *pendingChunk {
	w, count := &st.writer, int(b.Batch.End()-b.Batch.Offset())
	load := Load{count, max(len(b.Batch), b.Unpacked/packedMax)}
	pc := w.chunkFor(w.tracking.transactions.of(&b), chunk.Kafka, len(b.Batch), load, chunkLimit(st.host.Settings()))
	if first := b.Batch.Offset(); first > w.end.Offset { // see continuesAt
		w.end.Offset, pc.Start = first, first
	}
	p.Offset = uint64(pc.Count)
	pc.data, pc.published = append(pc.data, b.Batch...), true
	pc.Count, pc.Unpacked = pc.Count+uint32(count), pc.Unpacked+uint32(b.Unpacked)
	pc.RecordTime = max(pc.RecordTime, b.Batch.MaxTime())
	w.charge(pc, len(b.Batch))
	st.host.Counters().Published += uint64(b.Batch.Count())
	return pc
}

// awaitBatch makes p the batch of the run r, which the caller must add to pc.
func (w *writer) awaitBatch(pc *pendingChunk, p *pendingBatch, r *publishRun) {
	pc.batches = append(pc.batches, *p)
	r.batch = uint32(len(pc.batches))
	w.charge(pc, itemOverhead)
}

// placeBatches gives the record batches of pc their offsets.
func (pc *pendingChunk) placeBatches() {
	rest := pc.data
	for i := range pc.batches {
		if p := &pc.batches[i]; p.verdict == accepted {
			var b recordbatch.Batch
			b, rest, _ = recordbatch.Cut(rest)
			p.Offset += pc.Offset
			b.Place(p.Offset)
		}
	}
}

// answerBatch answers the run of p, whose chunk is committed if ok. The runs of a chunk are answered in order, so a
// duplicate finds the producer's batches as they were when it came.
func (st *Stream) answerBatch(p *pendingBatch, r *publishRun, ok bool, out *queue.Effects) {
	records := &st.writer.tracking.batches
	switch {
	case !ok:
	case p.verdict == accepted:
		if p.isRecorded() && records.commit(&p.BatchRecord, st.account) {
			const effect = "idle idempotent producers are forgotten, so their repeated batches would be stored twice"
			st.account.Report(st.host.Config(), queue.Shortage{Effect: effect, Limit: queue.LimitOfQueue})
		}
	case p.verdict == duplicate:
		p.Offset, ok = records.offsetOf(&p.BatchRecord)
	default:
		out.Refuse(r.reply, queue.Refusal(p.verdict))
		r.reply, ok = r.reply.Answered(), false
	}
	if ok {
		out.Result(r.reply, p.Offset)
	}
	st.answer(r, ok, out)
}

// DeleteBefore deletes the messages before an offset, which must not be beyond the end. Subscriptions that have not got
// these messages lose them. DeleteBefore waits for the commit. The cluster version must include versions.Kafka. The
// error is that of ctx, or an error for the client.
func (st *Stream) DeleteBefore(ctx context.Context, offset uint64) error {
	return st.confirmed(st.await(ctx, opDelete, offset))
}

// confirmed turns the results of await into an error.
func (st *Stream) confirmed(stored bool, err error) error {
	if err == nil && !stored {
		return amqp.Errorf(amqp.ResourceError, "%s cannot store anything now", st.host.Config())
	}
	return err
}
