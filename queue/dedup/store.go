package dedup

import (
	"errors"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/changelog"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// A Backend is the queue around a Store: its log, and its share of the node's memory.
type Backend interface {
	changelog.Target
	Budget
}

// A Store is an Index with its changelog.
//
// Several methods have the argument durable. It tells whether the queue's log can outlive this process at present. If
// not, the Store appends no record for the change. The log may still become durable, because a queue can gain mirrors.
type Store struct {
	Index
	Parser    Parser
	Changelog changelog.Log // only the Store may change it

	backend Backend
	invalid bool // the records differ from the Index in a way that no delta describes, so a snapshot is needed at once
}

const (
	rescanMax  = 4096 // most numbers from a message to the record with its ids
	retryDelay = 1000 // milliseconds from a record that has failed to the next attempt
)

var errFailed = errors.New("dedup: the record could not be written")

// NewStore returns an empty Store.
func NewStore(b Backend) *Store { return &Store{Index: NewIndex(b), backend: b} }

// Prefetch prepares for at most PrefetchMax messages that the Parser will read next, in this order. It hashes their
// x-deduplication-header, and loads their places in the window. So the cache misses overlap, which otherwise cost more
// than all the rest of deduplication. The messages must stay unchanged until EndBatch.
func (st *Store) Prefetch(messages []*amqp.Message) {
	if w := st.window(ownScope); w != nil {
		st.Parser.prefetch(messages, w)
	}
}

// Prepare must be called before a message with persistent ids gets its number in a durable log. Prepare may append a
// record, because recovery looks for ids only in a log that has a record.
func (st *Store) Prepare(now int64) {
	if len(st.Changelog.Records()) == 0 {
		st.append(now)
	}
}

// Add remembers the ids of the new message seq.
func (st *Store) Add(now int64, id *IDs, rule *Rule, seq uint64, durable bool) {
	if durable && id.Persistent() {
		st.Changelog.Cover(seq)
	}
	st.AddQueued(now, id, seq)
	st.addPersistent(now, id, rule, seq, durable)
}

// AddRescanned is like Add, for a message that the rescan after Load has found.
func (st *Store) AddRescanned(now int64, id *IDs, rule *Rule, seq uint64, durable bool) {
	st.addPersistent(now, id, rule, seq, durable)
	st.invalid = true
}

func (st *Store) addPersistent(now int64, id *IDs, rule *Rule, seq uint64, durable bool) {
	if !durable && id.Persistent() {
		st.Changelog.RequestSnapshot()
	}
	if id.has&byWindow != 0 {
		size := rule.Size
		if !rule.Keeps { // else Admit has found room
			size = st.affordable(ownScope, size)
		}
		st.addToWindow(now, ownScope, size, id.header, seq, durable)
	}
	if k := &id.Key; id.has&byKey != 0 {
		st.addToWindow(now, k.Scope, st.affordable(k.Scope, k.Size), knownID{k.ID, k.Expires}, seq, durable)
	}
	if id.has&bySequence != 0 {
		st.markSequences(id.producer, id.sequence, id.sequence, true)
		if durable {
			st.delta.sequence(id.producer, id.sequence)
		}
	}
}

// Refuse records the sequence number of a message that the queue refuses. So the number is not taken for a
// duplicate even when its gap closes. The ids must be Sequenced.
func (st *Store) Refuse(id *IDs, durable bool) {
	n := id.sequence
	if p := st.producer(id.producer); p != nil && p.refused.Has(n) {
		return
	}
	st.markSequences(id.producer, n, n, false)
	if durable {
		st.delta.endRun()
		st.delta.sequences(entryRefused, id.producer, seqset.Range{From: n, To: n})
	}
}

// Undo takes back the ids of message seq, which the log has failed to store.
func (st *Store) Undo(id *IDs, seq uint64) {
	if id.has&bySequence != 0 {
		st.markSequences(id.producer, id.sequence, id.sequence, false)
	}
	st.Dequeue(seq)
	if w := st.window(ownScope); id.has&byWindow != 0 {
		w.strike(w.find(id.header.id))
	}
	if w := st.window(id.Key.Scope); id.has&byKey != 0 {
		w.strike(w.find(id.Key.ID))
	}
	st.invalid = st.invalid || id.Persistent()
}

// ForgetProducers deletes all producers but the keep that were updated last, and returns how many it has deleted.
func (st *Store) ForgetProducers(keep int, durable bool) (n int) {
	if len(st.producers) <= keep {
		return 0
	}
	n = len(st.producers) - keep
	for _, key := range st.producersByAge()[:n] {
		st.weight -= st.producers[key].weight()
		delete(st.producers, key)
	}
	st.producers, st.latest = maps.Collect(maps.All(st.producers)), nil // a map never shrinks
	st.invalid = st.invalid || durable
	return n
}

// ForgetPersistent forgets all persistent ids. The refused sequence numbers stay. If the records may have ids, it
// appends a snapshot. done may be nil; otherwise it gets the outcome of that snapshot, or nil if there are no records.
func (st *Store) ForgetPersistent(now int64, done func(error)) {
	had := len(st.windows) > 0
	st.windows, st.latest, st.weight = nil, nil, 0
	for key, p := range st.producers {
		had, p.seen = had || len(p.seen) > 0, nil
		if len(p.refused) == 0 {
			delete(st.producers, key)
		} else {
			st.weight += p.weight()
		}
	}
	st.invalid = st.invalid || had && !st.delta.empty()
	switch {
	case len(st.Changelog.Records()) > 0 && (had || done != nil):
		if done != nil {
			st.Changelog.Await(done)
		}
		st.invalid = true
		st.append(now)
	case done != nil:
		done(nil)
	}
}

// SetRemaining records the queues that lack message seq while other queues have it. The format is the caller's.
func (st *Store) SetRemaining(seq uint64, queues string, durable bool) {
	if st.remaining[seq] == queues {
		return
	}
	st.setRemaining(seq, queues)
	if durable {
		st.delta.remaining(seq, queues)
	}
}

// Attach adds data, which is borrowed, to the next record. See Index.Attachment and Index.TakeAttachments.
func (st *Store) Attach(data []byte, durable bool) {
	if durable {
		st.delta.attachment(data)
	} else {
		st.Changelog.RequestSnapshot()
	}
}

// Appended must be called after each publish, with the highest number in the log. It appends a record before the oldest
// message without one is out of the reach of a rescan.
func (st *Store) Appended(now int64, last uint64) {
	if first := st.Changelog.FirstUnwritten(); first != 0 && last-first >= rescanMax/2 {
		st.flush(now)
	}
}

// EndBatch appends a record if there is anything to store, forgets expired ids, and updates the charge. It also appends
// a snapshot some time after a record has failed, in case no further message causes a record.
func (st *Store) EndBatch(now int64, durable bool) {
	st.flush(now)
	st.Parser.forgetMessages()
	switch {
	case !durable || !st.Changelog.SnapshotRequested():
	case st.sweepAt == 0 || st.sweepAt > now+retryDelay:
		st.sweepAt = now + retryDelay
	case st.sweepAt <= now:
		st.append(now)
	}
	st.expire(now)
	st.Charge()
}

// Deadline returns when EndBatch has to be called again; 0 means never.
func (st *Store) Deadline() int64 { return st.sweepAt }

func (st *Store) flush(now int64) {
	if !st.delta.empty() || st.invalid {
		st.append(now)
	}
}

func (st *Store) append(now int64) {
	if st.invalid {
		st.Changelog.RequestSnapshot()
		st.invalid = false
	}
	st.Changelog.Append(now, &st.Index, st.backend)
}

// Committed applies the outcome of the log's records up to upTo: they are durable if ok, and otherwise lost.
func (st *Store) Committed(upTo uint64, ok bool) {
	err := errFailed
	if ok {
		err = nil
	}
	st.Changelog.Committed(upTo, err, st.backend)
}

// Covered returns the highest number up to which the ids of all messages are durable too. upTo is that of the last call
// of Committed.
func (st *Store) Covered(upTo uint64) uint64 {
	if first := st.Changelog.FirstUncommitted(); first != 0 {
		return min(upTo, first-1)
	}
	return upTo
}

// CloseIfEmpty settles the records and ends the charge if st knows nothing and waits for no record. It reports whether
// it has done so. The owner then discards st.
func (st *Store) CloseIfEmpty() bool {
	if len(st.windows)+len(st.producers)+st.queued.ids+len(st.remaining)+st.Changelog.Uncommitted() > 0 {
		return false
	}
	if st.Changelog.SnapshotRequested() && len(st.Changelog.Records()) > 0 { // the records may have forgotten ids
		return false
	}
	st.Changelog.SettleAll(st.backend)
	st.Release()
	return true
}

// Load reads the records that found lists, and removes them from found. There must be such a record: see
// changelog.Listed. The ids in a damaged record are lost. last is the highest number in the log. Load waits for the
// disk.
//
// A crash may have separated the last messages from their record. A torn write may also have left a record without its
// messages, and Load ignores such a record. So the caller has to pass the messages from the number rescan on to
// AddRescanned, as far as they were appended with persistent ids. Then it has to call EndBatch, which replaces the
// ignored records, before it appends a message: with its next record the log forgets the torn write.
func (st *Store) Load(now int64, src changelog.Source, found *store.Found, last uint64) (rescan uint64) {
	seqs := st.Changelog.Load(src, store.KindDedup, found)
	// The first record always counts: it is empty, or it has replaced the earlier records, and so was durable.
	first := seqs[0]
	seqs = slices.DeleteFunc(seqs, func(seq uint64) bool {
		_, torn := slices.BinarySearch(found.Torn, seq)
		return torn && seq != first
	})
	trusted, end := seqs[len(seqs)-1], last
	if ignored := st.Changelog.RecordsFrom(trusted + 1); len(ignored) > 0 {
		st.invalid, end = true, ignored[0].Seq
	}
	changelog.ReplayInto(now, &st.Index, src, seqs)
	for seq := range st.remaining {
		if live, _ := src.Count(seq, seq); live == 0 {
			st.ForgetRemaining(seq)
		}
	}
	st.Charge()
	return max(trusted, end-min(end, rescanMax)) + 1
}
