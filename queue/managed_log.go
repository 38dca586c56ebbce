package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/record"
)

// A ManagedLog is the queue's log for an Engine that stores each message in a record of its own. The actor numbers the
// records, and keeps each publish until the log has reported its outcome. So the actor treats these publishes like
// those of a classic queue. The actor answers them in a hand-over, repeats them to the next leader, and confirms them
// if the queue is deleted.
//
// Only the runner may call the methods. An engine that uses a ManagedLog must not change the log through Host.Log.
type ManagedLog struct{ q *Queue }

// A LogEntry is a message in a ManagedLog.
type LogEntry struct {
	Seq        uint64
	Expires    int64  // the time that the engine has stored with the message, Unix milliseconds
	Deliveries uint32 // see SetDeliveries
	Message    *amqp.Message
	Reply      Reply // from TakeUncommitted only; it does nothing if the publish is answered already
}

// Recover opens the log, and describes its contents. It is for Engine.Recover.
func (l ManagedLog) Recover() store.Found {
	s := &l.q.state
	log := s.openLog().log
	s.seq = max(s.seq, log.Last())
	return log.Recovered()
}

// Scan calls f for each message in the log, in order. The messages are borrowed. Scan settles and reports the lost
// messages. It waits for the disk, and so is only for Engine.Recover.
func (l ManagedLog) Scan(f func(*LogEntry)) {
	lost := l.q.state.scan(1, func(rec *store.Message, m *amqp.Message) {
		f(&LogEntry{Seq: rec.Seq, Expires: rec.Expires, Deliveries: rec.Deliveries, Message: m})
	})
	for _, seq := range lost {
		l.Settle(seq, seq)
	}
	l.q.lost(len(lost))
}

// IsPersistent reports whether the records can outlive this node's process at present: on its disk, or on mirrors.
func (l ManagedLog) IsPersistent() bool { return l.q.state.mirrored || l.q.state.keepsChangelog() }

// NewDedupStore returns an empty store of ids whose changelog is in this log. The store is valid until the engine steps
// down. The engine has to pass the outcomes of the log on to the store.
func (l ManagedLog) NewDedupStore() *dedup.Store { return newDedupStore(&l.q.state) }

// Last returns the highest number in use.
func (l ManagedLog) Last() uint64 { return l.q.state.seq }

// Append appends the borrowed message m with a time, and returns its number. The next leader may act on the record as
// soon as it finds the record: see CommitsFirst. The engine gets m and r back from TakeUncommitted.
func (l ManagedLog) Append(m *amqp.Message, expires int64, r Reply) (seq uint64) {
	s := &l.q.state
	s.seq++
	s.appendUncommitted(item{msg: m, seq: s.seq, expires: expires}, &arrival{commitFirst: true})
	s.uncommitted.answer(r.to, r.seq)
	return s.seq
}

// AppendTimed appends the message of a publish, so that Recover lists the message with its time in Found.Timed. The
// engine gets the message and its Reply back from TakeUncommitted.
func (l ManagedLog) AppendTimed(p *Publication, expires int64) {
	s := &l.q.state
	it := item{msg: s.adopt(p.msg), seq: l.Reserve(), expires: expires, logged: true}
	it.msg.Retain(1)
	l.writeTimed(&it, (*Event)(p).origin())
	s.uncommitted.add(it)
	s.uncommitted.answer(p.from, p.seq)
}

// Reserve returns a new number for a message that need not be in the log.
func (l ManagedLog) Reserve() (seq uint64) {
	l.q.state.seq++
	return l.q.state.seq
}

// PageOut writes a message to the log only to save memory, and takes over its reference. e.Seq must be the last result
// of Reserve.
func (l ManagedLog) PageOut(e *LogEntry) {
	l.writeTimed(&item{msg: e.Message, seq: e.Seq, expires: e.Expires}, nil)
}

// writeTimed passes a message to the log, which takes over one reference. replaces may be nil.
func (l ManagedLog) writeTimed(it *item, replaces *store.Origin) {
	ls := l.q.state.openLog()
	rec := record.Of(it.msg, it.seq, it.expires)
	rec.Flags |= store.FlagTimed
	if replaces != nil {
		rec.Origin = *replaces
	}
	ls.log.Message(&rec)
	ls.appended = true
}

// FirstUncommitted returns the number of the next result of TakeUncommitted; 0 if there is none.
func (l ManagedLog) FirstUncommitted() uint64 {
	if in := &l.q.state.uncommitted; in.len() > 0 {
		return in.list.Front().seq
	}
	return 0
}

// TakeUncommitted removes the first appended message that has had no outcome, if its number is at most upTo. It is for
// Engine.Committed. The engine has to release the message, and to answer its publish.
func (l ManagedLog) TakeUncommitted(upTo uint64) (e LogEntry, ok bool) {
	c, ok := l.q.state.uncommitted.take(upTo)
	return LogEntry{Seq: c.seq, Expires: c.expires, Message: c.msg, Reply: Reply{to: c.from, seq: c.pub}}, ok
}

// Answered reports whether Queue.FlushConfirms has told a publisher the outcome of the record seq ahead of
// Engine.Committed.
func (l ManagedLog) Answered(seq uint64) bool { return seq <= l.q.state.uncommitted.known }

// EachUnapplied calls f, in order, for each appended message that the log has committed without a call of
// Engine.Committed so far. The messages are borrowed. EachUnapplied is for Engine.StepDown, after which that call never
// comes.
func (l ManagedLog) EachUnapplied(f func(*amqp.Message)) {
	reports := l.q.pendingReports()
	l.q.state.uncommitted.each(func(c *uncommittedMessage) {
		for len(reports) > 0 && reports[0].upTo < c.seq {
			reports = reports[1:]
		}
		if len(reports) > 0 && reports[0].ok {
			f(c.msg)
		}
	})
}

// Settle removes the records in [from, to]. The range may be empty, and the log need not be open.
func (l ManagedLog) Settle(from, to uint64) {
	switch ls := l.q.state.logState; {
	case ls == nil:
	case from == to:
		ls.done(from)
	case from < to:
		ls.settle(from, to)
	}
}

// SetDeliveries stores a count with the message seq. Its meaning is up to the engine.
func (l ManagedLog) SetDeliveries(seq uint64, n uint32) {
	l.q.state.setDeliveries(&item{seq: seq, logged: true}, deliveryCount(n))
}

// Sync calls done, on any goroutine, when no crash can undo the settlements so far. It is for Engine.Purge.
func (l ManagedLog) Sync(done func(error)) { l.q.state.sync(done) }

// Submit submits the changes so far, and throttles publishers while the disk or the mirrors are behind.
func (l ManagedLog) Submit() {
	s := &l.q.state
	if ls := s.logState; ls != nil {
		ls.flushSettled()
		l.q.slowBy(ls.submit())
	}
	l.q.slowBy(s.uncommitted.slow())
}

// Read starts reading the messages seqs from the open log, and sorts seqs. The runner calls done in a later batch,
// unless the queue is closed by then. This node may no longer lead at that time.
func (l ManagedLog) Read(seqs []uint64, done func(now int64, r ReadResult)) {
	l.q.state.readBack(seqs, loadBytes, l.q, func(now int64, list []store.Message) bool {
		done(now, list)
		return false
	})
}

// A ReadResult has the first messages that a read of the log was asked for. It is valid during the call that gets it.
type ReadResult []store.Message

// Capacity returns how many messages like those of r will probably fit into one read; at least 1.
func (r ReadResult) Capacity() int {
	bytes := 0
	for i := range r {
		rec := &r[i]
		bytes += headerOverhead + len(rec.Address) + len(rec.Props) + len(rec.Body)
	}
	average := max(bytes/max(len(r), 1), headerOverhead)
	return max(loadBytes/average*3/4, 1)
}

// A ReadStatus tells what a read has found for one number.
type ReadStatus uint8

// The statuses.
const (
	ReadOK      ReadStatus = iota
	ReadSkipped            // the message did not fit into this read, and neither did those with higher numbers
	ReadMissing            // the log does not have the message, because it could not be written
	ReadDamaged
)

// Message returns the message seq, which is borrowed; nil unless the status is ReadOK.
func (r ReadResult) Message(seq uint64) (*amqp.Message, ReadStatus) {
	i, found := record.Find(r, seq)
	switch {
	case !found && i == len(r) && i > 0:
		return nil, ReadSkipped
	case !found:
		return nil, ReadMissing
	}
	m, err := record.Restore(&r[i])
	if err != nil {
		return nil, ReadDamaged
	}
	return m, ReadOK
}
