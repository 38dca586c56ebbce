package integrity

import (
	"maps"

	"github.com/warrenmq/warren/internal/machine/pulse"
)

// A savedEntry is an Entry, or with Unpropagated only the subject of a request that waits for Propagate.
type savedEntry struct {
	Entry
	Unpropagated bool `json:"unpropagated,omitempty"`
}

func (r *Recorder) savedEntries() []savedEntry {
	all := []savedEntry{}
	for _, e := range r.Entries() {
		all = append(all, savedEntry{Entry: e})
	}
	for s := range r.requests() {
		all = append(all, savedEntry{Subject: s, Unpropagated: true})
	}
	return all
}

func (r *Recorder) requests() map[Subject]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.unpropagated)
}

// RequestPropagation makes Propagate visit a subject, as an incident of the kind Lost does. It adds no entry.
func (r *Recorder) RequestPropagation(s Subject) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.request(s)
}

// request implements RequestPropagation. r.mu is held.
func (r *Recorder) request(s Subject) {
	r.unpropagated[s]++
	r.changed()
	pulse.Signal(r.requested)
}

// PropagationRequested returns the channel that gets a value when Propagate has new work.
func (r *Recorder) PropagationRequested() <-chan struct{} { return r.requested }

// Propagate calls f for each subject with new losses, and reports whether all calls have returned true. The losses of
// the other subjects stay new, even across Dismiss and a restart. Only one goroutine may call Propagate.
func (r *Recorder) Propagate(f func(Subject) (done bool)) (all bool) {
	all = true
	for s, n := range r.requests() {
		if !f(s) {
			all = false
			continue
		}
		r.mu.Lock()
		if r.unpropagated[s] == n { // else there was another request meanwhile
			delete(r.unpropagated, s)
			r.changed()
		}
		r.mu.Unlock()
	}
	return all
}
