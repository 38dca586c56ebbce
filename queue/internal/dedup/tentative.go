package dedup

import (
	"cmp"
)

// These methods are for the deduplicating exchange, which stores no messages. It adds the id in x-deduplication-header
// tentatively, and keeps the id only if the message reaches all its queues. The timestamp of the message takes the
// place of its position.

// Find reports whether an id is remembered, and returns its timestamp. That timestamp is 0 if the record lacks it.
func (st *Store) Find(now int64, id Digest) (timestamp uint64, ok bool) {
	if e := st.window(ownScope).current(now, id); e != nil {
		return e.seq, true
	}
	return 0, false
}

// LimitTimestamps makes the timestamps above a limit unknown, and returns the highest of the others.
func (st *Store) LimitTimestamps(limit uint64) (last uint64) {
	if w := st.window(ownScope); w != nil {
		for e := range w.all() {
			if e.seq > limit {
				e.seq, st.invalid = 0, true
			}
			last = max(last, e.seq)
		}
	}
	return last
}

// AddTentative remembers the id of a message, but stores nothing: see Index.Tentative. size is that of the window.
func (st *Store) AddTentative(now int64, id Digest, expires int64, size int, timestamp uint64) {
	st.addToWindow(now, ownScope, st.affordable(ownScope, size), knownID{id, expires}, timestamp, false)
}

// Withdraw undoes AddTentative, unless a later message has added the id again.
func (st *Store) Withdraw(id Digest, timestamp uint64) {
	w := st.window(ownScope)
	if e := w.find(id); e != nil && e.seq == timestamp {
		w.strike(e)
	}
}

// Keep adds a tentative id to the next record of a durable log. oldest is the number of the oldest message in flight.
func (st *Store) Keep(id Digest, expires int64, size int, timestamp, oldest uint64) {
	st.delta.id(ownScope, size, knownID{id, expires}, timestamp)
	st.Changelog.Cover(oldest)
}

// FirstUnstored returns the lowest value of oldest in the calls of Keep whose records have no outcome yet; 0 if there
// is no such call.
func (st *Store) FirstUnstored() uint64 {
	return cmp.Or(st.Changelog.FirstUncommitted(), st.Changelog.FirstUnwritten())
}
