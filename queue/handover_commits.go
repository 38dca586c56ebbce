package queue

// A delivery ends with its leader, and a transaction that has settled the delivery then fails. So a planned move begins
// before the steps in handover.go: the queue suspends its deliveries, and keeps serving until its clients have
// committed. The node decides how long it waits.

// A TransactionalSession is a Session whose client may settle deliveries in transactions.
type TransactionalSession interface {
	Session
	// Transactional reports whether the client has used a transaction.
	Transactional() bool
}

// SuspendDeliveries stops or resumes the deliveries of a mirrored queue that this node leads. A get waits meanwhile.
// The suspension ends with the leadership. The call does not wait, and takes effect after the earlier events.
func (q *Queue) SuspendDeliveries(on bool) {
	q.post(inTurn, func(int64) {
		s := &q.state
		if s.suspended && !on {
			s.wake()
		}
		s.suspended = on && q.proxy == nil
	}, nil)
}

// Outstanding is the work of clients that a change of the leader would undo.
type Outstanding struct {
	Deliveries int // that are not settled
	// Transactional counts the deliveries of transactional sessions, and the commits that are in progress. While the
	// deliveries are suspended, 0 means that no commit can fail.
	Transactional int
}

// Outstanding asks the clients' nodes, and waits for them up to pingTimeout. The result is zero if another node leads.
// The call waits while the queue is paused, or until stop is closed.
func (q *Queue) Outstanding(stop <-chan struct{}) Outstanding {
	var o Outstanding
	var peers []*Peer
	var pongs []<-chan struct{}
	counted := make(chan struct{})
	q.post(inTurn, func(int64) {
		if s := &q.state; q.proxy == nil {
			o = Outstanding{s.unacked.n - s.unacked.bare, s.transactional()}
			for _, p := range s.peers {
				peers, pongs = append(peers, p), append(pongs, p.ping())
			}
		}
		close(counted)
	}, func() { close(counted) })
	select {
	case <-counted:
	case <-stop:
		return Outstanding{}
	}
	if !awaitPongs(pongs) { // the clients of a slow node may have any of the deliveries
		o.Transactional += o.Deliveries
	}
	for _, p := range peers {
		o.Transactional += int(p.transactional.Load())
	}
	return o
}

// transactional returns Outstanding.Transactional for the clients of this node.
func (s *state) transactional() int {
	n := int(s.commits)
	for m := range s.members.all {
		if t, ok := m.session.(TransactionalSession); ok && t.Transactional() {
			n += m.unacked
		}
	}
	return n
}
