// Package logs matches the logs in a node's store with the queues in its definitions. The store can be older or newer
// than the definitions, or the two can have diverged. A catalog beside the store names the owner of each log.
//
// These rules hold whatever the store and the definitions contain:
//
//   - A log with messages is dropped only if its queue is known to be deleted. Any other log without a queue is
//     quarantined.
//   - A queue never opens the log of another owner, nor a log that was dropped.
//   - A new queue never gets a number that the store or the catalog has seen.
package logs

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/quarantine"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/queue"
)

// A Host is the broker of a Manager.
type Host struct {
	Log       *slog.Logger
	Incidents *integrity.Recorder
	Clustered bool
	Queues    func() []Queue // with numbered logs, including system queues; called without locks
}

// A Queue describes a queue with a numbered log.
type Queue struct {
	Number    uint64
	Owner     catalog.Owner
	Former    []string // its earlier names
	Transient bool
}

func (q Queue) catalogEntry() catalog.Entry {
	if q.Transient {
		return catalog.Entry{Owner: q.Owner, State: catalog.Transient}
	}
	return catalog.Entry{Owner: q.Owner, State: catalog.Defined}
}

// A Manager has the logs of a node. The methods that say so take a nil Manager, for a broker without a store.
type Manager struct {
	host  Host
	store *store.Store
	cache *queue.Cache
	spill atomic.Uint64 // last number given to a log of a transient queue

	mu         sync.Mutex      // guards the fields below
	known      map[uint64]bool // unclaimed logs from before the start; nil after ResolveUnclaimed
	startup    *startup        // likewise nil
	catalog    catalog.File
	highest    uint64 // highest queue number in the store or the catalog
	next       uint64 // see Applied
	quarantine quarantine.Set
	returned   map[uint64]uint64 // by queue number: the quarantined log that it took over
	uploads    map[uint64]upload // by the log's id
}

// New returns a Manager that uses s. cacheBytes is the memory for waiting messages in all queues together.
func New(s *store.Store, cacheBytes int64) *Manager {
	m := &Manager{
		store: s, cache: &queue.Cache{Limit: cacheBytes}, known: map[uint64]bool{}, next: 1,
		startup: &startup{
			dropped: map[uint64]bool{}, defined: map[uint64]bool{}, inspected: map[uint64]*quarantine.Log{},
		},
		returned: map[uint64]uint64{}, uploads: map[uint64]upload{},
	}
	for id := range s.Queues() {
		m.known[id] = true
		m.use(id)
	}
	for id := range s.Dropped() {
		m.startup.dropped[id] = true
		m.use(id)
	}
	// Numbers for transient queues. These numbers must differ from the numbers of durable queues, and from the numbers
	// used before a restart.
	m.spill.Store(1<<63 | uint64(time.Now().UnixMilli())<<20)
	return m
}

// Cache returns the shared memory for waiting messages.
func (m *Manager) Cache() *queue.Cache { return m.cache }

// Storage returns the storage for a new queue. number is the number of a durable queue, 0 for any other. m may be nil.
func (m *Manager) Storage(number uint64) queue.Storage {
	if m == nil {
		return queue.Storage{}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	log := m.logOf(number)
	st := queue.Storage{Cache: m.cache, OnDisk: true, Open: func() queue.Log {
		if number == 0 {
			return m.NewTransient()
		}
		return m.store.Queue(log)
	}}
	_, uploaded := m.uploads[number]
	if log != number || number != 0 && m.known[number] || uploaded {
		st.Recovered = true
		st.Stalled = func() bool { return slices.Contains(m.store.Stalled(), log) }
		st.Interrupted = func() bool { return m.store.Queue(log).Interrupted() }
		delete(m.known, number)
	}
	return st
}

// spilled reports whether a log is that of a transient queue.
func spilled(log uint64) bool { return log>>63 != 0 }

// numberMask selects the queue's number from the id of a log. Early builds kept a priority in the higher bits, and the
// store may still list such logs as dropped.
const numberMask = 1<<48 - 1

// UseCatalog makes m record the owners of logs in the file at path, and reads what earlier starts have recorded. Call
// UseCatalog before Attach. Without a catalog, messages return from quarantine only with the number of their queue.
func (m *Manager) UseCatalog(disk machine.Disk, path string) (err error) {
	m.startup.entries, err = m.catalog.Open(disk, path)
	for log := range m.startup.entries {
		m.use(log)
	}
	return err
}

// use records that a log's number was used.
func (m *Manager) use(log uint64) {
	if !spilled(log) {
		m.highest = max(m.highest, log&numberMask)
	}
}

// Log returns the id of the log of the queue with a number. The id is that number, unless a single node has returned a
// quarantined log to the queue since its start. m may be nil.
func (m *Manager) Log(number uint64) uint64 {
	if m == nil {
		return number
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.logOf(number)
}

// logOf is Log; m.mu is held.
func (m *Manager) logOf(number uint64) uint64 {
	if log, ok := m.returned[number]; ok {
		return log
	}
	return number
}

// Define records that the definitions have q, which is about to be opened. m may be nil.
func (m *Manager) Define(q Queue) {
	if m == nil || q.Number == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch s := m.startup; {
	case s == nil:
		m.use(q.Number)
		m.catalog.Add(m.logOf(q.Number), q.catalogEntry())
	case m.known[q.Number] && s.fits(q):
		s.defined[q.Number] = true
	}
}

// SyncDeletions makes sure that the catalog offers no deleted log to a new queue, even after a power cut. It precedes
// each snapshot of the definitions. m may be nil.
func (m *Manager) SyncDeletions() {
	if m == nil {
		return
	}
	m.mu.Lock()
	due := m.catalog.SyncDeletions()
	m.mu.Unlock()
	if !due {
		return
	}
	if err := m.rewriteCatalog(); err != nil {
		m.host.Log.Warn("deletions of queues not recorded beside their messages", "error", err)
	}
}

// rewriteCatalog replaces the catalog by the present entries. No change may be applied meanwhile.
func (m *Manager) rewriteCatalog() error {
	queues := m.host.Queues()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.catalog.Rewrite(m.entries(queues))
}

// Applied brings the catalog up to date. The goroutine that applies changes calls it after each change. next is the
// lowest queue number that is not taken. m may be nil.
func (m *Manager) Applied(next uint64) {
	if m == nil {
		return
	}
	m.mu.Lock()
	m.next = next
	due, err := m.catalog.Flush()
	m.mu.Unlock()
	if due {
		err = m.rewriteCatalog()
	}
	if err != nil {
		m.host.Log.Warn("names of queues not recorded beside their messages", "error", err)
	}
}

// entries returns what the catalog should contain. m.mu is held.
func (m *Manager) entries(queues []Queue) map[uint64]catalog.Entry {
	entries := make(map[uint64]catalog.Entry, len(queues))
	for _, q := range queues {
		m.use(q.Number)
		entries[m.logOf(q.Number)] = q.catalogEntry()
	}
	for log, l := range m.quarantine.All() {
		entries[log] = l.CatalogEntry()
	}
	for log := range m.uploads {
		entries[log] = uploadEntry
	}
	if _, ok := entries[m.highest]; !ok && m.highest > 0 {
		entries[m.highest] = catalog.Entry{State: catalog.Highest}
	}
	return entries
}

// Attach gives m its broker, before any other use by that broker. m may be nil.
func (m *Manager) Attach(h Host) {
	if m != nil {
		m.host = h
	}
}

// Store returns the store with the logs.
func (m *Manager) Store() *store.Store { return m.store }

// NewTransient returns a new log that the next start drops.
func (m *Manager) NewTransient() *store.Queue { return m.store.Queue(m.spill.Add(1)) }

// RecordDeletion records in the catalog of a single node that the definitions no longer have q. The store drops the log
// in the background, and a snapshot of the definitions keeps no trace of q. After a crash between the two, a new queue
// of the same name would get the deleted messages. For a cluster see ResolveUnclaimed. m may be nil.
func (m *Manager) RecordDeletion(q Queue) {
	m.locked(func() { m.catalog.Add(m.logOf(q.Number), catalog.Entry{Owner: q.Owner, State: catalog.Deleted}) })
}

// locked calls f with m.mu held, unless m is nil.
func (m *Manager) locked(f func()) {
	if m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		f()
	}
}

// ReportUnreadable reports lost messages, and waits until the report is saved: the caller is about to settle them.
func ReportUnreadable(to *integrity.Recorder, of integrity.Subject, n int, exact bool) {
	in := integrity.Incident{Kind: integrity.Lost, Subject: of, Messages: int64(n), Cause: "unreadable on disk"}
	if !exact {
		in.Inexact, in.Cause = true, "missing on disk"
	}
	to.Record(in)
	to.Sync()
}
