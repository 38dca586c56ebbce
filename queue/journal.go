package queue

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/store"
)

// A journal stores the progress of a queue whose log keeps settled messages: a subscription, or a queue with an
// archive. It appends records to a log of the queue's own, so they are stored and mirrored like messages. Most records
// have the changes since the one before. Now and then one is a snapshot, and replaces all earlier ones.
//
// Changes wait for a moment, so that many share a record and many queues share a commit. A record that is lost only
// makes messages come again.
type journal struct {
	log     Log
	subject journaled

	records []liveRecord // ascending
	flying  []flyingRecord
	waiters []func(error) // for the next record
	dueAt   int64         // when the next record is appended, Unix milliseconds; 0: nothing has changed
	whole   int           // bytes of the last snapshot
	since   int           // bytes of the records after it, with their overhead
	anew    bool          // the next record has to be a snapshot
}

// journaled is the state that a journal stores. The queue's runner calls its methods.
type journaled interface {
	// draft appends the changes since the last call to b, or with snapshot the whole state.
	draft(b []byte, now int64, snapshot bool) []byte
	// replay applies the result of draft.
	replay(r *amqp.Cursor, snapshot bool)
	// number returns the number for the next record.
	number() uint64
	// retire settles a record that is no longer needed.
	retire(seq uint64)
}

// A flyingRecord is a record whose outcome the log has not reported.
type flyingRecord struct {
	seq      uint64
	snapshot bool
	waiters  []func(error)
}

const (
	journalEvery = 250  // milliseconds between records; a multiple of it by the wall clock is their time
	journalRetry = 1000 // milliseconds from a record that has failed to the next attempt
)

// Kinds of records, in their first byte.
const (
	recordOfChanges = iota + 1
	recordOfAll
)

// changed plans the next record.
func (j *journal) changed(now int64) {
	if j.dueAt == 0 {
		j.dueAt = now - now%journalEvery + journalEvery
	}
}

// hurry makes the next record due at the end of the batch. done, if not nil, is called by the runner when that is
// durable or has failed.
func (j *journal) hurry(done func(error)) {
	j.dueAt = 1
	if done != nil {
		j.waiters = append(j.waiters, done)
	}
}

// writeJournal appends a record if one is due, or with all if anything has changed. The caller must submit the log.
func (s *state) writeJournal(now int64, all bool) {
	sh := s.shelf
	if sh == nil || sh.journal == nil {
		return
	}
	sh.flushSettled()
	j := sh.journal
	if sh.changed {
		sh.changed = false
		j.changed(now)
	}
	if j.dueAt == 0 || !all && !clock.Elapsed(now, j.dueAt, journalRetry) {
		return
	}
	snapshot := j.anew || len(j.records) == 0 || j.since > max(snapshotMin, 2*j.whole)
	kind := byte(recordOfChanges)
	if snapshot {
		kind = recordOfAll
	}
	body := j.subject.draft([]byte{kind}, now, snapshot)
	waiters, urgent := j.waiters, j.dueAt == 1
	j.waiters, j.dueAt, j.anew = nil, 0, false
	if !s.keepsLedger() { // nothing outlives this process
		notify(waiters, nil)
		j.anew = true // only now, or the waiters would take the record for outdated
		return
	}
	j.since += len(body) + recordOverhead
	if snapshot {
		j.whole, j.since = len(body), 0
	}
	buf := amqp.TightBuffer(len(body))
	rec := store.Message{Seq: j.subject.number(), Kind: store.KindProgress, NoLinger: true,
		MayWait: !urgent, Body: append(buf.Bytes()[:0], body...), Memory: buf}
	j.records = append(j.records, liveRecord{rec.Seq, len(body)})
	j.flying = append(j.flying, flyingRecord{rec.Seq, snapshot, waiters})
	j.log.Message(&rec)
	sh.appended = true
}

// flushJournal submits all changes at once, because the node is about to stop serving the queue.
func (s *state) flushJournal(now int64) {
	if sh := s.shelf; sh != nil && sh.journal != nil {
		s.writeJournal(now, true)
		sh.log.Submit()
	}
}

// StoreProgress stores the progress of a subscription or of a queue with an archive now, if it has changed. It calls
// done when that has succeeded or failed, which may be never for a paused queue. Neither may block.
func (q *Queue) StoreProgress(done func()) {
	q.post(inTurn, func(int64) {
		sh := q.state.shelf
		if sh == nil || sh.journal == nil || q.state.halted {
			done()
			return
		}
		sh.flushSettled()
		if j := sh.journal; sh.changed || j.dueAt != 0 || len(j.flying) > 0 {
			j.hurry(func(error) { done() })
		} else {
			done()
		}
	}, done)
}

func notify(waiters []func(error), err error) {
	for _, done := range waiters {
		done(err)
	}
}

// resolveJournal applies the outcome of the records up to upTo.
func (s *state) resolveJournal(now int64, upTo uint64, ok bool) {
	j := s.shelf.journal
	for len(j.flying) > 0 && j.flying[0].seq <= upTo {
		r := j.flying[0]
		j.flying = slices.Delete(j.flying, 0, 1)
		i := slices.IndexFunc(j.records, func(o liveRecord) bool { return o.seq == r.seq })
		if !ok {
			j.records = slices.Delete(j.records, i, i+1)
			j.anew, j.dueAt = true, clock.Sooner(j.dueAt, now+journalRetry)
			notify(r.waiters, amqp.Errorf(amqp.InternalError, "the progress of %s could not be stored", s.cfg))
			continue
		}
		if r.snapshot {
			j.retire(i)
			s.shelf.appended = true
		}
		notify(r.waiters, nil)
	}
}

// retire settles the first n records.
func (j *journal) retire(n int) {
	for _, r := range j.records[:n] {
		j.subject.retire(r.seq)
	}
	j.records = slices.Delete(j.records, 0, n)
}

// end answers all waiters with err, because the journal is no longer used. j may be nil.
func (j *journal) end(err error) {
	if j == nil {
		return
	}
	for _, r := range j.flying {
		notify(r.waiters, err)
	}
	notify(j.waiters, err)
	j.flying, j.waiters = nil, nil
}

// amount returns the number and the size of the live records.
func (j *journal) amount() (a share) {
	for _, r := range j.records {
		a.n, a.bytes = a.n+1, a.bytes+int64(r.size)
	}
	return a
}

// isJournal reports whether an element of store.Found.Timed is a journal's record.
func isJournal(t store.Timed) bool { return t.Kind == store.KindProgress }

// load replays the records that found lists, and removes them from that list. It waits for the disk.
func (j *journal) load(found *store.Found) {
	var seqs []uint64
	for _, t := range found.Timed {
		if isJournal(t) {
			seqs = append(seqs, t.Seq)
		}
	}
	found.Timed = slices.DeleteFunc(found.Timed, isJournal)
	slices.Sort(seqs)
	seqs = slices.Compact(seqs)
	for _, seq := range seqs {
		_, size := j.log.Count(seq, seq)
		j.records = append(j.records, liveRecord{seq, int(size)})
	}
	readRecords(j.log, seqs, func(body []byte) {
		r := amqp.Cursor{Rest: body}
		if kind := r.Octet(); kind == recordOfChanges || kind == recordOfAll {
			j.subject.replay(&r, kind == recordOfAll)
		}
	})
	j.anew = true
}
