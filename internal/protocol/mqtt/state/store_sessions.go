package state

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// A storedEntry is a table.Row whose key is the session and the name.
type storedEntry struct {
	session  uint64 // present number of the session's queue
	data     string // the name, and then the value
	nameSize int
	seq      uint64
}

// entryOverhead is the memory of an entry besides its data, in bytes, if no other entry has its name.
const entryOverhead = 128

// entryAt returns the place of an entry in the set.
func entryAt(session uint64, name string) storedEntry {
	return storedEntry{session: session, data: name, nameSize: len(name)}
}

func (e storedEntry) name() string { return e.data[:e.nameSize] }

func (e storedEntry) Before(o storedEntry) bool {
	return e.session < o.session || e.session == o.session && e.name() < o.name()
}

func (e storedEntry) Records(f func(uint64)) { f(e.seq) }

func (x *storeEngine) growthByEntry(w *write) growth {
	size := int64(len(w.Key) + len(w.Value))
	if old, ok := x.entries.Get(entryAt(x.owner.SessionNumber(w.Session), w.Key)); ok {
		return growth{sessionBytes: max(size-int64(len(old.data)), 0)}
	}
	return growth{sessionBytes: size + entryOverhead}
}

// epochEntry names the entry by which a connection shuts out the earlier connections of its session. The value is a
// uvarint. A write with a lower Epoch has no effect, and is refused. Without this entry a connection whose node has
// missed the takeover could overwrite the entries of the next connection.
const epochEntry = "epoch"

// isLate reports whether the session has a higher epoch than w.
func (x *storeEngine) isLate(w *write) bool {
	if w.Epoch == 0 {
		return false
	}
	e, _ := x.entries.Get(entryAt(x.owner.SessionNumber(w.Session), epochEntry))
	epoch, _ := binary.Uvarint([]byte(e.data[e.nameSize:]))
	return w.Epoch < epoch
}

// putEntry reports false if the session's queue is deleted.
func (x *storeEngine) putEntry(w *write, seq uint64) bool {
	session := x.owner.SessionNumber(w.Session)
	if session == 0 {
		return false
	}
	e := storedEntry{session, join(w.Key, w.Value), len(w.Key), seq}
	if old, ok := x.entries.Put(e); ok {
		x.releaseEntry(old)
	}
	if x.names == nil {
		x.names = map[string]int{}
	}
	x.names[e.name()]++
	x.sessionBytes += int64(len(e.data)) + entryOverhead
	if w.Session.Store != x.owner.ID() {
		x.markRestored(session, w.Session.Queue)
	}
	return true
}

func (x *storeEngine) deleteEntry(session uint64, name string) {
	if old, ok := x.entries.Delete(entryAt(session, name)); ok {
		x.releaseEntry(old)
	}
}

// releaseEntry removes all traces of an entry that has left the set.
func (x *storeEngine) releaseEntry(e storedEntry) {
	if n := x.names[e.name()]; n > 1 {
		x.names[e.name()] = n - 1
	} else {
		delete(x.names, e.name())
	}
	x.sessionBytes -= int64(len(e.data)) + entryOverhead
}

func (x *storeEngine) hasEntries(session uint64) bool {
	for e := range x.entries.From(entryAt(session, "")) {
		return e.session == session
	}
	return false
}

// entriesOf returns the entries of a session, in the order of their records.
func (x *storeEngine) entriesOf(session uint64) (list []storedEntry) {
	for e := range x.entries.From(entryAt(session, "")) {
		if e.session != session {
			break
		}
		list = append(list, e)
	}
	slices.SortFunc(list, func(a, b storedEntry) int { return cmp.Compare(a.seq, b.seq) })
	return list
}

// Queues implements table.Referrer, like the next two.
func (x *storeEngine) Queues(above uint64) (numbers []uint64) {
	for e := range x.entries.From(entryAt(above+1, "")) {
		numbers = append(numbers, e.session)
	}
	return numbers
}

// QueueRenamed has nothing to do: the name of a session's queue follows from its client id.
func (*storeEngine) QueueRenamed(uint64, string) {}

// QueueDeleted ends a session.
func (x *storeEngine) QueueDeleted(now int64, session uint64) {
	for _, e := range x.entriesOf(session) {
		x.deleteEntry(session, e.name())
		if x.names[e.name()] == 0 {
			x.owner.LastEntryEnded(e.name())
		}
	}
	if w := x.waitingFor[session]; w != nil {
		x.schedule(w, min(w.at, now))
	}
}
