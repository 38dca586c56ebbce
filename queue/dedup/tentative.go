package dedup

import (
	"cmp"
)

// These methods are for the deduplicating exchange, which stores no messages. It adds the id in x-deduplication-header
// tentatively, and keeps the id only if the message reaches all its queues. The exchange numbers its messages.

// Find reports whether an id is remembered, and returns the number of its message; 0 for an id from a record.
func (st *Store) Find(now int64, id Digest) (number uint64, ok bool) {
	if e := st.window(ownScope).current(now, id); e != nil {
		return e.seq, true
	}
	return 0, false
}

// AddTentative remembers the id of a message, but stores nothing: see Index.Tentative. size is that of the window.
func (st *Store) AddTentative(now int64, id Digest, expires int64, size int, number uint64) {
	st.addToWindow(now, ownScope, st.affordable(ownScope, size), knownID{id, expires}, number, false)
}

// Withdraw undoes AddTentative, unless a later message has added the id again.
func (st *Store) Withdraw(id Digest, number uint64) {
	w := st.window(ownScope)
	if e := w.find(id); e != nil && e.seq == number {
		w.strike(e)
	}
}

// Keep adds a tentative id to the next record of a durable log. oldest is the number of the oldest message in flight.
func (st *Store) Keep(id Digest, expires int64, size int, oldest uint64) {
	st.delta.id(ownScope, size, knownID{id, expires})
	st.Changelog.Cover(oldest)
}

// FirstUnstored returns the lowest value of oldest in the calls of Keep whose records have no outcome yet; 0 if there
// is no such call.
func (st *Store) FirstUnstored() uint64 {
	return cmp.Or(st.Changelog.FirstUncommitted(), st.Changelog.FirstUnwritten())
}
