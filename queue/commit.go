package queue

import "github.com/warrenmq/warren/queue/rpc"

// This file serves transactions that settle deliveries. A delivery ends with its leader, and a settlement is usually
// written some time after it was made. In both cases the message would be delivered again although its transaction has
// committed.

// A Term identifies the time during which this node has had one leader for a queue, and one unbroken link to it.
type Term struct {
	own        uint32 // state.term
	rpcSession uint64 // 0 while this node leads
	proxied    bool
}

// term returns the present Term. The caller is the runner.
func (q *Queue) term() Term {
	if q.proxy != nil {
		return Term{q.state.term, q.proxy.rpcSession, true}
	}
	return Term{own: q.state.term}
}

// Holds reports whether all these deliveries can still be settled with an effect. That is not so after their Term: the
// messages are then delivered again. A stream and a deleted queue deliver nothing again, so they hold all deliveries.
func (q *Queue) Holds(deliveries []Handle) (term Term, all bool) { return q.holds(deliveries, 0) }

// BeginCommit is Holds for a commit. A planned move of the leader waits for EndCommit, which must follow.
func (q *Queue) BeginCommit(deliveries []Handle) (term Term, all bool) { return q.holds(deliveries, 1) }

// EndCommit ends what BeginCommit has begun. It does not wait.
func (q *Queue) EndCommit() {
	if q.localConsumers() == nil {
		q.post(inTurn, func(int64) { q.state.commits-- }, nil)
	}
}

func (q *Queue) holds(deliveries []Handle, commits uint16) (term Term, all bool) {
	all = true
	if q.localConsumers() == nil {
		q.do(inTurn, func(int64) {
			term = q.term()
			q.state.commits += commits
			for _, h := range deliveries {
				d := q.state.unacked.find(h)
				all = all && d != nil && d.seq != 0
			}
		})
	}
	return term, all
}

// AwaitSettlements waits until no failure that the queue is meant to survive can undo the settlements that were
// submitted before. term is from Holds, for their deliveries. After false the messages may be delivered again. The
// cluster version must include versions.AMQP10.
func (q *Queue) AwaitSettlements(term Term) (ok bool) {
	if q.localConsumers() != nil {
		return true
	}
	safe := make(chan error, 1)
	w := request{kind: rpc.Sync, flags: rpc.Durable, probe: true}
	switch q.doOrForward(&w, func(int64) { q.state.syncSettlements(func(err error) { safe <- err }) }) {
	case callGone:
		return true // it is deleted: a queue is stopped only after its clients
	case callRan:
		w.err = <-safe
	}
	ok = w.err == nil
	q.do(inTurn, func(int64) { ok = ok && q.term() == term })
	return ok
}

// syncSettlements is sync for settlements that a changelog may have to store.
func (s *state) syncSettlements(done func(error)) {
	switch ls := s.logState; {
	case !s.cfg.Durable && !s.disk.committed:
		done(nil)
	case ls != nil && ls.progress != nil:
		ls.flushSettled()
		ls.progress.flushSoon(done)
	default:
		s.sync(done)
	}
}
