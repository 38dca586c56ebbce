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

// Found summarises the recovered messages of a queue: all live messages that are not transient. The counts include
// changelog records.
type Found struct {
	Messages  int
	Bytes     int64   // size of their content
	Expires   bool    // some messages may expire
	Delivered uint64  // messages up to this number may have been delivered
	Timed     []Timed // changelog records and messages with FlagTimed, in order

	// Recent is the first number that was written after the last checkpoint, so at most about checkpointEvery before a
	// crash. It is 0 if there is none.
	Recent uint64

	// Torn lists the changelog records and messages with FlagTimed, live or not, that follow a torn write, in order.
	// These records were never reported as durable, and earlier messages may be missing. A disk fault near the end of a
	// file looks the same.
	Torn []uint64

	TornFrom uint64 // the first number that a torn write may have taken; 0: none. See Queue.IntactUpTo
}

// Recovered returns the state that a queue starts with after a restart.
func (q *Queue) Recovered() Found {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := Found{Messages: q.index.count, Bytes: q.index.body, Expires: q.expires, Delivered: q.delivered}
	if f := q.recovered; f != nil {
		for _, t := range f.timed {
			if _, ok := q.index.find(t.Seq); ok {
				all.Timed = append(all.Timed, t)
			}
		}
		all.Torn, f.timed, f.torn = f.torn, nil, nil
		if f.gap.known {
			all.TornFrom = f.gap.before + 1
		}
		all.Recent, f.recent = f.recent, 0
		q.trimRecovered()
	}
	return all
}

// Preload is like Message, for a record that Recovered is to report as if Open had found it. It is for a restore.
func (q *Queue) Preload(m *Message) {
	q.mu.Lock()
	if t, listed := m.Timed(); listed {
		f := q.ensureRecovered()
		f.timed = append(f.timed, t)
	}
	q.expires = q.expires || m.Expires != 0
	q.mu.Unlock()
	q.Message(m)
}

// recovered holds the results of recovery for a queue, other than its messages.
type recovered struct {
	timed []Timed  // kept until Recovered is called
	torn  []uint64 // likewise
	marks []Span   // of a replicated queue; kept until Marks is called
	spans []Span   // likewise
	gap   gap      // of a replicated queue, see IntactUpTo

	recent uint64 // kept until Recovered is called
	forked bool   // see checkFork

	missing         rangeSet // see Missing; kept until they are settled
	unreadable      []uint64 // kept until Unreadable or Losses is called
	withoutMetadata []uint64 // see WithoutMetadata; found after recovery
}

// ensureRecovered returns q.recovered for writing, and allocates the struct if necessary.
func (q *Queue) ensureRecovered() *recovered {
	if q.recovered == nil {
		q.recovered = new(recovered)
	}
	return q.recovered
}

// trimRecovered frees q.recovered if none of its fields is needed any more. q.mu is held.
func (q *Queue) trimRecovered() {
	f := q.recovered
	if f != nil && f.timed == nil && f.marks == nil && !f.gap.known && f.recent == 0 && f.spans == nil &&
		len(f.missing)+len(f.unreadable)+len(f.withoutMetadata) == 0 {
		q.recovered = nil
	}
}
