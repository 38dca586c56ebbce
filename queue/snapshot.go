package queue

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/store"
)

// A backup reads the logs of many queues, one after the other, while messages pass between these queues. A message
// could leave a queue before that queue is read, for a queue that was read already. So a backup takes a Snapshot of
// each queue in three steps, and begins a step only when all queues have completed the step before:
//
//	BeginSnapshot   New records are copied to a tail, and are settled there too. The backup reads the older records.
//	Cut             The live records belong to the snapshot. Settlements no longer reach the tail.
//	End             The tail takes no more records. The backup reads the tail.
//
// Consider a moment between the last Cut and the first End. Each unsettled message is in some log at that moment. If
// the message was appended before that queue's Cut, it was live at the Cut. Otherwise it is in the tail.
//
// A changelog record can mark a message as passed on, and so acts like a settlement. So the tail takes no such record
// after the Cut. The result is a log that a crash could have left, from which each engine can recover.

// A ListedLog is a Log that can list its records. Only the queue's runner calls these methods.
type ListedLog interface {
	Log
	// Live returns the numbers of the live records, written or not, in order.
	Live() []store.Range
	// Deliveries calls yield for each live message that has a delivery count, in any order.
	Deliveries(yield func(seq uint64, deliveries uint32))
	// TryRead is like Read, but does not wait for a record that cannot be read now. It returns a loss record instead.
	TryRead(from, to uint64, maxBytes int, done func([]store.Message, error))
}

var _ ListedLog = (*store.Queue)(nil)

// A Listing describes the log of a queue at one moment.
type Listing struct {
	// Term changes at least whenever this node begins to lead the queue. Within a term of one process, a number always
	// belongs to the same record.
	Term uint32
	Live []store.Range

	// Only Snapshot.Cut sets the other fields.
	Deliveries map[uint64]uint32 // the delivery counts that are not 0
	Stats      Stats
	Mirrored   bool // the log has the transient messages too
}

// Errors of the methods for backups. A later attempt may succeed, on this node or on the next leader.
var (
	errNotServing    = errors.New("this node does not serve the queue now")
	errLeaderChanged = errors.New("the queue has changed its leader")
	errWriteFailed   = errors.New("the queue could not store messages")
)

// whileServing runs f between two batches, if the queue serves. It does not wait for the inbox, or for the end of a
// pause.
func (q *Queue) whileServing(f func(now int64) error) error {
	err := errNotServing
	q.do(atOnce, func(now int64) {
		if q.serves() {
			err = f(now)
		}
	})
	return err
}

// serves reports whether this node leads the queue, and has a lease. The caller is the runner, between two batches.
func (q *Queue) serves() bool {
	if s := &q.state; q.proxy != nil || s.closed() || s.halted {
		return false
	}
	if q.localConsumers() != nil {
		return Host{q}.Mode() != Paused
	}
	return q.mayContinue()
}

// ownLog returns the log that has the queue's own records; nil if it is not open.
func (q *Queue) ownLog() Log {
	if sub := q.subscription(); sub != nil && sub.log != nil {
		return sub.log.own
	}
	return Host{q}.Log()
}

// setOwnLog replaces the result of ownLog, which is open.
func (q *Queue) setOwnLog(log Log) {
	ls := q.state.logState
	if sub := q.subscription(); sub != nil {
		sub.log.own = log
	} else {
		ls.log = log
	}
	if ls.progress != nil {
		ls.progress.records = log
	}
}

// list passes waiting settlements and progress to the log, and lists the log.
func (q *Queue) list(now int64) Listing {
	l := Listing{Term: q.state.term}
	if ls := q.state.logState; ls != nil {
		ls.flushSettled()
		ls.progress.flush(now, true)
		l.Live = q.ownLog().(ListedLog).Live()
	}
	return l
}

// List lists the queue's log, which must be a ListedLog. This node must lead the queue.
func (q *Queue) List() (l Listing, err error) {
	err = q.whileServing(func(now int64) error {
		l = q.list(now)
		return nil
	})
	return l, err
}

// ReadRecords is TryRead for the log of a Listing with the given term. It waits for the disk, and changes nothing.
func (q *Queue) ReadRecords(term uint32, from, to uint64, maxBytes int) ([]store.Message, error) {
	var log Log
	return store.AwaitRead(func(done func([]store.Message, error)) {
		err := q.whileServing(func(int64) error {
			if q.state.term != term {
				return errLeaderChanged
			}
			log = q.ownLog()
			if log != nil {
				log.(ListedLog).TryRead(from, to, maxBytes, done)
			}
			return nil
		})
		if log == nil {
			done(nil, err)
		}
	})
}

// A Snapshot is one backup's view of a queue: see the top of this file. It fails if this node stops leading the queue.
// Its methods wait for the runner. Close must be called in any case.
type Snapshot struct {
	// immutable
	q       *Queue
	term    uint32
	newTail func() *store.Queue

	// owned by the runner
	step snapshotStep
	tail *store.Queue // nil until the first record; constant once the snapshot has ended

	err atomic.Pointer[error] // the first failure; any goroutine may use it
}

type snapshotStep uint8

const (
	snapshotBegun snapshotStep = iota
	snapshotCut
	snapshotEnded
)

// BeginSnapshot begins a snapshot, and lists the records that its tail will not have. The queue's log must be a
// ListedLog. newTail returns an empty log that no restart keeps; the runner calls newTail at most once.
func (q *Queue) BeginSnapshot(newTail func() *store.Queue) (sn *Snapshot, l Listing, err error) {
	err = q.whileServing(func(now int64) error {
		l = q.list(now)
		sn = &Snapshot{q: q, term: l.Term, newTail: newTail}
		if q.state.snapshots == nil {
			q.state.snapshots = new(snapshotLog)
			if log := q.ownLog(); log != nil {
				q.setOwnLog(q.state.snapshots.attach(log))
			}
		}
		q.state.snapshots.list = append(q.state.snapshots.list, sn)
		return nil
	})
	return sn, l, err
}

// Cut lists the records that belong to the snapshot, apart from those that are appended until End. With final, Cut
// leaves those out too: that is for an engine that stores its progress in records of the kind store.KindMessage.
func (sn *Snapshot) Cut(final bool) (l Listing, err error) {
	q := sn.q
	err = sn.advance(snapshotBegun, func(now int64) {
		l = q.list(now)
		l.Stats, l.Mirrored, l.Deliveries = q.stats(), q.state.mirrored, map[uint64]uint32{}
		if log := q.ownLog(); log != nil {
			log.(ListedLog).Deliveries(func(seq uint64, n uint32) { l.Deliveries[seq] = n })
		}
		if final {
			q.detach(sn)
		}
	})
	return l, err
}

// End returns the numbers of the records in the tail, and the highest number that may have been delivered.
func (sn *Snapshot) End() (tail []store.Range, delivered uint64, err error) {
	q := sn.q
	err = sn.advance(snapshotCut, func(int64) {
		q.detach(sn)
		if sn.tail != nil {
			tail = sn.tail.Live()
		}
		switch ls := q.state.logState; {
		case q.subscription() != nil: // its changelog has that number
		case ls != nil:
			delivered = max(ls.delivered, ls.maybeDelivered)
		case q.state.closed():
			delivered = q.state.seq
		}
	})
	return tail, delivered, err
}

var errSnapshotStep = errors.New("the steps of the backup are out of order")

// advance calls f on the runner, and moves the snapshot from one step to the next. A snapshot can still end if the
// queue is deleted after the cut: the queue's messages may have moved to a queue whose snapshot has ended already.
func (sn *Snapshot) advance(from snapshotStep, f func(now int64)) (err error) {
	q := sn.q
	q.do(atOnce, func(now int64) {
		switch failure := sn.err.Load(); {
		case failure != nil:
			err = *failure
		case sn.step != from:
			err = errSnapshotStep
		case q.state.term != sn.term:
			err = errLeaderChanged
		case !q.serves() && !(from == snapshotCut && q.state.final == deleted):
			err = errNotServing
		default:
			f(now)
			sn.step++
		}
	})
	return err
}

// ReadTail is Log.Read for the tail of a snapshot that has ended. It waits for the disk, and needs no leader.
func (sn *Snapshot) ReadTail(from, to uint64, maxBytes int) ([]store.Message, error) {
	var tail *store.Queue
	ended := false
	sn.q.do(atOnce, func(int64) { tail, ended = sn.tail, sn.step == snapshotEnded })
	switch {
	case !ended:
		return nil, errSnapshotStep
	case tail == nil:
		return nil, nil
	}
	return store.AwaitRead(func(done func([]store.Message, error)) { tail.Read(from, to, maxBytes, done) })
}

// Close ends the snapshot at any step, and deletes its tail.
func (sn *Snapshot) Close() {
	sn.q.do(atOnce, func(int64) {
		sn.q.detach(sn)
		if sn.tail != nil {
			sn.tail.Drop()
		}
	})
}

func (sn *Snapshot) fail(err error) { sn.err.CompareAndSwap(nil, &err) }

// tailHandler is the store.Handler of a snapshot's tail. Nobody waits for a tail to be durable.
type tailHandler struct{ sn *Snapshot }

func (tailHandler) Durable(uint64)         {}
func (h tailHandler) Failed(uint64, error) { h.sn.fail(errWriteFailed) }

// append copies a borrowed record to the tail.
func (sn *Snapshot) append(m store.Message) {
	if sn.tail == nil {
		sn.tail = sn.newTail()
		sn.tail.Handle(tailHandler{sn}, store.FlushNone)
	}
	if memory, ok := m.Memory.(interface{ Retain(int32) }); ok {
		memory.Retain(1)
	}
	m.Origin = store.Origin{} // a recovery would take the copy for the replacement of that message
	m.MayWait, m.NoLinger = true, false
	if sn.q.state.mirrored { // as a replica does
		m.Flags &^= store.FlagTransient
	}
	sn.tail.Message(&m)
}

// A snapshotLog has the snapshots of a queue whose tails take records. While there are any, the snapshotLog stands in
// for the queue's own log. So a queue pays nothing for backups at other times.
type snapshotLog struct {
	ListedLog // nil until the queue opens its log
	list      []*Snapshot
}

// attach returns the log that the queue is to use in place of log. all may be nil.
func (all *snapshotLog) attach(log Log) Log {
	if all == nil {
		return log
	}
	all.ListedLog = log.(ListedLog)
	return all
}

// detach stops copying records to the tail of sn.
func (q *Queue) detach(sn *Snapshot) {
	if sn.tail != nil {
		sn.tail.Submit()
	}
	all := q.state.snapshots
	if all == nil {
		return
	}
	all.list = slices.DeleteFunc(all.list, func(other *Snapshot) bool { return other == sn })
	if len(all.list) > 0 {
		return
	}
	q.state.snapshots = nil
	if all.ListedLog != nil && !q.state.closed() {
		q.setOwnLog(all.ListedLog)
	}
}

// fail makes the snapshots fail. all may be nil.
func (all *snapshotLog) fail(err error) {
	if all == nil {
		return
	}
	for _, sn := range all.list {
		sn.fail(err)
	}
}

// Message implements Log, like Settle and Submit.
func (all *snapshotLog) Message(m *store.Message) {
	for _, sn := range all.list {
		if sn.step == snapshotBegun || m.Kind == store.KindMessage {
			sn.append(*m)
		}
	}
	all.ListedLog.Message(m)
}

func (all *snapshotLog) Settle(from, to uint64) {
	for _, sn := range all.list {
		if sn.step == snapshotBegun && sn.tail != nil {
			sn.tail.Settle(from, to)
		}
	}
	all.ListedLog.Settle(from, to)
}

func (all *snapshotLog) Submit() (slow <-chan struct{}) {
	slow = all.ListedLog.Submit()
	for _, sn := range all.list {
		if sn.tail == nil {
			continue
		}
		if behind := sn.tail.Submit(); slow == nil {
			slow = behind
		}
	}
	return slow
}

// SetStickyFailure implements StickyFailureLog, like ClearFailure.
func (all *snapshotLog) SetStickyFailure() {
	if log, ok := all.ListedLog.(StickyFailureLog); ok {
		log.SetStickyFailure()
	}
}

func (all *snapshotLog) ClearFailure() {
	if log, ok := all.ListedLog.(StickyFailureLog); ok {
		log.ClearFailure()
	}
}
