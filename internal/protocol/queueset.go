package protocol

import "github.com/warrenmq/warren/internal/broker"

// A queueSet holds the queues that a session or a channel has to release when it ends. Whenever its size has
// doubled, deleted queues are dropped from it. So a client that keeps creating and losing queues costs memory only in
// proportion to its existing queues.
type queueSet struct {
	queues  map[*broker.Queue]struct{}
	sweepAt int // size at which deleted queues are dropped
}

const queueSetSweep = 64 // minimum of sweepAt

// add puts q, a queue of v that o may use, into the set.
func (s *queueSet) add(v *broker.VHost, o broker.Owner, q *broker.Queue) {
	if s.queues == nil {
		s.queues = make(map[*broker.Queue]struct{})
	}
	s.queues[q] = struct{}{}
	if len(s.queues) < max(queueSetSweep, s.sweepAt) {
		return
	}
	for q := range s.queues {
		if now, _ := v.Queue(q.Config().Name, o); now != q {
			delete(s.queues, q)
		}
	}
	s.sweepAt = 2 * len(s.queues)
}
