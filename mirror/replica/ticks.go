package replica

import (
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/container"
)

// The tickScheduler has the deadlines of all replicas of a node, with one timer. The timer's goroutine runs the
// replicas that are due, in turn. A deadline is never removed: the replica ignores a tick that it no longer expects.
type tickScheduler struct {
	r *Replicas

	mu        sync.Mutex // guards the fields below
	deadlines container.Heap[deadline]
	timer     *time.Timer // armed for the first deadline, unless firing is set
	firing    bool        // the timer's goroutine runs replicas
	stopped   bool
}

// A deadline is the time at which a replica gets the event ticked.
type deadline struct {
	at time.Duration
	p  *replica
}

// Before implements container.Ordered.
func (d deadline) Before(other deadline) bool { return d.at < other.at }

// tickPause is the least time between two runs of the timer's goroutine, so that many deadlines share a run.
const tickPause = 10 * time.Millisecond

// add schedules a tick.
func (s *tickScheduler) add(d deadline) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return
	}
	first := len(s.deadlines) == 0 || d.at < s.deadlines[0].at
	s.deadlines.Push(d)
	if first && !s.firing {
		s.arm(1) // not 0: see docs/design/testing.md
	}
}

// arm sets the timer to the first deadline, but to no less than least. s.mu is held.
func (s *tickScheduler) arm(least time.Duration) {
	wait := max(s.deadlines[0].at-s.r.now(), least)
	if s.timer == nil {
		s.timer = time.AfterFunc(wait, s.fire)
	} else {
		s.timer.Reset(wait)
	}
}

// fire ticks the replicas that are due.
func (s *tickScheduler) fire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.firing {
		return // the timer was set again after it had fired
	}
	s.firing = true
	for now := s.r.now(); len(s.deadlines) > 0 && s.deadlines[0].at <= now; {
		d := s.deadlines.Pop()
		s.mu.Unlock()
		d.p.post(event{kind: ticked, number: uint64(d.at)})
		s.mu.Lock()
	}
	s.firing = false
	if len(s.deadlines) > 0 {
		s.arm(tickPause)
	} else {
		s.deadlines = nil // it may have been very large
	}
}

func (s *tickScheduler) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped, s.deadlines = true, nil
	if s.timer != nil {
		s.timer.Stop()
	}
}

// scheduleTick asks for a tick at the group's deadline. The caller is the runner, as for tick.
func (p *replica) scheduleTick() {
	if p.gone || !p.opened {
		return
	}
	at, ok := p.group.Deadline()
	if !ok || p.tickAt != 0 && p.tickAt <= at {
		return // an earlier tick schedules the next
	}
	p.tickAt = max(at, 1)
	p.r.ticks.add(deadline{p.tickAt, p})
}

// tick handles the deadline at, unless an earlier deadline has replaced it. 0 stands for a tick without a deadline.
func (p *replica) tick(at time.Duration, w *work) {
	if at == p.tickAt {
		p.tickAt = 0
	} else if at != 0 {
		return
	}
	p.group.Tick(p.r.now(), &w.out)
	p.applyEffects(w)
	p.syncIfRefusing()
}

// syncIfRefusing answers the queue's waiters while a refusal is requested: a node that is cut off gets no decision.
func (p *replica) syncIfRefusing() {
	if p.group.Refusing() {
		p.log.syncLocally()
	}
}
