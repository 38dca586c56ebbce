package queue

import (
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/machine/pulse"
)

// lettersInFlight counts the dead letters without an outcome whose messages are in the log. The next leader would
// dead-letter these messages again, so a planned hand-over waits for the outcomes.
type lettersInFlight struct {
	n    atomic.Int64
	none chan struct{} // gets a signal when n falls to 0
}

// letterTimeout limits the wait for dead letters in a hand-over. A destination may have no leader, or may itself wait
// for letters to this queue.
const letterTimeout = time.Second

// beginDeadLetter counts a dead letter, and returns the counter on which to call end.
func (ls *logState) beginDeadLetter() *lettersInFlight {
	if ls.inFlight == nil {
		ls.inFlight = &lettersInFlight{none: make(chan struct{}, 1)}
	}
	ls.inFlight.n.Add(1)
	return ls.inFlight
}

// end is called when the outcome of a dead letter is in the queue's inbox. Any goroutine may call end. f may be nil.
func (f *lettersInFlight) end() {
	if f == nil || f.n.Add(-1) > 0 {
		return
	}
	pulse.Signal(f.none)
}

// wait returns when no dead letter is in flight, or after letterTimeout.
func (f *lettersInFlight) wait() {
	timeout := time.NewTimer(letterTimeout)
	defer timeout.Stop()
	for f.n.Load() > 0 {
		select {
		case <-f.none:
		case <-timeout.C:
			return
		}
	}
}

// Drain waits for the dead letters in flight, and settles the messages of the letters that have arrived. A shutdown
// does not wait here: the broker waits for the dead letters of all queues together.
func (c classic) Drain(_ int64, handOver bool) (wait func()) {
	q, s := c.q, &c.q.state
	if !handOver || s.logState == nil || s.logState.inFlight == nil {
		return nil
	}
	letters := s.logState.inFlight
	return func() {
		letters.wait()
		q.do(atOnce, func(now int64) {
			if s.closed() || s.logState == nil {
				return
			}
			q.applyOutcomes(now, kindArrived)
			s.logState.flushSettled()
			s.logState.progress.flush(now, true)
			s.logState.log.Submit()
		})
	}
}
