package member

import (
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
)

// A planned move of a leader fails no commit. All such moves pass leaderships.move, which suspends the queue's
// deliveries and waits for its clients before the hand-over.

const (
	// settleTimeout is how long a move waits for any delivery. Its client may be about to begin its first transaction.
	settleTimeout = 200 * time.Millisecond
	// A move that is required waits for transactions while one of them ends within commitTimeout, up to commitsTimeout.
	commitTimeout  = 10 * time.Second
	commitsTimeout = 2 * time.Minute

	outstandingEvery = 10 * time.Millisecond
	pauseTimeout     = time.Second // for the hand-over to begin; it does not without a synchronised mirror
)

// A plannedMove is a move whose hand-over has not paused the queue yet.
type plannedMove struct {
	paused chan struct{} // has room for one signal

	// guarded by the shard's mu
	to   mirror.NodeID
	must bool // else the move is only for the balance, and is given up if it would disturb clients
}

// move begins to move the leader of a queue to another node, or updates the move that has begun. It does not wait.
func (l *leaderships) move(q group, to mirror.NodeID, must bool) {
	one := l.m.broker.QueueNumbered(q)
	if one == nil || one.IsStream() || one.IsSystem() { // no delivery depends on their leaders
		l.m.Replicas.HandOver(q, to)
		return
	}
	p := l.of(q)
	p.mu.Lock()
	defer p.mu.Unlock()
	if mv := p.moves[q]; mv != nil {
		if must {
			mv.to, mv.must = to, true
		}
		return
	}
	mv := &plannedMove{paused: make(chan struct{}, 1), to: to, must: must}
	container.Put(&p.moves, q, mv)
	go l.runMove(q, one, mv) // ends after commitsTimeout, or with the member
}

func (l *leaderships) runMove(q group, one *broker.Queue, mv *plannedMove) {
	p := l.of(q)
	one.SuspendDeliveries(true)
	if to, ok := l.awaitClients(p, one, mv); ok && l.here(q) {
		l.m.Replicas.HandOver(q, to)
		select {
		case <-mv.paused:
		case <-time.After(pauseTimeout):
		case <-l.m.ctx.Done():
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	one.SuspendDeliveries(false) // a paused queue sees that only if the hand-over fails
	delete(p.moves, q)
}

// awaitClients waits until the hand-over may begin, and returns the next leader. ok is false if the move is given up.
func (l *leaderships) awaitClients(p *leaderShard, one *broker.Queue, mv *plannedMove) (to mirror.NodeID, ok bool) {
	l.awaiting.Add(1)
	defer l.awaiting.Add(-1)
	began := time.Now()
	for fewest, progress := 0, began; l.m.ctx.Err() == nil; time.Sleep(outstandingEvery) {
		o := one.Outstanding(l.m.ctx.Done())
		if fewest == 0 || o.Transactional < fewest {
			fewest, progress = o.Transactional, time.Now()
		}
		p.mu.Lock()
		to, must := mv.to, mv.must
		p.mu.Unlock()
		switch waited, hurried := time.Since(began), l.hurried.Load(); {
		case o.Deliveries+o.Transactional == 0:
			return to, true
		case waited < settleTimeout && !hurried:
		case !must || o.Transactional == 0:
			return to, must
		case hurried || time.Since(progress) > commitTimeout || waited > commitsTimeout:
			l.m.log.Warn("queue leader moves before its clients have committed: their transactions are rolled back",
				"queue", one.Name(), "vhost", one.Config().VHost, "deliveries", o.Transactional)
			return to, true
		}
	}
	return 0, false
}

// notePause tells a planned move that its hand-over has paused the queue. The shard's mu is held.
func (p *leaderShard) notePause(q group) {
	if mv := p.moves[q]; mv != nil {
		pulse.Signal(mv.paused)
	}
}
