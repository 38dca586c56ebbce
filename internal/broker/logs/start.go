package logs

import (
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/quarantine"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/store"
)

// A startup is what a Manager knows from its creation until the definitions are loaded.
type startup struct {
	entries map[uint64]catalog.Entry
	dropped map[uint64]bool
	defined map[uint64]bool // logs whose queues were in the definitions that this start has applied, if only for a time

	inspected map[uint64]*quarantine.Log // see inspect; owned by the goroutine that starts the node
}

// fits reports whether the catalog permits q to own the log of its number. A crash may have kept a rename from the
// catalog.
func (s *startup) fits(q Queue) bool {
	named, o := s.entries[q.Number].Owner, q.Owner
	if slices.Contains(q.Former, named.Name) {
		o.Name = named.Name
	}
	return named == o || named == catalog.Owner{}
}

// inspect is quarantine.Inspect for a log from before the start. It may be called twice for a log.
func (s *startup) inspect(log *store.Queue) *quarantine.Log {
	l, ok := s.inspected[log.ID()]
	if !ok {
		l = quarantine.Inspect(log, rawlog.Layout(log), s.entries[log.ID()])
		s.inspected[log.ID()] = l
	}
	return l
}

// A Match gives the queue with an index another number.
type Match struct {
	Index    int
	Number   uint64
	Returned bool // the log of that number has the queue's earlier messages
}

// Match finds the logs that the durable queues of a single node are to open, at its start. Streams must precede their
// subscriptions in queues. streamOf returns the number of the stream of a subscription. next is as for Applied, before
// and after the matches. m may be nil.
func (m *Manager) Match(queues []Queue, streamOf func(index int) uint64, next uint64) (matches []Match, _ uint64) {
	if m == nil || m.startup == nil {
		return nil, next
	}
	s, next := m.startup, m.firstFree(next)
	free := map[catalog.Owner]uint64{} // the newest log of each owner that is not deleted, and not in use
	for log := range m.known {
		e := s.entries[log]
		mayReturn := e.State != catalog.Divergent && e.State != catalog.Deleted
		if mayReturn && !s.defined[log] && m.store.Queue(log).Len() > 0 {
			free[e.Owner] = max(free[e.Owner], log)
		}
	}
	opened := map[uint64]uint64{} // by queue number: the log from before this start that it opens
	for i, q := range queues {
		owner, number := q.Owner, q.Number
		usable := s.fits(q) && !s.dropped[number] && s.entries[number].State != catalog.Deleted
		if usable && m.known[number] && m.store.Queue(number).Len() > 0 {
			opened[number] = number
			continue
		}
		var other *quarantine.Log
		log := free[owner]
		if log != 0 && (!catalog.IsSubscription(owner.Kind) || describes(log, opened[streamOf(i)])) {
			other = s.inspect(m.store.Queue(log))
		}
		switch {
		case other != nil && other.Reusable:
			opened[number] = log
			rawlog.Unmirror(other.Records, other.Mirrors)
			matches = append(matches, Match{i, log, true})
		case !usable:
			matches = append(matches, Match{i, next, false})
			next++
		}
	}
	return matches, next
}

// firstFree returns next, the number for the next queue, unless the definitions are older than the store. Newer
// definitions may be put back later, so the result also leaves room for the queues in these definitions that have no
// log.
func (m *Manager) firstFree(next uint64) uint64 {
	if m.highest < next {
		return next
	}
	return m.highest + RecoveryGap
}

// RecoveryGap is an upper bound for the queues whose declarations the surviving node of a cluster may have missed. That
// node may have messages of these queues.
const RecoveryGap = 1 << 20

// ResolveUnclaimed drops the logs of deleted queues, and quarantines all other logs without a queue. Call it when all
// definitions are loaded. In a cluster queues do not claim their logs, but are recognised by their numbers. isNumbered
// and isNamed report whether a queue exists. The result is the number from which queues must be numbered so that no
// queue gets a used log; 0 if the numbering is already safe. m may be nil.
func (m *Manager) ResolveUnclaimed(isNumbered func(uint64) bool, isNamed func(vhost, name string) bool) uint64 {
	if m == nil || m.startup == nil {
		return 0
	}
	m.mu.Lock()
	s, unclaimed, next := m.startup, slices.Sorted(maps.Keys(m.known)), m.next
	defined := maps.Clone(s.defined) // a cluster applies changes meanwhile
	m.mu.Unlock()
	var found []*quarantine.Log
	for _, id := range unclaimed {
		if isNumbered(id) {
			continue
		}
		// A node of a cluster may get a snapshot in place of the deletion. But the log of a cluster only advances. If
		// this node once had a queue, and the definitions have passed its number but lack the queue, then the queue was
		// deleted.
		log, e := m.store.Queue(id), s.entries[id]
		deleted := defined[id] || e.State == catalog.Deleted ||
			m.host.Clustered && e.State == catalog.Defined && id < next
		isCopy := id&copyBit != 0 || e.State == catalog.Quarantined // earlier builds did not set the bit
		if deleted || spilled(id) && !isCopy || e.State == catalog.Transient {
			log.Drop()
		} else if l := s.inspect(log); l != nil {
			found = append(found, l)
		} else {
			log.Drop()
		}
	}
	m.mu.Lock()
	m.known, m.startup = nil, nil
	for _, l := range found {
		m.quarantine.Add(l)
	}
	m.mu.Unlock()
	m.saveCatalog(s.entries)
	m.reportQuarantine(isNamed)
	m.mu.Lock()
	defer m.mu.Unlock()
	if free := m.firstFree(m.next); free != m.next {
		return free
	}
	return 0
}

// saveCatalog rewrites the catalog at the end of a start, unless the catalog already has the right entries. had is the
// catalog's contents at the start.
func (m *Manager) saveCatalog(had map[uint64]catalog.Entry) {
	queues := m.host.Queues()
	m.mu.Lock()
	defer m.mu.Unlock()
	err := m.catalog.Update(had, m.entries(queues))
	if err == nil {
		return
	}
	m.host.Log.Warn("names of queues not recorded beside their messages", "error", err)
	for log := range m.quarantine.All() {
		if m.host.Clustered && had[log].State == catalog.Defined {
			m.catalog.Remove() // or a later start could assume that the log's queue was deleted
			return
		}
	}
}
