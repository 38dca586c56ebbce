package queue

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/machine/clock"
)

// Counters count a queue's operations since its creation.
type Counters struct {
	Published, Delivered, DeliveredNoAck, Got, GotNoAck, GotEmpty, Redelivered, Acked uint64

	DiskReads, DiskWrites uint64 // messages that were read from the log, or written to it
	Duplicates            uint64 // publishes that were left out because the queue knew their ids; not part of Published
	Refused               uint64 // publishes that a length limit has refused, without a dead letter
	Examined              uint64 // evaluations of consumers' selectors

	// Messages of a stream that consumers have missed, counted for each consumer: retention had removed them, or they
	// were unreadable on all nodes. A subscription counts both as Overtaken.
	Overtaken, Skipped uint64

	// Dead messages by Reason.Index, with and without a dead-letter exchange.
	DeadLettered [Reasons]uint64 `json:"Lettered"`
	Dropped      [Reasons]uint64
}

// Reasons is the number of Reason values.
const Reasons = 5

// reasons lists the reasons in the order of Index.
var reasons = [Reasons]Reason{Rejected, Expired, MaxLen, DeliveryLimits, Undecided}

// Index numbers the reasons from 0.
func (r Reason) Index() int { return slices.Index(reasons[:], r) }

// openHistory returns the history, and creates it on first use.
func (s *state) openHistory() *statsHistory {
	if s.history == nil {
		s.history = new(statsHistory)
	}
	return s.history
}

func (s *state) count() *Counters { return &s.openHistory().counters }

// died counts a message that was dropped or dead-lettered.
func (s *state) died(why Reason) {
	if s.set.DeadLetter {
		s.count().DeadLettered[why.Index()]++
	} else {
		s.count().Dropped[why.Index()]++
	}
}

// Stats is a snapshot of a queue's state.
type Stats struct {
	Proxied                   bool `json:"Away"` // another node leads; the rest covers local clients only
	Ready, Unacked, Consumers int
	ReadyBytes, UnackedBytes  int64 // of bodies
	Waiting                   int   // part of Unacked: messages that wait for a Retry, mostly on disk
	WaitingBytes              int64
	DeadLetters               DeadLetterStats `json:"Letters"` // not part of Ready or Unacked
	InMemory                  int             // part of Ready; the others are on disk only
	InMemoryBytes             int64
	Persistent                int // part of Ready and Unacked that survives a restart
	PersistentBytes           int64
	Counters                  Counters
	Oldest                    int64            // rough arrival of the oldest ready message, Unix milliseconds; 0: none
	Timestamp                 uint64           // timestamp property of the next message, seconds; 0: none, or on disk
	Open                      bool             // a consumer could take a message now
	OpenFor                   time.Duration    // total time for which Open was true
	Local                     bool             // it has consumers of priority 0 or more: clients, not brokers' links
	LocalOpen                 bool             `json:"Hungry"` // one of these consumers could take a message now
	ActiveTag                 string           // of the single active consumer, if the queue has one
	ExclusiveTag              string           // of the exclusive consumer
	DiskBytes                 int64            // size of the queue's messages in the log
	Keys                      int              // with order by key: keys that are in use
	HeldBack                  int              // part of Ready: messages that were found to wait for their keys
	IDs, Producers            int              // that the queue knows for deduplication
	Transactions              TransactionStats // only of a queue of transactions
	Kept                      int              // acknowledged messages, see Settings.KeepAcked
	KeptBytes                 int64
	Sorting                   bool              `json:",omitempty"` // x-max-priority has just changed
	Fetching                  bool              `json:",omitempty"` // see Backlog; not in snapshots
	Subscription              SubscriptionStats // only of a subscription
	Stream                    Extent            // of a stream, whose messages all count as Ready

	SessionHere bool `json:"-"` // a client of this node is the consumer with Consumer.Supersedes

	// The records of the changelog of ids, which are in the log but are no messages. They are not sent to other nodes.
	ChangelogRecords int   `json:"-"`
	ChangelogBytes   int64 `json:"-"`
}

// TransactionStats are the statistics of a queue of transactions, on the node that leads it.
type TransactionStats struct {
	Undecided         int
	UndecidedMessages int
	Oldest            int64 // when the oldest undecided one began, Unix milliseconds; 0: there is none
	Releasing         int   // messages of decided ones that are not in all their queues yet
	Remembered        int   // decisions
	Charged           int64 // bytes of memory that count against system.TransactionLimits

	Committed, RolledBack, GivenUp, Checks uint64 // since this node's start
	Refused                                uint64 // messages for which there was no memory, since this node's start
}

// A statsSnapshot has the values that Stats is computed from. The runner takes a snapshot before each batch. Other
// goroutines read the snapshot, so they must not follow its pointers to fields that change.
type statsSnapshot struct {
	Stats
	active, first *Consumer
	openSince     int64
	log           Log  // see Queue.ownLog; never a snapshotLog, which changes
	hasAcked      bool // see logState.acked
}

// countMessages sets the numbers of ready and unacknowledged messages.
func (g *statsSnapshot) countMessages(s *state) {
	g.Ready, g.ReadyBytes = s.total(), s.totalBytes()
	g.InMemory, g.InMemoryBytes = s.ready.n, s.ready.bytes
	g.Waiting, g.WaitingBytes = 0, 0
	if r := s.retries; r != nil {
		g.Waiting, g.WaitingBytes = r.n, r.bytes
	}
	g.Unacked, g.UnackedBytes = s.unacked.n-s.unacked.bare+g.Waiting, s.unacked.bytes+g.WaitingBytes
	g.DeadLetters = DeadLetterStats{}
	if s.undelivered != nil {
		g.DeadLetters = s.undelivered.stats
	}
	g.Persistent, g.PersistentBytes = 0, 0
	if s.cfg.Durable && s.cfg.Type.Replicated() { // see state.persists
		g.Persistent, g.PersistentBytes = g.Ready+g.Unacked, g.ReadyBytes+g.UnackedBytes
	} else if s.cfg.Durable {
		g.Persistent = s.ready.persistent.n + s.disk.persistent.n + s.unacked.persistent.n
		g.PersistentBytes = s.ready.persistent.bytes + s.disk.persistent.bytes + s.unacked.persistent.bytes
		g.Persistent += s.ready.returned.persistent.n
		g.PersistentBytes += s.ready.returned.persistent.bytes
		if r := s.retries; r != nil {
			g.Persistent += r.persistent.n
			g.PersistentBytes += r.persistent.bytes
		}
	}
}

// take overwrites g with a snapshot of s.
func (g *statsSnapshot) take(s *state) {
	g.countMessages(s)
	g.Consumers = s.consumers.n
	g.active, g.first = nil, nil
	g.Local, g.LocalOpen = false, false
	if g.Consumers > 0 {
		g.active, g.first = s.consumers.active, s.consumers.first()
		g.Local, g.LocalOpen = s.consumers.local(s.cfg.SingleActive)
	}
	g.SessionHere = g.first != nil && g.first.Supersedes && g.first.remote == nil
	if n := s.history; n != nil {
		g.Counters, g.OpenFor = n.counters, n.openFor
	} else {
		g.Counters, g.OpenFor = Counters{}, 0
	}
	g.Open, g.openSince = s.openSince != 0, s.openSince
	g.Keys, g.HeldBack = 0, 0
	if o := s.order; o != nil {
		g.Keys, g.HeldBack = len(o.keys), min(o.waiting, g.Ready)
	}
	g.IDs, g.Producers, g.ChangelogRecords, g.ChangelogBytes = 0, 0, 0, 0
	if d := s.dedup; d != nil {
		g.IDs, g.Producers = d.Len(), d.Producers()
		g.ChangelogRecords, g.ChangelogBytes = len(d.Changelog.Records()), d.Changelog.Bytes()
	}
	g.Kept, g.KeptBytes = 0, 0
	if ls := s.logState; ls != nil && ls.retained != nil {
		g.Kept, g.KeptBytes = ls.retained.kept.n, ls.retained.kept.bytes
		if s.cfg.Durable {
			g.Persistent, g.PersistentBytes = g.Ready+g.Unacked, g.ReadyBytes+g.UnackedBytes
		}
	}
	g.hasAcked = s.logState != nil && s.logState.acked != nil
	g.Oldest = s.oldest()
	g.Timestamp = 0
	if next := s.ready.peek(); next != nil {
		g.Timestamp = uint64(next.msg.Timestamp())
	}
}

// forget clears the snapshot's pointers, so that it retains no memory.
func (g *statsSnapshot) forget() { g.active, g.first, g.log = nil, nil, nil }

// stats completes a snapshot with the values that need not be computed for each batch.
func (g *statsSnapshot) stats(cfg *Config) Stats {
	st := g.Stats
	if g.openSince != 0 {
		st.OpenFor += clock.Since(time.UnixMilli(g.openSince))
	}
	if g.log != nil {
		st.DiskBytes = g.log.Bytes()
	}
	if g.active != nil && cfg.SingleActive {
		st.ActiveTag = g.active.Tag
	}
	if g.first != nil && g.first.Exclusive {
		st.ExclusiveTag = g.first.Tag
	}
	return st
}

// stats returns the present statistics. The caller is the runner.
func (q *Queue) stats() Stats {
	var g statsSnapshot
	q.takeSnapshot(&g)
	g.Fetching = q.state.fetching()
	return g.stats(q.Config())
}

// StatsSnapshot returns the queue's statistics without waiting. For a busy queue they show the state before the current
// batch.
func (q *Queue) StatsSnapshot() Stats { return q.readSnapshot(false) }

// Collect is like StatsSnapshot, for the receiver of Owner.Active. Afterwards the next change calls Owner.Active again.
func (q *Queue) Collect() Stats { return q.readSnapshot(true) }

// takeSnapshot takes a snapshot of the queue, whether or not this node leads it. The caller is the runner, or there is
// none and q.mu is held.
func (q *Queue) takeSnapshot(g *statsSnapshot) {
	g.take(&q.state)
	g.log = nil
	if q.state.logState != nil {
		g.log = q.ownLog()
	}
	if all, ok := g.log.(*snapshotLog); ok {
		g.log = all.ListedLog
	}
	g.Proxied, g.Stream, g.Transactions = q.proxy != nil, Extent{}, TransactionStats{}
	g.Subscription, g.Sorting = SubscriptionStats{}, q.state.sorting != nil
	q.engine.Stats(&g.Stats)
}

// latestSnapshot sets g to the runner's snapshot, or to a new one if the queue is idle. q.mu is held.
func (q *Queue) latestSnapshot(g *statsSnapshot) {
	if q.work != nil {
		*g = q.work.snapshot
	} else {
		q.takeSnapshot(g)
	}
}

// snapshots has the scratch memory for reading a queue's statistics. A statsSnapshot cannot be on the stack, because
// the engine gets a pointer to it.
var snapshots = sync.Pool{New: func() any { return new(statsSnapshot) }}

// release returns g to snapshots.
func (g *statsSnapshot) release() {
	*g = statsSnapshot{}
	snapshots.Put(g)
}

func (q *Queue) readSnapshot(collect bool) Stats {
	g := snapshots.Get().(*statsSnapshot)
	defer g.release()
	q.mu.Lock()
	q.latestSnapshot(g)
	if collect {
		q.reported = false
		if q.work == nil {
			q.state.rest()
		}
	}
	q.mu.Unlock()
	return g.stats(q.Config())
}

// Persistent returns the approximate number of messages that a durable queue has on disk or is writing, and the size of
// their bodies in bytes. These are the persistent messages, and also transient messages while the cache is full.
// Persistent does not wait for the queue.
func (q *Queue) Persistent() (n int, bytes int64) {
	if !q.Config().Durable {
		return 0, 0
	}
	if q.localConsumers() != nil { // the records of its log are not single messages
		st := q.StatsSnapshot()
		return st.Persistent, st.PersistentBytes
	}
	g := snapshots.Get().(*statsSnapshot)
	defer g.release()
	q.mu.Lock()
	q.latestSnapshot(g)
	q.mu.Unlock()
	if g.log == nil {
		return 0, 0
	}
	if g.hasAcked {
		return g.Persistent, g.PersistentBytes
	}
	if q.Config().Subscribed != nil { // its messages are in the stream's log
		return 0, 0
	}
	n, bytes = g.log.Count(0, math.MaxUint64)
	return max(n-g.ChangelogRecords, 0), max(bytes-g.ChangelogBytes, 0)
}

// IsActive reports whether c gets messages. In a queue with a single active consumer, or in a stream's group, only one
// consumer does.
func (q *Queue) IsActive(c *Consumer) bool {
	if !q.Config().SingleActive {
		return c.reader == nil || c.reader.Active()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.work != nil {
		return q.work.snapshot.active == c
	}
	return q.state.consumers.active == c
}

// trackOpen records after a batch whether a consumer could take a message.
func (s *state) trackOpen(now int64) {
	switch open := s.consumers.open(s.cfg.SingleActive); {
	case open == (s.openSince != 0):
	case open:
		s.openSince = now
	default:
		s.openHistory().openFor += time.Duration(now-s.openSince) * time.Millisecond
		s.openSince = 0
	}
}

// recordArrivals updates the arrivals after a batch. before is the number of the newest message before the batch.
func (s *state) recordArrivals(before uint64, now int64) {
	if s.total() > 0 {
		if s.newest() != before {
			s.openHistory().arrivals.Add(before+1, now, s.ready.head)
		}
	} else if s.history != nil {
		s.history.arrivals = s.history.arrivals[:0]
	}
}

// newest returns the number of the last message that entered the queue.
func (s *state) newest() uint64 {
	if s.disk.committed {
		return s.uncommitted.entered
	}
	if in := &s.uncommitted; in.len() > 0 {
		return in.list.Front().seq - 1
	}
	return s.seq
}

// head returns the number of the oldest ready message. There must be one.
func (r *ready) head() uint64 {
	first := ^uint64(0)
	for l := r.top(); l >= 0; l = r.below(l) {
		first = min(first, r.headOf(l))
	}
	return first
}

// headOf returns a number below which a level has no ready message.
func (r *ready) headOf(level int) uint64 {
	l := &r.levels[level]
	if p := l.first(); p != nil {
		return p.seq
	}
	if l.cold != nil {
		return l.cold.first
	}
	return math.MaxUint64
}

// oldest returns the arrival time of the oldest ready message; 0 if there is none.
func (s *state) oldest() int64 {
	if s.total() == 0 || s.history == nil || len(s.history.arrivals) == 0 {
		return 0
	}
	return s.history.arrivals.Time(s.ready.head())
}
