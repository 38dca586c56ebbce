package store

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
)

// Only wrong or absent bytes prove damage. A disk that returns an error may have the record, and may return it later.
// Queues settle the messages that they get with an error. So by default a read waits until the disk works again. See
// docs/decisions/0045-read-errors.md.

// ErrIO is wrapped by Message.Err if the disk has returned an error. The message may be intact, and must not be given
// up. Only Queue.Verify and the reads of FailFast return such messages.
var ErrIO = errors.New("the disk fails")

// readError classifies the error of a short read. The end of the file means that the file was shortened.
func readError(err error) error {
	if errors.Is(err, io.EOF) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrIO, err)
}

// CutAtIOError returns the messages before the first message with ErrIO, and releases the others. If no message
// precedes that message, CutAtIOError returns its error.
func CutAtIOError(list []Message) (_ []Message, err error) {
	for i := range list {
		if !errors.Is(list[i].Err, ErrIO) {
			continue
		}
		if i == 0 {
			err = list[0].Err
		}
		for k := i; k < len(list); k++ {
			list[k].release()
		}
		return slices.Delete(list, i, len(list)), err
	}
	return list, nil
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
	}
	s.setStalled(&r.stalled, err)
	if err != nil {
		time.AfterFunc(s.opt.ProbeInterval, func() { s.requeue([]*readRequest{r}) })
		return
	}
	r.done(list, nil)
}

// awaitEntries is like file.entries, but starts again after an I/O error, until the store closes. So yield may get an
// entry more than once.
func (s *Store) awaitEntries(f *file, yield func(*entry)) error {
	stalled := false
	defer s.setStalled(&stalled, nil)
	for {
		err := f.entries(yield)
		if !errors.Is(err, ErrIO) {
			return err
		}
		s.setStalled(&stalled, err)
		select {
		case <-s.stop:
			return err
		case <-time.After(s.opt.ProbeInterval):
		}
	}
}

// stalledReads counts the requests that wait for a disk that returns errors.
type stalledReads struct {
	mu sync.Mutex // guards n, and orders the changes of AlarmRead
	n  int
}

// setStalled sets a reader's flag if its last attempt has failed, and else clears the flag. AlarmRead is on while any
// flag is set.
func (s *Store) setStalled(stalled *bool, err error) {
	if *stalled == (err != nil) {
		return
	}
	*stalled = err != nil
	s.stalled.mu.Lock()
	defer s.stalled.mu.Unlock()
	if *stalled {
		s.stalled.n++
	} else {
		s.stalled.n--
	}
	s.alarm(AlarmRead, s.stalled.n > 0, err)
}
