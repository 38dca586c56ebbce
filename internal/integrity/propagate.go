package integrity

import (
	"maps"
	"slices"
)

// A savedEntry is an Entry, or with Unpropagated only the subject of a request that waits for Propagate.
type savedEntry struct {
	Entry
	Unpropagated bool `json:"unpropagated,omitempty"`
	// IDsFreed is missing in the entries of earlier versions, which have kept the deduplication ids of lost messages.
	IDsFreed bool `json:"ids_freed,omitempty"`
}

func (r *Recorder) savedEntries() []savedEntry {
	all, keeping := []savedEntry{}, r.KeepingIDs()
	for _, e := range r.Entries() {
		all = append(all, savedEntry{Entry: e, IDsFreed: !slices.Contains(keeping, e.Subject)})
	}
	for s := range r.requests() {
		all = append(all, savedEntry{Entry: Entry{Subject: s}, Unpropagated: true})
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
	select {
	case r.requested <- struct{}{}:
	default:
	}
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

// KeepingIDs returns the subjects whose losses an earlier version has reported, until MarkIDsFreed.
func (r *Recorder) KeepingIDs() []Subject {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.keepingIDs)
}

// MarkIDsFreed records that a subject has forgotten its deduplication ids, and requests the propagation of its loss.
func (r *Recorder) MarkIDsFreed(s Subject) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keepingIDs = slices.DeleteFunc(r.keepingIDs, func(other Subject) bool { return other == s })
	r.request(s)
}
