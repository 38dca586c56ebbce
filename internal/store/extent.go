package store

import "slices"

// An extentState is what the manifest says of an extent: which of its messages are live, and what a restart
// must know of them beside their records, because the log that told has been freed. Messages go by where their
// records lie, in units of recordAlign: runs may reach over records that are no messages.
type extentState struct {
	id     uint64
	live   numbers
	out    numbers // those that were at a client
	counts []Range // where a message lies, and how often it came back
	all    bool    // nothing is known: what can be read counts as live
}

// describe returns f's state. It is made anew only when something in f has changed, so that a million old
// messages cost nothing while others come and go. The janitor calls it, or a restart.
func (s *Store) describe(f *file) extentState {
	count := f.count.Load()
	known := f.state.id == f.id
	if changed := f.touched.Swap(false); known && !changed && f.described == count {
		return f.state
	}
	st, err := s.look(f)
	switch {
	case err == nil:
		f.state, f.described = st, count
	case !known:
		f.state = extentState{id: f.id, all: true}
	}
	return f.state // if f cannot be read, what was known of it
}

// look goes through an extent's records.
func (s *Store) look(f *file) (extentState, error) {
	st := extentState{id: f.id}
	var live, out runBuilder
	var q *Queue
	err := f.entries(func(e *entry) {
		if e.typ != typeMessage {
			return
		}
		if q == nil || q.id != e.queue {
			s.mu.Lock()
			q = s.queues[e.queue]
			s.mu.Unlock()
		}
		at := uint64(e.off) / recordAlign
		lives, was, count := q.status(e.seq, f)
		live.next(at, lives)
		out.next(at, was)
		if lives && count != e.deliveries && e.flags&FlagMark == 0 {
			st.counts = append(st.counts, Range{at, uint64(count)})
		}
	})
	st.live, st.out = live.end(), out.end()
	return st, err
}

// status reports whether message seq is live in f and, if so, whether it was at a client and how often it came
// back. q may be nil: it was dropped.
func (q *Queue) status(seq uint64, f *file) (lives, out bool, deliveries uint32) {
	if q == nil {
		return false, false, 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.index.fileOf(seq) != f {
		return false, false, 0
	}
	return true, seq <= q.out, q.counts[seq]
}

// A runBuilder makes runs of what is told one by one.
type runBuilder struct {
	numbers numbers
	last    uint64 // where the last run in numbers ends
	run     Range
	open    bool
}

// next says whether at, which is higher than those before, is to be among the numbers. Runs reach over what is
// never named.
func (r *runBuilder) next(at uint64, in bool) {
	switch {
	case in && r.open:
		r.run.To = at
	case in:
		r.run, r.open = Range{at, at}, true
	default:
		r.end()
	}
}

func (r *runBuilder) end() numbers {
	if r.open {
		r.numbers = r.numbers.appendRun(r.last, r.run)
		r.last, r.open = r.run.To, false
	}
	return r.numbers
}

// touch says that the manifest is to say something new of the messages from from to to.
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

// A cursor answers whether rising numbers are among some, without looking at all of them each time.
type cursor struct{ runs []Range }

func newCursor(ns numbers) cursor { return cursor{slices.Collect(ns.runs())} }

func (c *cursor) holds(n uint64) bool {
	for len(c.runs) > 0 && c.runs[0].To < n {
		c.runs = c.runs[1:]
	}
	return len(c.runs) > 0 && c.runs[0].From <= n
}
