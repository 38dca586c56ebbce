package store

import (
	"errors"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/limits/backpressure"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// A Store is the message log of one node. Its methods may be called by any goroutine.
type Store struct {
	// immutable
	fs  machine.FS
	dir string
	opt Options

	opened time.Time

	dropped map[uint64]bool // see Dropped; constant after Open

	ops         opPool
	pending     atomic.Int64 // bytes of memory for the messages whose commit is not complete
	pendingMax  atomic.Int64 // Options.PendingMax, or less while commits are short
	wake        chan struct{}
	cleanerWake chan struct{}       // wakes the cleaner
	checks      chan func(*cleaner) // calls for the cleaner, see onCleaner
	sealing     chan struct{}       // semaphore for sealRequest
	done        chan struct{}       // closed when the committer has ended
	stop        chan struct{}       // closed to end the cleaner
	workers     sync.WaitGroup
	alarms      alarms
	counters    counters
	closeOnce   sync.Once
	closeErr    error
	checked     uint64 // see manifest.checked; immutable after Open

	faults      []fault                       // owned by the caller of CheckFiles
	sealRequest atomic.Pointer[chan struct{}] // see sealFaulty

	checkpointDue atomic.Bool  // the cleaner is to write the manifest, see checkpoint
	bodyDamaged   atomic.Bool  // a shared body was unreadable, so no old body is shared any more
	reclaiming    atomic.Bool  // see SetReclaim
	storesIDs     atomic.Bool  // see StoreEntryIDs
	hidden        atomic.Int64 // holes in the hidden lists of all files

	// guarded by mu, which is held for a few instructions
	mu               sync.Mutex
	queues           map[uint64]*Queue
	dirty            []*Queue  // queues with work for the committer
	urgent           bool      // a queue in dirty has messages that are due, or waits for a sync
	pollAt           time.Time // next planned poll of the queues in dirty; zero: none
	light            *Tenant   // the last light tenant that has submitted messages since the last poll; else nil
	drops            []uint64  // dropped queues whose drop record is not written yet
	droppedChunks    [][]*chunk
	pages            []*page // obsolete pages, for the cleaner to release
	closing          bool
	slow             backpressure.Signal // on while pending is too high, see Queue.Pressure
	log              []*file             // sealed or broken segments, oldest first
	extents          []*file
	spares           []*file
	obsolete         []*file // obsolete files, to be reused as spares or removed
	awaitingManifest []*file // obsolete files that the manifest on disk still refers to
	manifestStale    bool    // the manifest on disk is out of date
	lastName         int     // highest number in a file name
	lastID           uint64  // highest file id; each reuse of a file gets a new one
	closedBy         uint64  // for the manifest, see SetClosedBy
	nextClosedBy     uint64  // becomes closedBy if Close succeeds
	// tracked has the queues that the manifest describes: replicated queues, queues with missing messages, and queues
	// with messages in the log's segments. A million idle queues are not among them, and cost a manifest nothing.
	tracked []*Queue

	largePending largePending

	reads      readQueue
	stalled    stalledReads
	scratch    scratch
	indexBytes atomic.Int64 // memory of the large chunks of all indexes

	activeAt atomic.Pointer[file] // copy of the committer's active for other goroutines

	// For Open and Close, while the two goroutines do not run.
	committer committer
	cleaner   cleaner
}

// A committer is the store as the goroutine that writes the log sees it. That goroutine owns the fields.
type committer struct {
	*Store

	active         *file
	commit         commit
	commitNumber   uint64 // counts the calls of gather
	bodies         bodyTable
	large          largeWrite
	failure        error     // error of the last attempt to write; nil if it succeeded
	probeAt        time.Time // time of the next attempt after a failure
	unsynced       bool      // the active file has data that must be synced by syncAt
	syncAt         time.Time
	slowSync       watchdog
	writing        []*Queue  // queues that have their own writeState
	releaseAt      time.Time // time of the next call of releaseIdle
	checkpointed   fileEnd   // the active segment and its synced end at the last checkpoint
	checkpointedAt time.Time

	short      shortLimit
	shortFor   *Tenant // the light tenant for which commits are short
	shortUntil time.Time
	heavy      []*Queue // scratch of lightFirst
}

// A cleaner is like a committer, for the goroutine that frees space and writes the manifest.
type cleaner struct {
	*Store

	manifest manifestFiles
	copyRate rateLimiter
	rest     restTimer
	cleanAt  time.Time // when the cleaner has work that no event announces; zero: never
}

// Stats is a snapshot of the store's counters and sizes.
type Stats struct {
	Commits      uint64 // writes by the committer
	Syncs        uint64
	Messages     uint64 // messages written, which excludes Elided
	WrittenBytes uint64 // written by the committer
	MovedBytes   uint64 // written by the cleaner
	FooterBytes  uint64
	Elided       uint64 // messages that were settled before they were written
	DiskBytes    int64  // size of all files
	LiveBytes    int64  // size of the records of live messages, and at least that of their shared bodies
	PendingBytes int64
	IndexBytes   int64 // memory used by the indexes of deep queues
	IndexPages   int   // index pages that are on disk
	Segments     int   // segments in the log, including the active one
	Extents      int
}

type counters struct {
	commits, syncs, messages, written, moved, footers, elided atomic.Uint64
}

// Queue returns the queue with the given id, and creates it if necessary.
func (s *Store) Queue(id uint64) *Queue {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queueLocked(id)
}

func (s *Store) queueLocked(id uint64) *Queue {
	q := s.queues[id]
	if q == nil {
		q = &Queue{s: s, id: id, writeState: &idleWriteState}
		s.queues[id] = q
	}
	return q
}

// Queues yields the ids of all queues in ascending order. After Open the caller uses the ids to find the queues that
// have no definition.
func (s *Store) Queues() iter.Seq[uint64] {
	s.mu.Lock()
	ids := slices.AppendSeq(make([]uint64, 0, len(s.queues)), maps.Keys(s.queues))
	s.mu.Unlock()
	slices.Sort(ids)
	return slices.Values(ids)
}

// pressure is Queue.Pressure for a tenant that is not light.
func (s *Store) pressure() <-chan struct{} {
	if s.pending.Load() <= s.pendingMax.Load() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// The count is read again under the lock. Otherwise the signal could turn on after the last call of endPressure.
	return s.slow.Check(s.pending.Load(), s.pendingMax.Load())
}

// subtractPending subtracts n from the pending bytes, and ends the backpressure once they are down to half of the
// limit.
func (s *Store) subtractPending(n int64) {
	left := s.pending.Add(-n)
	if backpressure.Drained(left, s.pendingMax.Load()) {
		s.endPressure()
	}
}

// endPressure wakes the publishers that wait for the disk.
func (s *Store) endPressure() {
	s.mu.Lock()
	s.slow.Clear()
	s.mu.Unlock()
}

// enqueue adds q to the committer's list if add is set, and wakes the committer if necessary.
func (s *Store) enqueue(q *Queue, add bool, r request) {
	s.mu.Lock()
	wake := len(s.dirty) == 0 && s.pollAt.IsZero() // so that the committer plans the write of the settlements
	if add {
		s.dirty = append(s.dirty, q)
	}
	if r.light != nil {
		s.light = r.light
	}
	switch {
	case !s.pollAt.IsZero() && !s.pollAt.After(r.by): // the planned poll is early enough
	case r.urgent:
		wake, s.urgent = !s.urgent, true
	case !r.by.IsZero():
		wake, s.pollAt = true, r.by
	}
	s.mu.Unlock()
	if wake {
		s.wakeCommitter()
	}
}

func (s *Store) wakeCommitter() { pulse.Signal(s.wake) }

func (s *Store) wakeCleaner() { pulse.Signal(s.cleanerWake) }

// SetReclaim says whether the cleaner is to free the space of settled messages although the log is within
// Options.LogMax. That is for a disk that is short of space. One old message can otherwise hold the whole log, and the
// log cannot grow to its limit while publishers are blocked. Each call with true makes the cleaner look again.
// SetReclaim does not wait.
func (s *Store) SetReclaim(on bool) {
	s.reclaiming.Store(on)
	if on {
		s.wakeCleaner()
	}
}

// removeQueue removes a dropped queue, and hands its chunks to the cleaner.
func (s *Store) removeQueue(q *Queue, chunks []*chunk) {
	s.mu.Lock()
	delete(s.queues, q.id)
	s.drops = append(s.drops, q.id)
	if len(chunks) > 0 {
		s.droppedChunks = append(s.droppedChunks, chunks)
	}
	s.mu.Unlock()
	s.wakeCommitter()
	s.wakeCleaner()
}

// Stats returns the current statistics.
func (s *Store) Stats() Stats {
	c := &s.counters
	st := Stats{
		Commits: c.commits.Load(), Syncs: c.syncs.Load(), Messages: c.messages.Load(), WrittenBytes: c.written.Load(),
		MovedBytes: c.moved.Load(), FooterBytes: c.footers.Load(), Elided: c.elided.Load(),
		PendingBytes: s.pending.Load() + s.largePending.load(), IndexBytes: s.indexBytes.Load(),
		IndexPages: s.scratch.pages(),
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	st.Segments, st.Extents = len(s.log), len(s.extents)
	for _, fs := range [][]*file{s.log, s.extents, s.spares} {
		for _, f := range fs {
			st.DiskBytes += f.size
			st.LiveBytes += f.liveBytes()
		}
	}
	if f := s.activeAt.Load(); f != nil {
		st.Segments++
		st.DiskBytes += f.size
		st.LiveBytes += f.liveBytes()
	}
	return st
}

// Close writes and syncs everything that was submitted, notifies the queues, seals the active segment and waits for all
// goroutines to end. Nothing may be appended afterwards. Close returns the error of the last write or sync. The outcome
// of the affected messages has already been reported to their handlers.
func (s *Store) Close() error {
	s.closeOnce.Do(func() {
		s.mu.Lock()
		s.closing = true
		s.mu.Unlock()
		s.wakeCommitter()
		<-s.done
		close(s.stop)
		s.reads.close()
		s.workers.Wait()
		s.closeErr = s.closeFiles(s.lastCheckpoint())
	})
	return s.closeErr
}

// releaseEvery is how often the committer checks for idle queues.
const releaseEvery = time.Second

// releaseIdle frees the writeState of each queue that has been idle since the last call. So the memory that a burst has
// used is released after the burst. The committer calls releaseIdle between two commits.
func (s *committer) releaseIdle(now time.Time) {
	all := len(s.writing)
	s.writing = slices.DeleteFunc(s.writing, func(q *Queue) bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		unwritten := len(q.queued.waiting()) > 0 || len(q.settles) > 0 || len(q.countUpdates) > 0 || q.elided > 0
		if (q.used || q.dirty || unwritten) && !q.dropped {
			q.used = false
			return false
		}
		q.writeState = &idleWriteState
		return true
	})
	s.releaseAt = now.Add(releaseEvery)
	s.checkpoint(now)
	if len(s.writing) <= all/2 {
		s.commit = commit{s: s}
		s.ops.drop()
	}
	if len(s.writing) == 0 {
		s.writing, s.bodies = nil, nil
		s.wakeCleaner() // the last settlements may have made the log worth shrinking
	}
}

// alarms tracks which alarms are on, so that each change is reported once, in order.
type alarms struct {
	mu sync.Mutex // guards on, and is held while a change is reported
	on [alarmKinds]bool
}

func (s *Store) alarm(kind AlarmKind, on bool, err error) {
	a := &s.alarms
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.on[kind] != on {
		a.on[kind] = on
		s.opt.Alarm(Alarm{kind, on, err})
	}
}

// closeFiles closes all files, and returns err joined with any errors from that.
func (s *Store) closeFiles(err error) error {
	errs := []error{err, s.cleaner.manifest.close()}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, fs := range [][]*file{s.log, s.extents, s.spares, s.obsolete, s.awaitingManifest} {
		for _, f := range fs {
			errs = append(errs, f.f.Close())
		}
	}
	return errors.Join(errs...)
}
