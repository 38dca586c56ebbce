// Package quarantine keeps the message logs whose queues the definitions do not know. Such a log stays in the store,
// and no queue uses it. Package logs decides which logs these are, and the broker decides where their messages go.
//
// The messages return in one of two ways. A new queue of a single node opens the log as its own, so that nothing
// changes, not even a stream's offsets. Any other queue already has a log, so the messages are published to that queue.
package quarantine

import (
	"errors"
	"iter"
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// An Info describes a quarantined log.
type Info struct {
	ID uint64
	// Kind is queue, stream or subscription, or for the log of an exchange delayed, deduplication or transactions.
	// Kind, VHost and Name are "" if the owner is unknown.
	Kind, VHost, Name string
	Messages          int
	Bytes             int64 // on disk
	Divergent         bool  // the messages may have been refused or acknowledged; only an operator returns them
}

// A Log is a quarantined log.
type Log struct {
	Records   *store.Queue
	Owner     catalog.Owner
	Mirrors   []store.Range // see rawlog.Layout
	Reusable  bool          // a queue of a single node may open it
	Divergent bool          // as in Info
	contents  *queue.Contents

	// guarded like the Set
	Messages int
	Busy     bool // its messages are being published
}

// Inspect reads a log that no queue has opened. It returns nil if the log has nothing to keep.
func Inspect(log *store.Queue, layout queue.Layout, e catalog.Entry) *Log {
	l := &Log{Records: log, Owner: e.Owner, Mirrors: layout.Skip, Divergent: e.State == catalog.Divergent}
	if rawlog.IsEmpty(log, layout) {
		return nil
	}
	l.contents = queue.Inspect(log, layout)
	l.Messages = l.contents.Len()
	// A queue without mirrors uses the record numbers of the log as its sequence numbers. In the log of a mirrored
	// queue the two differ, so the queue would mistake one message for another. A log with missing records may be such
	// a log, because the missing records may have been its only marks.
	l.Reusable = len(l.Mirrors) == 0 && len(log.Missing()) == 0 || !l.contents.ListsMessages()
	if e.Owner.Kind == catalog.KindStream {
		// Without a mark, truncated chunks would hide the confirmed chunks that have the same offsets. A stream would
		// also mistake a mirror's last record for a lost chunk, and skip 65,535 offsets.
		endsLog := func(r store.Range) bool { return r.To == log.Last() }
		l.Reusable = l.Reusable && len(log.Missing()) == 0 && !slices.ContainsFunc(l.Mirrors, endsLog)
	}
	if e.Owner.Kind == catalog.KindTransactions {
		d, err := system.ReadDecisions(l.contents)
		l.Reusable = err == nil && d.Decided == 0
		if err == nil { // see transactionsRestore
			l.Messages = d.Undecided + d.Decided
		}
	}
	return l
}

// CatalogEntry returns the entry for l.
func (l *Log) CatalogEntry() catalog.Entry {
	if l.Divergent {
		return catalog.Entry{Owner: l.Owner, State: catalog.Divergent}
	}
	return catalog.Entry{Owner: l.Owner, State: catalog.Quarantined}
}

// ErrNotFound is the error for an ID that no quarantined log has.
var ErrNotFound = errors.New("this node has no quarantined messages with that id")

// A Set is the quarantine of a node. The zero value is empty. A Set is not safe for concurrent use.
type Set struct {
	byID    map[uint64]*Log
	byOwner map[catalog.Owner][]*Log // see Of
}

// All returns the logs by their ids.
func (s *Set) All() iter.Seq2[uint64, *Log] { return maps.All(s.byID) }

// Has reports whether s has the log with an id.
func (s *Set) Has(id uint64) bool { return s.byID[id] != nil }

// Of returns the logs that may return to their owner automatically, oldest first. The caller must not change the list.
func (s *Set) Of(o catalog.Owner) []*Log { return s.byOwner[o] }

// List describes the logs, sorted by ID.
func (s *Set) List() (list []Info) {
	for _, id := range slices.Sorted(maps.Keys(s.byID)) {
		l := s.byID[id]
		list = append(list, Info{id, l.Owner.Kind, l.Owner.VHost, l.Owner.Name, l.Messages, l.Records.Bytes(),
			l.Divergent})
	}
	return list
}

// Add begins the quarantine of l.
func (s *Set) Add(l *Log) {
	if s.byID == nil {
		s.byID, s.byOwner = map[uint64]*Log{}, map[catalog.Owner][]*Log{}
	}
	s.byID[l.Records.ID()] = l
	if !l.Divergent {
		s.byOwner[l.Owner] = append(s.byOwner[l.Owner], l)
	}
}

// Remove ends the quarantine of l.
func (s *Set) Remove(l *Log) {
	delete(s.byID, l.Records.ID())
	rest := slices.DeleteFunc(s.byOwner[l.Owner], func(o *Log) bool { return o == l })
	s.byOwner[l.Owner] = rest
	if len(rest) == 0 {
		delete(s.byOwner, l.Owner)
	}
}

// Idle returns a quarantined log that is not in use.
func (s *Set) Idle(id uint64) (*Log, error) {
	switch l := s.byID[id]; {
	case l == nil:
		return nil, ErrNotFound
	case l.Busy:
		return nil, errors.New("these messages are being restored")
	default:
		return l, nil
	}
}
