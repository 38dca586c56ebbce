package store

import (
	"errors"
	"slices"
)

// An extentState is the manifest's entry for an extent. It lists the live messages and their delivery state, because
// the segments with the settlements and counts have been freed. Messages are identified by the offset of their record,
// in units of recordAlign. A run may span records that are not messages.
type extentState struct {
	id        uint64
	live      rangeSet
	delivered rangeSet // messages that have been delivered
	counts    []Range  // pairs of offset and delivery count
	all       bool     // the state is unknown: every readable message counts as live
}

// describe returns the state of extent f. The state is recomputed only if a message in f has changed, so that a million
// old messages cost nothing while others come and go. The cleaner and recovery call describe.
//
// The error wraps ErrIO. No manifest may be written then: it would free the segments with the settlements of f.
func (s *Store) describe(f *file) (extentState, error) {
	count := f.count.Load()
	known := f.state.id == f.id
	if changed := f.touched.Swap(false); known && !changed && f.described == count {
		return f.state, nil
	}
	st, err := s.computeExtentState(f)
	switch {
	case err == nil:
		f.state, f.described = st, count
	case errors.Is(err, ErrIO):
		f.touched.Store(true)
		return extentState{}, err
	case !known:
		f.state = extentState{id: f.id, all: true}
	}
	return f.state, nil // the previous state if f is damaged
}

// computeExtentState computes the state of an extent from its entries and the queues' indexes.
func (s *Store) computeExtentState(f *file) (extentState, error) {
	st := extentState{id: f.id}
	var live, out runBuilder
	var q *Queue
	found, damaged := int64(0), false
	err := f.entries(func(e *entry) {
		if e.typ == typeHole && e.fault && !slices.Contains(f.holes, holeOf(f, e)) {
			damaged = true // since recovery, so the index may have messages there
		}
		if e.typ != typeMessage {
			return
		}
		q = s.ownerOf(e, q)
		at := uint64(e.off) / recordAlign
		lives, was, count := q.status(e.seq, f)
		live.next(at, lives)
		if lives {
			found++
		}
		out.next(at, was)
		if lives && count != e.deliveries && e.flags&flagMark == 0 {
			st.counts = append(st.counts, Range{From: at, To: uint64(count)})
		}
	})
	st.live, st.delivered = live.end(), out.end()
	// The count alone does not show damage: it includes the messages of a dropped queue until the next call of
	// releaseDropped.
	if err == nil && damaged && found < f.count.Load() {
		err = errUnreadable
	}
	return st, err
}

// status reports whether message seq is live in f. For a live message it also returns the delivery state. q is nil if
// the queue was dropped.
func (q *Queue) status(seq uint64, f *file) (lives, out bool, deliveries uint32) {
	if q == nil {
		return false, false, 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.index.fileOf(seq) != f {
		return false, false, 0
	}
	return true, seq <= q.delivered, q.counts[seq]
}

// A runBuilder builds a rangeSet from single numbers.
type runBuilder struct {
	set  rangeSet
	last uint64 // end of the last run in numbers
	run  Range
	open bool
}

// next adds the number at to the set if in is true, and skips the number otherwise. at must be higher than in earlier
// calls. Runs span the numbers that are never passed to next.
func (r *runBuilder) next(at uint64, in bool) {
	switch {
	case in && r.open:
		r.run.To = at
	case in:
		r.run, r.open = Range{From: at, To: at}, true
	default:
		r.end()
	}
}

func (r *runBuilder) end() rangeSet {
	if r.open {
		r.set = r.set.appendRun(r.last, r.run)
		r.last, r.open = r.run.To, false
	}
	return r.set
}

// touch marks the files with messages in [from, to] as changed, so that their manifest entries are recomputed.
func (x *index) touch(from, to uint64) {
	for i := x.at(from); i < len(x.chunks) && (x.chunks[i] == nil || x.chunks[i].base <= to); i++ {
		switch c := x.chunks[i]; {
		case c == nil:
		case c.slots != nil:
			c.file.touched.Store(true)
		default:
			for _, t := range c.page.parts {
				t.file.touched.Store(true)
			}
		}
	}
}

// A cursor tests ascending numbers for membership in a set, in a single pass over the set.
type cursor struct{ runs []Range }

func newCursor(ns rangeSet) cursor { return cursor{slices.Collect(ns.runs())} }

func (c *cursor) contains(n uint64) bool {
	for len(c.runs) > 0 && c.runs[0].To < n {
		c.runs = c.runs[1:]
	}
	return len(c.runs) > 0 && c.runs[0].From <= n
}
