package store

import (
	"cmp"
	"errors"
	"math"
	"math/bits"
	"slices"
)

// The log of a replicated queue needs more than others. Such a log tells others up to where it has everything,
// so nothing may be missing between two messages that it has.

// FlagMark is for messages that say something about the log itself. They have no content; a restart tells of
// them, see Marks.
const FlagMark = 1 << 5

// A Mark is what a message with FlagMark says, in its fields Expires and Deliveries.
type Mark struct {
	Seq   uint64
	Value int64
	Count uint32
}

// Marks returns the live marks that a restart found, in order. It is to be called once, before anything is appended.
func (q *Queue) Marks() (out []Mark) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f := q.found
	if f == nil {
		return nil
	}
	// A restart reads extents in any order.
	slices.SortFunc(f.marks, func(a, b Mark) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, m := range f.marks {
		if _, ok := q.index.find(m.Seq); ok && (len(out) == 0 || out[len(out)-1].Seq < m.Seq) {
			out = append(out, m)
		}
	}
	f.marks = nil
	q.asked()
	return out
}

// Whole returns up to which number a restart has found all that was appended and not settled. A crash may keep
// a later part of the last commit and lose an earlier one.
func (q *Queue) Whole() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	if f := q.found; f != nil && f.gap.known {
		return f.gap.before
	}
	return q.last
}

// A gap is where messages may be missing.
type gap struct {
	known  bool
	before uint64 // the last number before it
	file   uint64 // id of the file that it is in
	off    int64
}

// doubtful is how close to the end of a file damage must be to be a write that a crash cut short, bytes: two
// commits. What lies before was synced, so it is the disk's fault and has cost those messages only.
func (s *Store) doubtful() int64 { return 2 * int64(s.opt.CommitMax) }

// checkGap notes whether e, the next message of q, stands behind a part of f that is damaged, which begins at hole.
func (q *Queue) checkGap(e *entry, f *file, hole int64) (new bool) {
	known := q.found != nil && q.found.gap.known
	switch {
	case known && q.found.gap.file != f.id && e.flags&FlagMark != 0:
		q.found.gap = gap{} // the writer of the mark knew of it
	case !known && hole > 0:
		q.atStart().gap = gap{true, q.last, f.id, hole}
		return true
	}
	return false
}

// Chain has everything fail that follows a message that failed, until Mend is called.
func (q *Queue) Chain() {
	q.mu.Lock()
	q.chained = true
	q.mu.Unlock()
}

// Mend ends what Chain is for: messages appended from now on are written again. Those before fail, if they were
// not written.
func (q *Queue) Mend() {
	q.mu.Lock()
	q.doomed = q.last
	q.mu.Unlock()
}

// errChained is why messages fail that follow one that did.
var errChained = errors.New("store: a message before this one could not be written")

// broke notes that messages of q have failed with err. q.mu is held.
func (q *Queue) broke(err error) {
	if q.chained && err != errChained {
		q.doomed = math.MaxUint64
	}
}

// Fails reports whether the disk cannot be written at the moment, as Options.Alarm said.
func (s *Store) Fails() bool {
	s.alarms.mu.Lock()
	defer s.alarms.mu.Unlock()
	return s.alarms.on[AlarmFailed]
}

// Live returns the numbers of the live messages, on disk or on their way there, in order.
func (q *Queue) Live() (out []Range) {
	q.each(1, func(r Range) bool {
		if n := len(out); n > 0 && out[n-1].To+1 == r.From {
			out[n-1].To = r.To
		} else {
			out = append(out, r)
		}
		return true
	})
	return out
}

// First returns the first live message with a number of at least from.
func (q *Queue) First(from uint64) (seq uint64, ok bool) {
	q.each(from, func(r Range) bool {
		seq, ok = r.From, true
		return false
	})
	return seq, ok
}

// each calls yield for the live numbers from from on, in order, as runs of which some may follow each other.
func (q *Queue) each(from uint64, yield func(Range) bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := q.index.at(from); i < len(q.index.chunks); i++ {
		if c := q.index.chunks[i]; c != nil && !c.each(from, yield) {
			return
		}
	}
	for o := range q.coming(from, math.MaxUint64) {
		if !yield(Range{o.m.Seq, o.m.Seq}) {
			return
		}
	}
}

func (c *chunk) each(from uint64, yield func(Range) bool) bool {
	if c.slots == nil {
		for r := range c.page.live.runs() {
			if r.From = max(r.From, from); r.From <= r.To && !yield(r) {
				return false
			}
		}
		return true
	}
	for m := c.live & c.mask(from, math.MaxUint64); m != 0; m &= m - 1 {
		seq := c.base + uint64(c.slots[bits.TrailingZeros64(m)].delta)
		if !yield(Range{seq, seq}) {
			return false
		}
	}
	return true
}

// Timed returns when those of the live messages expire that are marked with FlagTimed, in order. As Times it
// may take long.
func (q *Queue) Timed() []Timed {
	return q.times(func(flags uint8) bool { return flags&FlagTimed != 0 })
}
