package protocol

import "github.com/warrenmq/warren/internal/broker"

// A queueSet holds the queues that a session or a channel has to release when it ends. Whenever its size has
// doubled, deleted queues are dropped from it. So a client that keeps creating and losing queues costs memory only in
// proportion to its existing queues.
type queueSet struct {
	queues  smallMap[*broker.Queue, bool]
	sweepAt int // size at which deleted queues are dropped
}

const queueSetSweep = 64 // minimum of sweepAt

// add puts q, a queue of v, into the set.
func (s *queueSet) add(v *broker.VHost, q *broker.Queue) {
	s.queues.set(q, true)
	if s.queues.len() < max(queueSetSweep, s.sweepAt) {
		return
	}
	for q := range s.queues.all {
		if !v.Has(q) {
			s.queues.delete(q)
		}
	}
	s.sweepAt = 2 * s.queues.len()
}
