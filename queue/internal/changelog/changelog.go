package changelog

import (
	"cmp"
	"slices"
)

// A State is the data that a changelog stores.
type State interface {
	// Changes returns the body of the next record: the changes since the last call, or with snapshot the whole state.
	// The result has to stay valid until the state changes again. now is in Unix milliseconds.
	Changes(now int64, snapshot bool) []byte
	// Replay applies a result of Changes, which is borrowed. The body itself must tell whether it is a snapshot.
	Replay(now int64, body []byte)
}

// A Target is the log of messages that takes the records of a changelog.
type Target interface {
	// Write appends a record with a copy of body, and returns the record's number. Numbers must ascend.
	Write(body []byte) (seq uint64)
	// Settle removes a record that is no longer needed.
	Settle(seq uint64)
	// Failed is called for a record whose write has failed. Such a record is never settled.
	Failed(seq uint64)
}

// A Log tracks the records of one changelog. The zero Log has no records.
type Log struct {
	live  []Record // ascending
	bytes int64    // of live

	uncommitted []outstanding // ascending
	next        outstanding   // has only covers and waiters

	snapshotBytes int  // of the last snapshot
	deltaBytes    int  // of the records after the last snapshot, with their overhead
	snapshotDue   bool // see RequestSnapshot
}

// A Record is a record that is neither settled nor lost.
type Record struct {
	Seq  uint64
	Size int // of the body, in bytes
}

// An outstanding record has no outcome yet.
type outstanding struct {
	seq      uint64
	snapshot bool
	covers   uint64 // lowest number that was passed to Cover for this record; 0: none
	waiters  []func(error)
}

const (
	// RecordOverhead is the approximate cost of a live record besides its body, in bytes.
	RecordOverhead = 256
	// SnapshotMin is the cost of deltas, in bytes, up to which they cause no snapshot. Each live record takes
	// memory that no budget is charged for, and a vhost may have thousands of changelogs.
	SnapshotMin = 16 << 10
)

// Records returns the live records, in order. The result is valid until the next change of l.
func (l *Log) Records() []Record { return l.live }

// RecordsFrom is like Records, for the records with a number of at least seq.
func (l *Log) RecordsFrom(seq uint64) []Record { return l.live[l.index(seq):] }

// Has reports whether a number belongs to a live record.
func (l *Log) Has(seq uint64) bool {
	rest := l.RecordsFrom(seq)
	return len(rest) > 0 && rest[0].Seq == seq
}

// Bytes returns the size of the bodies of the live records.
func (l *Log) Bytes() int64 { return l.bytes }

// Uncommitted returns the number of records that have no outcome yet.
func (l *Log) Uncommitted() int { return len(l.uncommitted) }

// RequestSnapshot makes the next record a snapshot. The owner calls it after a change that no delta describes.
func (l *Log) RequestSnapshot() { l.snapshotDue = true }

// SnapshotRequested reports whether the records lack some changes until the next snapshot: after RequestSnapshot, Skip
// or a failed record.
func (l *Log) SnapshotRequested() bool { return l.snapshotDue }

// Await makes the Log call done with the outcome of the next record. State.Changes may call Await for its own record.
func (l *Log) Await(done func(error)) { l.next.waiters = append(l.next.waiters, done) }

// Append writes the next record of s to t.
func (l *Log) Append(now int64, s State, t Target) {
	body, r := l.takeChanges(now, s)
	l.deltaBytes += len(body) + RecordOverhead
	if r.snapshot {
		l.snapshotBytes, l.deltaBytes = len(body), 0
	}
	r.seq = t.Write(body)
	l.add(r.seq, len(body))
	l.uncommitted = append(l.uncommitted, r)
}

// Skip replaces Append while nothing outlives this process. It discards the record, and reports success to the waiters.
func (l *Log) Skip(now int64, s State) {
	_, r := l.takeChanges(now, s)
	r.notify(nil)
	l.snapshotDue = true // only now, or the waiters would take their record for outdated
}

// takeChanges returns the next record, which has no number yet.
func (l *Log) takeChanges(now int64, s State) (body []byte, r outstanding) {
	snapshot := l.snapshotDue || len(l.live) == 0 || l.deltaBytes > max(SnapshotMin, 2*l.snapshotBytes)
	body = s.Changes(now, snapshot)
	r, l.next, l.snapshotDue = l.next, outstanding{}, false
	r.snapshot = snapshot
	return body, r
}

// Committed applies the outcome of the records up to upTo. err is nil if the records are durable; the waiters get err.
// Committed reports whether any record has failed.
func (l *Log) Committed(upTo uint64, err error, t Target) (failed bool) {
	n := 0
	for ; n < len(l.uncommitted) && l.uncommitted[n].seq <= upTo; n++ {
		r := l.uncommitted[n]
		switch i := l.index(r.seq); {
		case err != nil:
			l.remove(i, i+1)
			l.snapshotDue, failed = true, true
			t.Failed(r.seq)
		case r.snapshot:
			l.settleFirst(i, t)
		}
		r.notify(err)
	}
	l.uncommitted = slices.Delete(l.uncommitted, 0, n)
	return failed
}

// SettleAll settles all records, because the state is no longer needed. If some records are uncommitted, the caller
// must call Abort next.
func (l *Log) SettleAll(t Target) { l.settleFirst(len(l.live), t) }

// Abort calls all waiters with err, because the Log will get no more outcomes.
func (l *Log) Abort(err error) {
	for _, r := range l.uncommitted {
		r.notify(err)
	}
	l.next.notify(err)
	l.uncommitted, l.next = nil, outstanding{}
}

// Cover notes that the next record has changes of the message seq, which is in the same log. The numbers must ascend.
func (l *Log) Cover(seq uint64) { l.next.covers = cmp.Or(l.next.covers, seq) }

// FirstUnwritten returns the lowest number that was passed to Cover since the last record; 0 if there is none.
func (l *Log) FirstUnwritten() uint64 { return l.next.covers }

// FirstUncommitted returns the lowest number that was passed to Cover for a record that is appended, and has no outcome
// yet; 0 if there is none.
func (l *Log) FirstUncommitted() uint64 {
	for _, r := range l.uncommitted {
		if r.covers != 0 {
			return r.covers
		}
	}
	return 0
}

// index returns the index of the first live record with a number of at least seq.
func (l *Log) index(seq uint64) int {
	i, _ := slices.BinarySearchFunc(l.live, seq, func(r Record, seq uint64) int { return cmp.Compare(r.Seq, seq) })
	return i
}

func (l *Log) add(seq uint64, size int) {
	l.live = append(l.live, Record{seq, size})
	l.bytes += int64(size)
}

// remove forgets the live records from index i to before end.
func (l *Log) remove(i, end int) {
	for _, r := range l.live[i:end] {
		l.bytes -= int64(r.Size)
	}
	l.live = slices.Delete(l.live, i, end)
}

// settleFirst settles the first n live records.
func (l *Log) settleFirst(n int, t Target) {
	for _, r := range l.live[:n] {
		t.Settle(r.Seq)
	}
	l.remove(0, n)
}

func (r *outstanding) notify(err error) {
	for _, done := range r.waiters {
		done(err)
	}
}
