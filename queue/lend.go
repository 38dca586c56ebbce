package queue

import (
	"slices"

	"github.com/warrenmq/warren/internal/store"
)

// A Loan is a message that is being moved to another queue. It counts as unacknowledged until a Moved or Kept event
// ends the loan. Without either, the message is ready again after a restart of the node or a change of the serving
// node.
type Loan struct {
	Handle Handle        // the zero Handle if the message was no longer there
	Origin *store.Origin // its record on disk, for the message that replaces it; nil if it has none
}

// Moved returns the event that ends a loan whose message is now in one or more other queues.
func Moved(h Handle) Event { return Event{kind: kindLent, handle: h, verdict: moved} }

// Kept returns the event that ends a loan whose message stays. It is ready at its old position, as if never lent.
func Kept(h Handle) Event { return Event{kind: kindLent, handle: h, verdict: unmoved} }

// Lend lends messages that Browse has found, and returns one Loan for each. No consumer gets them while they are lent.
// list must be in order, and the caller keeps its references. The queue must be served by this node.
func (q *Queue) Lend(list []Found) (loans []Loan, err error) {
	err = q.here(func(now int64) { loans = q.state.lend(now, list) })
	return loans, err
}

// borrower is the Session that holds all loans. It gets no deliveries.
type borrower struct{}

func (borrower) Deliver(*Consumer, []Delivery) {}
func (borrower) Got(Delivery, bool, int)       {}
func (borrower) Room(*Consumer) int            { return 0 }
func (borrower) Acquire(*Consumer) bool        { return false }
func (borrower) Release(*Consumer, int)        {}
func (borrower) Cancelled(*Consumer)           {}

func (s *state) lend(now int64, list []Found) []Loan {
	s.lastUsed = now
	loans := make([]Loan, len(list))
	m := s.member(borrower{})
	for i := 0; i < len(list); {
		level := list[i].Place.Level
		end := i + 1
		for end < len(list) && list[end].Place.Level == level {
			end++
		}
		if int(level) < len(s.ready.levels) {
			s.lendOf(level, list[i:end], loans[i:end], m)
		}
		i = end
	}
	s.forget(m)
	return loans
}

// lendOf lends messages of one level.
func (s *state) lendOf(level uint8, list []Found, loans []Loan, m *member) {
	seqs := make([]uint64, len(list))
	for i := range list {
		seqs[i] = list[i].Place.Seq
	}
	for _, it := range s.ready.levels[level].take(seqs) {
		s.ready.removed(&it)
		i, _ := slices.BinarySearch(seqs, it.seq)
		loans[i] = s.loan(it, m)
	}
	c := s.ready.levels[level].cold
	if c == nil {
		return
	}
	s.shelf.flushSettled()
	s.shelf.log.Submit() // or Count would include messages that another loan has just moved
	for i := range list {
		f := &list[i]
		seq := f.Place.Seq
		if _, detached := c.detached[seq]; detached || !c.holds(seq) || loans[i].Handle != (Handle{}) {
			continue
		}
		if n, _ := s.shelf.log.Count(seq, seq); n == 0 {
			continue
		}
		f.Message.Retain(1)
		it := item{
			msg: f.Message, seq: seq, expires: f.expires, deliveries: f.deliveries, redeliver: f.Redelivered,
			logged: true, level: level,
		}
		c.count(&it, it.msg, -1)
		c.detach(&it)
		loans[i] = s.loan(it, m)
	}
	if s.tally(level); s.ready.levels[level].cold == nil {
		s.wake()
	}
}

func (s *state) loan(it item, m *member) Loan {
	l := Loan{Handle: s.unacked.add(&it, m, nil)}
	if it.logged {
		l.Origin = s.shelf.origin(it.seq)
	}
	return l
}

// putBack makes a message ready at its old position, which may be in the cold part.
func (s *state) putBack(now int64, it item) {
	c := s.ready.levels[it.level].cold
	if !it.logged || !c.holds(it.seq) {
		s.restore(now, it)
		return
	}
	delete(c.detached, it.seq)
	c.count(&it, it.msg, 1)
	s.tally(it.level)
	s.willExpire(now, &it)
	s.dirty = true
	it.msg.Release(1)
}

// take removes the items whose numbers are in seqs, which is ascending, and returns them in any order. Missing numbers
// are ignored. It costs a shift of the items before or after them.
func (f *fifo) take(seqs []uint64) (out []item) {
	wanted := func(seq uint64) bool {
		_, ok := slices.BinarySearch(seqs, seq)
		return ok
	}
	if slices.ContainsFunc(f.back, func(it item) bool { return wanted(it.seq) }) {
		back := f.back
		f.back = nil
		for _, it := range back {
			if wanted(it.seq) {
				out = append(out, it)
			} else {
				f.restore(it)
			}
		}
	}
	first, end := f.search(seqs[0]), f.search(seqs[len(seqs)-1]+1)
	to := first // next position for an item that stays
	for i := first; i < end; i++ {
		if it := *f.at(i); wanted(it.seq) {
			out = append(out, it)
		} else {
			*f.at(to) = it
			to++
		}
	}
	gap := end - to
	if gap == 0 {
		return out
	}
	if to < f.n-end {
		for i := to - 1; i >= 0; i-- {
			*f.at(i + gap) = *f.at(i)
		}
		for i := range gap {
			*f.at(i) = item{}
		}
		f.head = (f.head + gap) & (len(f.ring) - 1)
	} else {
		for i := end; i < f.n; i++ {
			*f.at(i - gap) = *f.at(i)
		}
		for i := f.n - gap; i < f.n; i++ {
			*f.at(i) = item{}
		}
	}
	f.n -= gap
	f.shrink()
	return out
}
