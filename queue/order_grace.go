package queue

import "slices"

// grace is the time, in milliseconds, that other nodes get to report the keys of deliveries which their clients still
// have: note.Hold. A node that begins to serve the queue does not know these keys, so it delivers nothing meanwhile.
// After a broken link it does, and only these keys wait.
const grace = 1000

// An absence holds the keys of a peer whose conversation has ended, until its node has had time to report them.
type absence struct {
	peer    *Peer
	keys    []keyID // one for each hold
	until   int64   // Unix milliseconds
	renewed bool
}

// suspend begins the grace for all keys, if the queue has order by key.
func (s *state) suspend(now int64) {
	if s.order != nil {
		s.order.until = now + grace
	}
}

// reserveKeys begins an absence of g, before its deliveries are requeued and its holds released.
func (s *state) reserveKeys(now int64, g *Peer) {
	o := s.order
	if o == nil {
		return
	}
	var keys []keyID
	for id := range g.holds {
		keys = append(keys, id)
	}
	if m := s.members[g]; m != nil {
		for _, h := range s.unacked.handles(m) {
			if id := s.unacked.at(h).key; id != 0 {
				keys = append(keys, id)
			}
		}
	}
	for _, id := range keys {
		o.hold(id, nil)
	}
	if keys != nil {
		o.absences = append(o.absences, absence{peer: g, keys: keys, until: now + grace})
	}
}

// awaitKeys starts the grace anew for a peer that has just been admitted, because its node could not report its keys
// any earlier. Each wait is renewed only once for a peer, or a link that keeps breaking would stop deliveries for
// good. first is true if g is new to this term.
func (s *state) awaitKeys(now int64, g *Peer, first bool) {
	o := s.order
	if o == nil {
		return
	}
	if first && o.until != 0 {
		o.until = now + grace
	}
	for i := range o.absences {
		if a := &o.absences[i]; a.peer == g && !a.renewed {
			a.until, a.renewed = now+grace, true
		}
	}
}

// endGrace ends the waits whose time is up.
func (s *state) endGrace(now int64) {
	o := s.order
	if o == nil {
		return
	}
	if o.until != 0 && o.until <= now {
		o.until = 0
		s.wake()
	}
	o.absences = slices.DeleteFunc(o.absences, func(a absence) bool {
		if a.until > now {
			return false
		}
		for _, id := range a.keys {
			s.letGo(id, false)
		}
		return true
	})
}
