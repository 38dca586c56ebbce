package queue

import (
	"math"
	"slices"
)

// A mirrored queue claims messages before it delivers them, so that the next serving node can mark them as redelivered.
// New messages that clients are waiting for are claimed in the batch that appends them to the log, and can be delivered
// as soon as they are committed. With a backlog, a consumer waits for the mirrors only once, at the beginning; after
// that the claims run ahead of the deliveries.

// claimAhead is how many messages are claimed in advance. After a failover at most that many are marked as redelivered
// although no client had them.
const claimAhead = 4096

// mayDeliver reports whether an item may be delivered now. If not, the queue tries again when more is granted. A
// message that is not in the log needs no claim, because no other node has it.
func (s *state) mayDeliver(it *item) bool {
	if !s.disk.committed || it.seq <= s.disk.granted || !it.logged {
		return true
	}
	s.disk.barred = true
	return false
}

// learnGranted updates the highest number that may be delivered.
func (s *state) learnGranted() {
	d := &s.disk
	if !d.committed {
		return
	}
	granted := uint64(math.MaxUint64)
	if s.depot.claim != nil {
		granted = s.depot.claim(0)
	}
	if granted != d.granted && d.barred {
		d.barred = false
		s.wake()
	}
	d.granted = granted
}

// claim claims messages that may be delivered soon.
func (s *state) claim() {
	d := &s.disk
	if !d.committed || s.depot.claim == nil || s.shelf == nil || len(s.consumers.all) == 0 && !d.gets {
		return
	}
	next := s.seq
	if top := s.ready.top(); top >= 0 {
		l := &s.ready.levels[top]
		if it := l.peek(); it != nil {
			next = it.seq
		} else {
			next = l.cold.first
		}
		next = max(next, s.shelf.out, s.selections.furthest())
		if s.order != nil {
			next = max(next, slices.Max(s.order.cursors))
		}
	}
	if upTo := ahead(next, s.seq, d.claimed); upTo > d.claimed {
		d.claimed = upTo
		s.depot.claim(upTo)
		s.shelf.appended = true // the claim takes effect with the next Submit
	}
}

// ahead returns the highest number to claim, given the next message to deliver, the last message, and the highest
// number claimed so far. In a backlog the result rises in large steps, not with each message.
func ahead(next, last, claimed uint64) uint64 {
	if claimed >= min(next+claimAhead/2, last) {
		return claimed
	}
	return min(next+claimAhead, last)
}
