package store

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/machine/pulse"
)

// Only wrong or absent bytes prove damage. A disk that returns an error may have the record, and may return it later.
// So by default a read waits until the disk works again, or an operator discards the block: see badblocks.go and
// docs/decisions/0045-read-errors.md.

// ErrIO is wrapped by Message.Err if the disk has returned an error. The message may be intact, and must not be given
// up. Only Queue.Verify and the reads of FailFast return such messages.
var ErrIO = errors.New("the disk fails")

// readError classifies the error of a short read. The end of the file means that the file was shortened.
func (f *file) readError(err error) error {
	if errors.Is(err, io.EOF) {
		return err
	}
	f.failsReads.Store(true)
	return fmt.Errorf("%w: %w", ErrIO, err)
}

// CutAtIOError returns the messages before the first message with ErrIO, and releases the others. If no message
// precedes that message, CutAtIOError returns its error.
func CutAtIOError(list []Message) (_ []Message, err error) {
	i := slices.IndexFunc(list, func(m Message) bool { return errors.Is(m.Err, ErrIO) })
	if i < 0 {
		return list, nil
	} else if i == 0 {
		err = list[0].Err
	}
	for k := i; k < len(list); k++ {
		list[k].Release()
	}
	return slices.Delete(list, i, len(list)), err
}

// FailFast reads a Queue without waiting for a disk that returns errors. The messages concerned have ErrIO. FailFast is
// for callers that can get a message from another node.
type FailFast struct{ Queue *Queue }

// Read is like Queue.Read.
func (f FailFast) Read(from, to uint64, maxBytes int, done func([]Message, error)) {
	f.read(rangeRequest(from, to, maxBytes, done))
}

// ReadEach is like Queue.ReadEach.
func (f FailFast) ReadEach(seqs []uint64, maxBytes int, done func([]Message, error)) {
	f.read(eachRequest(seqs, maxBytes, done))
}

// ReadRegions is like Queue.ReadRegions.
func (f FailFast) ReadRegions(from, to uint64, maxBytes int, accept func(*Message) bool, done func([]Message, error)) {
	f.read(regionsRequest(from, to, maxBytes, accept, done))
}

// Times is like Queue.Times. Queue.WithoutMetadata has the messages that are left out, as for Timed and Priorities.
func (f FailFast) Times() []Timed { return f.Queue.times((*file).entries, (*entry).isOrdinary) }

// Timed is like Queue.Timed.
func (f FailFast) Timed() []Timed { return f.Queue.times((*file).entries, (*entry).isTimed) }

// Priorities is like Queue.Priorities.
func (f FailFast) Priorities(yield func(seq uint64, priority uint8, bytes int64)) {
	f.Queue.priorities((*file).entries, yield)
}

func (f FailFast) read(r *readRequest) {
	r.failFast = true
	f.Queue.read(r)
}

// failFirst returns the first live message in wanted as unreadable, or nil if none is live. It is for messages whose
// locations cannot be read.
func (q *Queue) failFirst(wanted []Range, cause error) []Message {
	for _, w := range wanted {
		if seq, ok := q.First(w.From); ok && seq <= w.To {
			m := Message{Seq: seq}
			m.fail(q.id, cause)
			return []Message{m}
		}
	}
	return nil
}

// answer passes the result of a request to its caller, or schedules a retry if the disk has failed.
func (s *Store) answer(r *readRequest, list []Message) {
	var err error
	if !r.failFast {
		list, err = CutAtIOError(list)
		for i := range list {
			r.q.reportDamaged(&list[i])
		}
		MarkLost(list)
	}
	switch {
	case r.q.setStalled(&r.stalled, err):
		time.AfterFunc(s.opt.ProbeInterval, func() { s.requeue([]*readRequest{r}) })
	case err != nil:
		r.done(nil, ErrClosed)
	default:
		r.done(list, nil)
	}
}

// awaitEntries is like file.entries, but starts again after an I/O error, until the store closes. So yield may get an
// entry more than once.
func (q *Queue) awaitEntries(f *file, yield func(*entry)) error {
	s, stalled := q.s, false
	defer q.setStalled(&stalled, nil)
	for {
		err := f.entries(yield)
		if !errors.Is(err, ErrIO) || !q.setStalled(&stalled, err) {
			return err
		}
		if !pulse.Sleep(s.stop, s.opt.ProbeInterval) {
			return err
		}
	}
}

// stalledReads counts the requests that wait for a disk that returns errors.
type stalledReads struct {
	mu      sync.Mutex // guards the fields below, and orders the changes of AlarmRead
	of      map[*Queue]int
	stopped bool // see StopWaiting
}

// setStalled sets a reader's flag if its last attempt has failed, and else clears the flag. It reports whether the
// reader is to try again. AlarmRead is on while any flag is set.
func (q *Queue) setStalled(stalled *bool, err error) (retry bool) {
	if !*stalled && err == nil {
		return false
	}
	all := &q.s.stalled
	all.mu.Lock()
	defer all.mu.Unlock()
	retry = err != nil && !all.stopped
	if err != nil && !retry {
		q.mu.Lock()
		q.halted = true
		q.mu.Unlock()
	}
	switch {
	case retry == *stalled:
	case retry:
		all.of[q]++
	case all.of[q] == 1:
		delete(all.of, q)
	default:
		all.of[q]--
	}
	*stalled = retry
	q.s.alarm(AlarmRead, len(all.of) > 0, err)
	return retry
}

// Stalled returns the ids of the queues with reads that wait for the disk, in any order.
func (s *Store) Stalled() (ids []uint64) {
	s.stalled.mu.Lock()
	defer s.stalled.mu.Unlock()
	for q := range s.stalled.of {
		ids = append(ids, q.id)
	}
	return ids
}

// Interrupted reports whether a shutdown may have failed a read of q: StopWaiting has done so, or Close was called.
func (q *Queue) Interrupted() bool {
	q.s.mu.Lock()
	closing := q.s.closing
	q.s.mu.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	return closing || q.halted
}

// StopWaiting makes the reads that wait for the disk fail with ErrClosed, from now on. It is the first step of a
// shutdown. The queues of such reads ignore further messages and settlements, which may rest on the failed read.
func (s *Store) StopWaiting() {
	s.stalled.mu.Lock()
	defer s.stalled.mu.Unlock()
	s.stalled.stopped = true
}
