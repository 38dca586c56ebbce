package broker

import (
	"cmp"
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// This file matches the logs in the store with the queues in the definitions. The store can be older or newer than the
// definitions, or the two can have diverged. These rules hold whatever the store and the definitions contain:
//
//   - A log with messages is dropped only if its queue is known to be deleted. Any other log without a queue is
//     quarantined.
//   - A queue never opens the log of another owner, nor a log that was dropped.
//   - A new queue never gets a number that the store or the catalog has seen.

// A startup is what Messages knows from its creation until the definitions are loaded.
type startup struct {
	entries map[uint64]catalog.Entry
	dropped map[uint64]bool
	defined map[uint64]bool // logs whose queues were in the definitions that this start has applied, if only for a time

	inspected map[uint64]*quarantinedLog // see inspect; owned by the goroutine that starts the node
}

// fits reports whether the catalog permits q to own the log of its number. A crash may have kept a rename from the
// catalog.
func (s *startup) fits(q *Queue) bool {
	named, o := s.entries[q.number].Owner, q.logOwner()
	if slices.Contains(q.Past().Former, named.Name) {
		o.Name = named.Name
	}
	return named == o || named == catalog.Owner{}
}

// inspect is newQuarantinedLog for a log from before the start. It may be called twice for a log.
func (s *startup) inspect(log *store.Queue) *quarantinedLog {
	l, ok := s.inspected[log.ID()]
	if !ok {
		l = newQuarantinedLog(log, rawlog.Layout(log), s.entries[log.ID()])
		s.inspected[log.ID()] = l
	}
	return l
}

// logOwner returns the identity of q in the catalog. It may be called before q is opened.
func (q *Queue) logOwner() catalog.Owner {
	o := catalog.Owner{Kind: catalog.KindQueue, VHost: q.vhost.Name, Name: q.Name()}
	switch {
	case q.target.Stream:
		o.Kind = catalog.KindStream
	case q.target.Subscription:
		o.Kind = catalog.KindSubscription
	case q.partitioning != nil:
		index, _ := q.PartitionIndex()
		o.Kind = catalog.KindPartition(index, len(q.partitioning.parts))
	case q.system != nil:
		o.Kind, o.Name = q.system.of.LogKind, q.system.spec.Name
	}
	return o
}

// catalogEntry returns the entry for the log of q.
func (q *Queue) catalogEntry() catalog.Entry {
	if q.target.Durable || q.system != nil {
		return catalog.Entry{Owner: q.logOwner(), State: catalog.Defined}
	}
	return catalog.Entry{Owner: q.logOwner(), State: catalog.Transient}
}

// UseCatalog makes m record the owners of logs in the file at path, and reads what earlier starts have recorded. Call
// UseCatalog before New. Without a catalog, messages return from quarantine only with the number of their queue.
func (m *Messages) UseCatalog(disk machine.Disk, path string) (err error) {
	m.startup.entries, err = m.catalog.Open(disk, path)
	for log := range m.startup.entries {
		m.use(log)
	}
	return err
}

// use records that a log's number was used.
func (m *Messages) use(log uint64) {
	if !spilled(log) {
		m.highest = max(m.highest, log&numberMask)
	}
}

// Log returns the id of the queue's log in the store. The id is the queue's Number, unless a single node has returned a
// quarantined log to the queue since its start.
func (q *Queue) Log() uint64 { return q.vhost.broker.opt.Messages.log(q.number) }

// log is Queue.Log for the queue with a number. m may be nil.
func (m *Messages) log(number uint64) uint64 {
	if m == nil {
		return number
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.logOf(number)
}

// logOf is Queue.Log; m.mu is held.
func (m *Messages) logOf(number uint64) uint64 {
	if log, ok := m.returned[number]; ok {
		return log
	}
	return number
}

// define records that the definitions have q, which is about to be opened.
func (m *Messages) define(q *Queue) {
	if m == nil || q.number == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch s := m.startup; {
	case s == nil:
		m.use(q.number)
		m.catalog.Add(m.logOf(q.number), q.catalogEntry())
	case m.known[q.number] && s.fits(q):
		s.defined[q.number] = true
	}
}

// recordDeletion records in the catalog of a single node that the definitions no longer have q. The store drops the log
// in the background, and a snapshot of the definitions keeps no trace of q. After a crash between the two, a new queue
// of the same name would get the deleted messages. For a cluster see resolveUnclaimed.
func (b *Broker) recordDeletion(q *Queue) {
	if m := b.opt.Messages; m != nil && b.serving && q.hasNumberedLog() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.catalog.Add(m.logOf(q.number), catalog.Entry{Owner: q.logOwner(), State: catalog.Deleted})
	}
}

// syncDeletions makes sure that the catalog offers no deleted log to a new queue, even after a power cut. It precedes
// each snapshot of the definitions.
func (b *Broker) syncDeletions() {
	m := b.opt.Messages
	if m == nil {
		return
	}
	m.mu.Lock()
	due := m.catalog.SyncDeletions()
	m.mu.Unlock()
	if !due {
		return
	}
	if err := b.rewriteCatalog(); err != nil {
		b.opt.Log.Warn("deletions of queues not recorded beside their messages", "error", err)
	}
}

// rewriteCatalog replaces the catalog by the present entries. No change may be applied meanwhile.
func (b *Broker) rewriteCatalog() error {
	m, queues := b.opt.Messages, b.withLogs()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.catalog.Rewrite(m.entries(queues))
}

// applied brings the catalog up to date. The goroutine that applies changes calls it after each change.
func (b *Broker) applied() {
	m := b.opt.Messages
	if m == nil {
		return
	}
	m.mu.Lock()
	m.next = b.logState.next.Load()
	due, err := m.catalog.Flush()
	m.mu.Unlock()
	if due {
		err = b.rewriteCatalog()
	}
	if err != nil {
		b.opt.Log.Warn("names of queues not recorded beside their messages", "error", err)
	}
}

// hasNumberedLog reports whether q stores messages under its number. In a cluster transient queues do that too.
func (q *Queue) hasNumberedLog() bool {
	return q.number != 0 && (q.target.Durable || q.vhost.broker.standalone == nil)
}

// withLogs returns the queues with numbered logs, including system queues.
func (b *Broker) withLogs() (list []*Queue) {
	add := func(q *Queue) {
		if q.hasNumberedLog() {
			list = append(list, q)
		}
	}
	b.eachQueue(add)
	b.eachSystemQueue(add)
	return list
}

// entries returns what the catalog should contain. m.mu is held.
func (m *Messages) entries(queues []*Queue) map[uint64]catalog.Entry {
	entries := make(map[uint64]catalog.Entry, len(queues))
	for _, q := range queues {
		m.use(q.number)
		entries[m.logOf(q.number)] = q.catalogEntry()
	}
	for log, l := range m.quarantine {
		entries[log] = l.catalogEntry()
	}
	for log := range m.uploads {
		entries[log] = uploadEntry
	}
	if _, ok := entries[m.highest]; !ok && m.highest > 0 {
		entries[m.highest] = catalog.Entry{State: catalog.Highest}
	}
	return entries
}

// matchLogs gives each durable queue of a single node the number of the log that it is to open.
func (b *Broker) matchLogs() {
	m := b.opt.Messages
	if m == nil || m.startup == nil {
		return
	}
	s, queues := m.startup, b.withLogs()
	o := &renumber{next: m.firstFree(b.logState.next.Load())}
	free := map[catalog.Owner]uint64{} // the newest log of each owner that is not deleted, and not in use
	for log := range m.known {
		e := s.entries[log]
		mayReturn := e.State != catalog.InDoubt && e.State != catalog.Deleted
		if mayReturn && !s.defined[log] && m.store.Queue(log).Len() > 0 {
			free[e.Owner] = max(free[e.Owner], log)
		}
	}
	opened := map[*Queue]uint64{} // the logs from before this start that queues open
	slices.SortFunc(queues, func(a, b *Queue) int {
		return cmp.Or(subscriptionsLast(a.target.Subscription, b.target.Subscription), cmp.Compare(a.number, b.number))
	})
	for _, q := range queues {
		owner, number := q.logOwner(), q.number
		usable := s.fits(q) && !s.dropped[number] && s.entries[number].State != catalog.Deleted
		if usable && m.known[number] && m.store.Queue(number).Len() > 0 {
			opened[q] = number
			continue
		}
		var other *quarantinedLog
		log, stream := free[owner], subscribedStream(q.Config(), q.vhost.Table())
		if log != 0 && (!q.target.Subscription || describes(log, opened[stream])) {
			other = s.inspect(m.store.Queue(log))
		}
		switch {
		case other != nil && other.reusable:
			number, opened[q] = log, log
			rawlog.Unmirror(other.log, other.mirrors)
			b.opt.Log.Info("messages returned to their queue", "queue", q.ReadableName())
		case usable:
			continue
		default:
			number = o.next
			o.next++
		}
		index, isPartition := q.PartitionIndex()
		o.queues = append(o.queues, renumbered{
			q.vhost.Name, owner.Name, q.system != nil, isPartition, uint64(index), number,
		})
	}
	if o.next == b.logState.next.Load() && len(o.queues) == 0 {
		return
	}
	if _, err := propose(b, o, remoteOwner{}); err != nil { // the disk is full; the next start comes to the same result
		o.lazy = true
		propose(b, o, remoteOwner{}) // never fails
	}
}

// firstFree returns next, the number for the next queue, unless the definitions are older than the store. Newer
// definitions may be put back later, so the result also leaves room for the queues in these definitions that have no
// log.
func (m *Messages) firstFree(next uint64) uint64 {
	if m.highest < next {
		return next
	}
	return m.highest + recoveryGap
}

// renumber is the change that makes the definitions fit the store. In a cluster it has no queues.
type renumber struct {
	next   uint64 // numbers below next are taken
	queues []renumbered
	lazy   bool // it need not wait for the disk
}

type renumbered struct {
	vhost, name string
	system      bool // name is that of an exchange
	partition   bool
	index       uint64 // of the partition
	number      uint64
}

func (o *renumber) code(c *codec) {
	c.Number(&o.next)
	fields.List(c, &o.queues, func(c *codec, r *renumbered) {
		c.Strings(&r.vhost, &r.name)
		c.Flags(&r.system, &r.partition)
		if r.partition {
			c.Number(&r.index)
		}
		c.Number(&r.number)
	})
}

// do changes queues that have no storage yet: a single node proposes the change before it opens its queues.
func (o *renumber) do(b *Broker, _ changeEnv) error {
	b.logState.next.Store(max(b.logState.next.Load(), o.next))
	var changed []*Queue
	for _, r := range o.queues {
		if q := b.findQueue(r.vhost, r.name, r.system); q != nil {
			if parts := q.Partitions(); r.index < uint64(len(parts)) {
				q = parts[r.index]
			}
			b.logState.unregister(q)
			q.number, changed = r.number, append(changed, q)
		}
	}
	for _, q := range changed { // only now, because a queue may have taken the number of another queue
		b.register(q)
		b.opt.Messages.define(q)
	}
	return nil
}

// findQueue returns a queue or, with system, the queue of an exchange; nil if there is none.
func (b *Broker) findQueue(vhost, name string, system bool) *Queue {
	v := b.find(vhost)
	if v == nil {
		return nil
	}
	if x, ok := v.Table().Exchange(name); system && ok {
		return systemQueueOf(x)
	}
	if t, ok := v.Table().Queue(name); !system && ok {
		return QueueOf(t)
	}
	return nil
}

// resolveUnclaimed drops the logs of deleted queues, and quarantines all other logs without a queue. Call it when all
// definitions are loaded. In a cluster queues do not claim their logs, but are recognised by their numbers.
func (b *Broker) resolveUnclaimed() {
	m := b.opt.Messages
	if m == nil || m.startup == nil {
		return
	}
	m.mu.Lock()
	s, unclaimed, next := m.startup, slices.Sorted(maps.Keys(m.known)), m.next
	defined := maps.Clone(s.defined) // a cluster applies changes meanwhile
	m.mu.Unlock()
	var found []*quarantinedLog
	for _, id := range unclaimed {
		if b.QueueNumbered(mirror.GroupID(id)) != nil {
			continue
		}
		// A node of a cluster may get a snapshot in place of the deletion. But the log of a cluster only advances. If
		// this node once had a queue, and the definitions have passed its number but lack the queue, then the queue was
		// deleted.
		log, e := m.store.Queue(id), s.entries[id]
		deleted := defined[id] || e.State == catalog.Deleted ||
			b.standalone == nil && e.State == catalog.Defined && id < next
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
		m.addQuarantined(l)
	}
	m.mu.Unlock()
	b.saveCatalog(s.entries)
	b.reportQuarantine()
	if free := m.firstFreeNow(); b.standalone == nil && free != 0 {
		skip := func() error {
			_, err := propose(b, &renumber{next: free}, nil)
			return err
		}
		if skip() != nil {
			b.RetryLater(skip)
		}
	}
}

// firstFreeNow returns the number from which queues must be numbered so that no queue gets a used log; 0 if the
// numbering is already safe.
func (m *Messages) firstFreeNow() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if free := m.firstFree(m.next); free != m.next {
		return free
	}
	return 0
}

// saveCatalog rewrites the catalog at the end of a start, unless the catalog already has the right entries. had is the
// catalog's contents at the start.
func (b *Broker) saveCatalog(had map[uint64]catalog.Entry) {
	m, queues := b.opt.Messages, b.withLogs()
	m.mu.Lock()
	defer m.mu.Unlock()
	err := m.catalog.Update(had, m.entries(queues))
	if err == nil {
		return
	}
	b.opt.Log.Warn("names of queues not recorded beside their messages", "error", err)
	for log := range m.quarantine {
		if b.standalone == nil && had[log].State == catalog.Defined {
			m.catalog.Remove() // or a later start could assume that the log's queue was deleted
			return
		}
	}
}
