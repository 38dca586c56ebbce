package broker

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// Messages provides storage on disk for the messages of all queues, in the node's store.
type Messages struct {
	store *store.Store
	cache *queue.Cache
	spill atomic.Uint64 // last number given to a log of a transient queue

	mu         sync.Mutex      // guards the fields below
	known      map[uint64]bool // unclaimed logs from before the start; nil after resolveUnclaimed
	startup    *startup        // likewise nil
	catalog    catalog.File
	highest    uint64                              // highest queue number in the store or the catalog
	next       uint64                              // logState.next after the last change
	quarantine map[uint64]*quarantinedLog          // by the log's id
	byOwner    map[catalog.Owner][]*quarantinedLog // logs that may return automatically, oldest first
	returned   map[uint64]uint64                   // by queue number: the quarantined log that it took over
	uploads    map[uint64]upload                   // by the log's id
}

// NewMessages returns a Messages that uses s. cacheBytes is the memory for waiting messages in all queues together.
func NewMessages(s *store.Store, cacheBytes int64) *Messages {
	m := &Messages{
		store: s, cache: &queue.Cache{Limit: cacheBytes}, known: map[uint64]bool{}, next: 1,
		startup: &startup{
			dropped: map[uint64]bool{}, defined: map[uint64]bool{}, inspected: map[uint64]*quarantinedLog{},
		},
		quarantine: map[uint64]*quarantinedLog{}, byOwner: map[catalog.Owner][]*quarantinedLog{},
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
func (m *Messages) Cache() *queue.Cache { return m.cache }

// storage returns the storage for a new queue. number is the number of a durable queue, 0 for any other.
func (m *Messages) storage(number uint64) queue.Storage {
	if m == nil {
		return queue.Storage{}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	log := m.logOf(number)
	st := queue.Storage{Cache: m.cache, OnDisk: true, Open: func() queue.Log {
		if number == 0 {
			return m.store.Queue(m.spill.Add(1))
		}
		return m.store.Queue(log)
	}}
	_, uploaded := m.uploads[number]
	if log != number || number != 0 && m.known[number] || uploaded {
		st.Recovered = true
		st.Stalled = func() bool { return slices.Contains(m.store.Stalled(), log) }
		delete(m.known, number)
	}
	return st
}

// spilled reports whether a log is that of a transient queue.
func spilled(log uint64) bool { return log>>63 != 0 }

// numberMask selects the queue's number from the id of a log. Early builds kept a priority in the higher bits, and the
// store may still list such logs as dropped.
const numberMask = 1<<48 - 1

// OwnerOf returns the queue or exchange that owns the log with the given id. If no definition has that log, the
// subject's File names the log.
func (b *Broker) OwnerOf(log uint64) integrity.Subject {
	switch q := b.queueWithLog(log); {
	case q != nil && q.system != nil:
		return integrity.Subject{VHost: q.vhost.Name, Exchange: q.Config().Name}
	case q != nil:
		return integrity.Subject{VHost: q.vhost.Name, Queue: q.Config().Name}
	}
	for _, l := range b.Quarantined() {
		if l.ID == log {
			return integrity.Subject{File: fmt.Sprintf("(quarantined log %d)", log)}
		}
	}
	return integrity.Subject{File: fmt.Sprintf("(log %d, of no durable queue)", log)}
}

// queueWithLog returns the queue that has a log; nil if there is none.
func (b *Broker) queueWithLog(log uint64) *Queue {
	q := b.QueueNumbered(mirror.GroupID(log))
	if q == nil || q.Log() != log {
		q = nil
		find := func(one *Queue) {
			if one.Log() == log {
				q = one
			}
		}
		b.eachQueue(find)
		b.eachSystemQueue(find)
	}
	return q
}

// LogsOf returns the numbers of the logs of the queue with a name, and of the exchange with that name. It returns nil
// if neither has a log that other nodes, or a restart, would find.
func (v *VHost) LogsOf(name string) (logs []uint64) {
	t := v.Table()
	if q, ok := t.Queue(name); ok {
		for part := range QueueOf(q).Parts {
			logs = append(logs, part.Log())
		}
	}
	if x, ok := t.Exchange(name); ok && systemQueueOf(x) != nil {
		logs = append(logs, systemQueueOf(x).Log())
	}
	logs = slices.DeleteFunc(logs, func(n uint64) bool { return n == 0 })
	if len(logs) == 0 {
		return nil
	}
	return logs
}

// reportUnreadable reports lost messages, and waits until the report is saved: the caller is about to settle them.
func (b *Broker) reportUnreadable(of integrity.Subject, n int, exact bool) {
	in := integrity.Incident{Kind: integrity.Lost, Subject: of, Messages: int64(n), Cause: "unreadable on disk"}
	if !exact {
		in.Inexact, in.Cause = true, "missing on disk"
	}
	b.opt.Incidents.Record(in)
	b.opt.Incidents.Sync()
}
