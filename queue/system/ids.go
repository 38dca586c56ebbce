package system

import (
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/internal/changelog"
)

// idStore is the dedup.Store of an engine, which exists only while it has any contents.
type idStore struct {
	*dedup.Store // may be nil
}

// open creates the store if necessary.
func (s *idStore) open(log queue.ManagedLog) {
	if s.Store == nil {
		s.Store = log.NewDedupStore()
	}
}

// load recovers the log, reads the changelog if there is one, and describes the other records.
func (s *idStore) load(now int64, h queue.Host) store.Found {
	log := h.ManagedLog()
	found := log.Recover()
	if changelog.Listed(&found, store.KindDedup) {
		s.open(log)
		// No message in this log has ids of its own, so there is nothing to rescan.
		s.Load(now, h.Log(), &found, log.Last())
	}
	return found
}

// committed applies the outcome of the log's records up to upTo.
func (s *idStore) committed(upTo uint64, ok bool) {
	if s.Store != nil {
		s.Committed(upTo, ok)
	}
}

// endBatch appends the changes of a batch to the log.
func (s *idStore) endBatch(now int64, h queue.Host) {
	if s.Store == nil {
		return
	}
	s.EndBatch(now, h.ManagedLog().IsPersistent() && !h.Closed())
	if s.CloseIfEmpty() {
		s.Store = nil
	}
}

// addStats implements a part of queue.Engine.Stats.
func (s *idStore) addStats(st *queue.Stats) {
	if s.Store != nil {
		st.IDs = s.Len()
		st.ChangelogRecords, st.ChangelogBytes = len(s.Changelog.Records()), s.Changelog.Bytes()
	}
}

// drop frees the memory, and leaves the records in the log.
func (s *idStore) drop() {
	if s.Store != nil {
		s.Changelog.Abort(queue.ErrNotLeader)
		s.Release()
		s.Store = nil
	}
}
