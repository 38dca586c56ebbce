package queue

import "github.com/warrenmq/warren/internal/store"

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
	for i := range list {
		if it, ok := s.ready.levels[level].remove(list[i].Place.Seq); ok {
			s.ready.removed(&it)
			loans[i] = s.loan(it, m)
		}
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
		if n, _ := s.shelf.log.Count(seq, seq); n == 0 || s.shelf.hides(seq) {
			continue
		}
		f.Message.Retain(1)
		it := item{
			msg: f.Message, seq: seq, expires: f.expires, deliveries: f.Deliveries, redeliver: f.Redelivered,
			logged: true, level: level,
		}
		c.count(&it, it.msg, -1)
		c.detach(seq, it.msg.Size)
		loans[i] = s.loan(it, m)
	}
	s.tally(level)
	if s.ready.levels[level].cold == nil {
		s.wake()
	}
}

func (s *state) loan(it item, m *member) Loan {
	l := Loan{Handle: s.unacked.add(&it, m, nil)}
	s.holdKey(s.unacked.at(l.Handle), s.set.Group.idOf(it.msg), nil)
	if it.logged {
		l.Origin = s.shelf.origin(it.seq)
	}
	return l
}
