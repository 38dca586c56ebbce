package integrity

import (
	"encoding/json"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/machine/pulse"
)

// entriesMax limits the entries of a node, and so the size of their file.
const entriesMax = 1000

// others is the subject of the entry that sums up the losses for which there is no room.
var others = Subject{File: "(others)"}

const (
	saveEvery  = 100 * time.Millisecond // least time between two writes, so that a burst of incidents needs few
	retryEvery = 10 * time.Second       // after a failed write
)

// A Recorder keeps the incidents of a node. Its methods may be called by any goroutine, and only Sync and Close
// wait for the disk.
type Recorder struct {
	// immutable
	log       *slog.Logger
	save      func([]byte) error
	closed    chan struct{}
	end       func()        // closes closed
	requested chan struct{} // see PropagationRequested

	stops    atomic.Pointer[func() []Stop]
	saver    sync.WaitGroup
	flushing sync.Mutex // held while the entries are saved

	mu           sync.Mutex // guards the fields below
	entries      []*Entry   // oldest first
	totals       Totals
	unpropagated map[Subject]int // counts the requests that wait for Propagate
	dirty        bool            // entries differ from what was saved
	saving       bool            // the saver runs, or there is none
}

// New returns a Recorder that writes its lines to log. save replaces the stored entries, and may be nil. saved is the
// last data that an earlier process has passed to save.
func New(log *slog.Logger, saved []byte, save func([]byte) error) *Recorder {
	r := &Recorder{log: log, save: save, closed: make(chan struct{}), saving: save == nil}
	r.end = sync.OnceFunc(func() { close(r.closed) })
	r.requested, r.unpropagated = make(chan struct{}, 1), map[Subject]int{}
	var entries []savedEntry
	if err := json.Unmarshal(saved, &entries); err != nil && len(saved) > 0 {
		log.Error("the record of earlier damage and losses is unreadable: see the older log files", "error", err)
		return r
	}
	for _, e := range entries {
		if e.Unpropagated {
			r.unpropagated[e.Subject]++
		} else {
			r.entries = append(r.entries, &e.Entry)
		}
	}
	return r
}

// Record logs and counts an incident.
func (r *Recorder) Record(in Incident) {
	subject := in.Subject
	if subject.Queue != "" || subject.Exchange != "" {
		subject.File = ""
	}
	r.mu.Lock()
	e := r.entry(subject)
	fresh := e.count(&in, &r.totals)
	if fresh {
		e.Last = time.Now()
		r.changed()
	}
	if fresh && in.Kind == Lost {
		r.request(subject)
	}
	r.mu.Unlock()
	if fresh {
		in.write(r.log)
	}
}

// entry returns the entry of a subject, and adds it if necessary. The oldest entry without a loss makes room; a loss is
// never dropped. r.mu is held.
func (r *Recorder) entry(s Subject) *Entry {
	if i := slices.IndexFunc(r.entries, func(e *Entry) bool { return e.Subject == s }); i >= 0 {
		return r.entries[i]
	}
	if len(r.entries) >= entriesMax && s != others {
		i := slices.IndexFunc(r.entries, func(e *Entry) bool { return !e.IsLoss() })
		if i < 0 {
			return r.entry(others)
		}
		r.entries = slices.Delete(r.entries, i, i+1)
	}
	e := &Entry{Subject: s, First: time.Now()}
	r.entries = append(r.entries, e)
	return e
}

// Entries returns a copy of the entries, the oldest first.
func (r *Recorder) Entries() []Entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := make([]Entry, len(r.entries))
	for i, e := range r.entries {
		out[i] = *e
		out[i].Offsets = slices.Clone(e.Offsets)
	}
	return out
}

// WatchStops sets the source of Stops. list must not wait.
func (r *Recorder) WatchStops(list func() []Stop) { r.stops.Store(&list) }

// Stops returns the queues that damage keeps from going on at present, as far as this node knows.
func (r *Recorder) Stops() []Stop {
	if list := r.stops.Load(); list != nil {
		return (*list)()
	}
	return nil
}

// Totals returns the counters.
func (r *Recorder) Totals() Totals {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.totals
	for _, e := range r.entries {
		if e.IsLoss() {
			t.Losses++
		}
	}
	return t
}

// Dismiss deletes the entries of the subjects that which selects.
func (r *Recorder) Dismiss(which func(Subject) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := len(r.entries)
	r.entries = slices.DeleteFunc(r.entries, func(e *Entry) bool { return which(e.Subject) })
	if len(r.entries) < before {
		r.changed()
	}
}

// changed has the entries saved. r.mu is held.
func (r *Recorder) changed() {
	r.dirty = true
	if !r.saving {
		r.saving = true
		r.saver.Go(r.keepSaving) // ends when the entries are saved, or with Close
	}
}

func (r *Recorder) keepSaving() {
	for failed := false; ; {
		wait := saveEvery
		err := r.flush()
		if err != nil {
			wait = retryEvery
			if !failed {
				r.log.Error("the record of damage and losses is not saved", "error", err)
			}
		}
		failed = err != nil
		if !pulse.Sleep(r.closed, wait) {
			return
		}
		r.mu.Lock()
		r.saving = r.dirty
		done := !r.saving
		r.mu.Unlock()
		if done {
			return
		}
	}
}

// Sync returns when the incidents recorded so far are saved, or the attempt has failed. The saver logs a failure, and
// tries again. Call Sync before you remove the evidence of a loss.
func (r *Recorder) Sync() {
	if r.flush() != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.changed()
	}
}

// flush saves the entries if they have changed.
func (r *Recorder) flush() error {
	r.flushing.Lock()
	defer r.flushing.Unlock()
	r.mu.Lock()
	dirty := r.dirty && r.save != nil
	r.dirty = false
	r.mu.Unlock()
	if !dirty {
		return nil
	}
	data, err := json.Marshal(r.savedEntries())
	if err == nil {
		err = r.save(data)
	}
	if err != nil {
		r.mu.Lock()
		r.dirty = true
		r.mu.Unlock()
	}
	return err
}

// Close saves the entries. It is called after the last call of Record and Dismiss.
func (r *Recorder) Close() error {
	r.end()
	r.saver.Wait()
	return r.flush()
}
