// Package table keeps keyed state in the log of a system queue: retained messages, sessions, wills, packet ids, groups
// and offsets. An engine embeds a Table, and has its state in Rows. The engine decides what a record says and how it
// is encoded. This package decides how long the record lives. Only the queue's runner may use a Table or its Rows.
//
// The rule is that the log has exactly the records on which the rows depend. So a start that applies the log in order
// arrives at the same rows. These cases follow:
//
//	a row is replaced or deleted   its records are settled, the oldest first
//	a record removes rows          it is settled after their records, so a crash brings no row back
//	a write fails                  its record is settled, because the disk may have it all the same
//	a record is lost or invalid    it is reported and settled. Its row keeps what the other records say
//	a queue is deleted             each leader drops that queue's rows by itself, without a record
//	a restore is cancelled         the queues that it has not added count as deleted
//
// A backup has the log's records as they are, like those of any queue.
package table

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
)

// A State is the engine of a Table, as far as its records are concerned. N is what the engine notes of a record
// between its append and its outcome.
type State[N any] interface {
	// Load applies a record at the start of a leadership, and reports whether it could be decoded. e is borrowed.
	Load(now int64, e *queue.LogEntry) (valid bool)
	// Apply takes the outcome of an appended record, in the order of the log, and returns the answer for its
	// publisher. e is borrowed.
	Apply(now int64, e *queue.LogEntry, note N, committed bool) (confirm bool)
}

// A Table is the log of an engine with keyed state. It has those methods of queue.Engine that are the same for all
// such engines. Times are Unix milliseconds.
type Table[N any] struct {
	host  queue.Host
	log   queue.ManagedLog
	state State[N]
	notes container.Deque[N] // one for each uncommitted record
}

// New returns the Table of a queue. It may be called by a queue.EngineFactory.
func New[N any](h queue.Host, state State[N]) Table[N] {
	return Table[N]{host: h, log: h.ManagedLog(), state: state}
}

// Host returns the queue's actor.
func (t *Table[N]) Host() queue.Host { return t.host }

// Append appends the borrowed message m, and returns the number of its record. State.Apply gets the outcome with note,
// and its result answers r.
func (t *Table[N]) Append(m *amqp.Message, now int64, r queue.Reply, note N) (seq uint64) {
	t.notes.PushBack(note)
	return t.log.Append(m, now, r)
}

// Uncommitted returns the number of appended records that have had no outcome.
func (t *Table[N]) Uncommitted() int { return t.notes.Len() }

// Settle removes a record on which no row depends. A seq of 0 stands for no record.
func (t *Table[N]) Settle(seq uint64) { settle(t.log, seq) }

func settle(log queue.ManagedLog, seq uint64) {
	if seq != 0 {
		log.Settle(seq, seq)
	}
}

// Submit ends a batch.
func (t *Table[N]) Submit() {
	if t.notes.Len() == 0 {
		t.host.Shrink()
	}
	t.host.ChargeKept()
	t.log.Submit()
}

// Recover implements queue.Engine, like the rest of this file.
func (t *Table[N]) Recover() {
	t.log.Recover()
	now := clock.Millis()
	t.log.Scan(func(e *queue.LogEntry) {
		if !t.state.Load(now, e) {
			t.Settle(e.Seq)
			t.host.ReportLost(1)
		}
	})
}

// Committed passes the outcomes to State.Apply.
func (t *Table[N]) Committed(now int64, upTo uint64, ok bool, out *queue.Effects) {
	for e, more := t.log.TakeUncommitted(upTo); more; e, more = t.log.TakeUncommitted(upTo) {
		out.Confirm(e.Reply, 1, t.state.Apply(now, &e, t.notes.PopFront(), ok))
		if !ok {
			t.Settle(e.Seq)
		}
		e.Message.Release(1)
	}
}

// Lost has nothing to do: only Recover reads the log, and the rows follow from the records that it finds.
func (*Table[N]) Lost(int64, uint64, uint64) {}

// NeedsStart is true, because the runner may be opening the log.
func (*Table[N]) NeedsStart() bool { return true }

// Purge does nothing, because no client can name the queue.
func (*Table[N]) Purge(done func(error)) int {
	done(nil)
	return 0
}

// Drop forgets the uncommitted records. The actor drops the log, or hands it over.
func (t *Table[N]) Drop(*queue.Effects) { t.notes = container.Deque[N]{} }
