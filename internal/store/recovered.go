package store

import (
	"iter"
	"maps"
	"slices"
)

// Dropped yields the ids of the queues whose drop records Open has found, in any order. These ids must not be used
// again: the next recovery would discard their messages.
func (s *Store) Dropped() iter.Seq[uint64] { return maps.Keys(s.dropped) }

// WasUsed reports whether the store has records of any queue, dropped or not.
func (s *Store) WasUsed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.queues)+len(s.dropped) > 0
}

// FoundTimed returns the changelog records and messages with FlagTimed that recovery found, live or not, in order.
// Unlike Recovered it leaves them for a later caller.
func (q *Queue) FoundTimed() []Timed {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.recovered == nil {
		return nil
	}
	return slices.Clone(q.recovered.timed)
}
