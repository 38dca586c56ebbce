package queue

import "github.com/warrenmq/warren/internal/store"

// A Reservation is a message that is being moved to another queue. The message counts as unacknowledged until a Moved
// or Kept event ends the reservation. Without such an event, the message is ready again after a restart of the node or
// a change of the leader.
type Reservation struct {
	Handle Handle        // the zero Handle if the message was no longer there
	Origin *store.Origin // its record on disk, for the message that replaces it; nil if it has none
}

// Moved returns the event that ends a reservation whose message is now in one or more other queues.
func Moved(h Handle) Event { return Event{kind: kindUnreserve, handle: h, verdict: moved} }

// Kept returns the event that ends a reservation whose message stays. The message is ready at its old position, as if
// never reserved.
func Kept(h Handle) Event { return Event{kind: kindUnreserve, handle: h, verdict: unmoved} }

// Reserve reserves messages that Browse has found, and returns one Reservation for each message. No consumer gets a
// reserved message. list must be in order, and the caller keeps its references. This node must lead the queue.
func (q *Queue) Reserve(list []Found) (reservations []Reservation, err error) {
	err = q.doAsLeader(func(now int64) { reservations = q.state.reserve(now, list) })
	return reservations, err
}

// reservationHolder is the Session that holds all reservations. The holder gets no deliveries.
type reservationHolder struct{}

func (reservationHolder) Deliver(*Consumer, []Delivery) {}
func (reservationHolder) Got(Delivery, bool, int)       {}
func (reservationHolder) Room(*Consumer) int            { return 0 }
func (reservationHolder) Acquire(*Consumer) bool        { return false }
func (reservationHolder) Release(*Consumer, int)        {}
func (reservationHolder) Cancelled(*Consumer)           {}

func (s *state) reserve(now int64, list []Found) []Reservation {
	s.lastUsed = now
	reservations := make([]Reservation, len(list))
	m := s.member(reservationHolder{})
	for i := 0; i < len(list); {
		level := list[i].Place.Level
		end := i + 1
		for end < len(list) && list[end].Place.Level == level {
			end++
		}
		if int(level) < len(s.ready.levels) {
			s.reserveIn(level, list[i:end], reservations[i:end], m)
		}
		i = end
	}
	s.forget(m)
	return reservations
}

// reserveIn reserves messages of one level.
func (s *state) reserveIn(level uint8, list []Found, reservations []Reservation, m *member) {
	for i := range list {
		it, ok := s.ready.removeFrom(level, list[i].Place.Seq)
		if !ok {
			continue
		}
		if it.evicted() {
			it.msg = list[i].Message
			it.msg.Retain(1)
			s.wake() // the next message may need no read
		}
		reservations[i] = s.newReservation(it, m)
	}
	c := s.ready.levels[level].cold
	if c == nil {
		return
	}
	s.logState.flushSettled()
	s.logState.log.Submit() // or Count would include messages that another reservation has just moved
	for i := range list {
		f := &list[i]
		seq := f.Place.Seq
		at, _ := s.coldLevel(seq) // the priorities may have changed since the browsing
		if at != level || reservations[i].Handle != (Handle{}) || !s.isCold(seq) {
			continue
		}
		f.Message.Retain(1)
		it := item{
			msg: f.Message, seq: seq, expires: f.expires, deliveries: f.count, redeliver: f.Redelivered,
			logged: true, level: level,
		}
		c.count(&it, -1)
		c.detach(seq, it.msg.Size)
		reservations[i] = s.newReservation(it, m)
	}
	s.updateTotals(level)
	if s.ready.levels[level].cold == nil {
		s.wake()
	}
}

func (s *state) newReservation(it item, m *member) Reservation {
	l := Reservation{Handle: s.unacked.add(&it, m, nil)}
	s.holdKey(s.unacked.at(l.Handle), s.set.Group.idOf(it.msg), nil)
	if it.logged {
		l.Origin = s.logState.origin(it.seq)
	}
	return l
}
