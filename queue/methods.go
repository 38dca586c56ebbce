package queue

import (
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/queue/rpc"
)

// ErrGone returns the error for calls to a deleted queue.
func (c *Config) ErrGone() error {
	return amqp.Errorf(amqp.NotFound, "no %s", c)
}

// ErrUnsupported returns the error for an operation that makes no sense for the queue's type.
func (c *Config) ErrUnsupported(operation string) error {
	return amqp.Errorf(amqp.NotImplemented, "%s not supported by %s queues %s", operation, c.Type, c)
}

// Stats waits for the events submitted before, and returns the queue's statistics. ok is false if the queue is deleted.
// The statistics are zero if no node leads the queue.
func (q *Queue) Stats() (st Stats, ok bool) {
	st, ok, _ = q.LeaderStats()
	return st, ok
}

// LeaderStats is like Stats. The error is for the client, and means that no node leads the queue.
func (q *Queue) LeaderStats() (st Stats, ok bool, err error) {
	w := request{kind: rpc.GetStats}
	ok = q.doOrForward(&w, func(int64) { st = q.stats() }) != callGone
	if w.stats != nil {
		st = *w.stats
	}
	return st, ok, w.err
}

// Touch is like Stats, and also records a redeclaration, which counts as use for x-expires. ok is false if the queue is
// deleted. The error is for the client, and means that no node leads the queue.
func (q *Queue) Touch() (st Stats, ok bool, err error) {
	if local := q.localConsumers(); local != nil { // consumers declare the queue, and can read without a leader
		st, err = local.Describe()
		if err != nil && !q.do(inTurn, func(int64) {}) {
			return st, false, nil
		}
		return st, true, err
	}
	w := request{kind: rpc.Touch}
	ok = q.doOrForward(&w, func(now int64) {
		q.state.lastUsed = now
		st = q.stats()
	}) != callGone
	if w.stats != nil {
		st = *w.stats
	}
	return st, ok, w.err
}

// Consume adds c, and calls started before the first delivery, so anything that started sends to the client precedes
// the deliveries. The error is for the client.
func (q *Queue) Consume(c *Consumer, started func()) error {
	var err error
	c.selector, err = q.Config().parseSelector(c.Args)
	if err != nil {
		return err
	}
	c.queue = q
	if local := q.localConsumers(); local != nil {
		return local.Consume(c, started)
	}
	if err := q.Config().CheckArguments(c.Args); err != nil {
		return err
	}
	w := request{kind: rpc.Consume, consumer: c, started: started}
	if q.doOrForward(&w, func(now int64) {
		if c.Supersedes {
			w.err = q.state.supersede(now, nil, &q.work.out)
		}
		if w.err == nil {
			w.err = q.state.consume(c)
		}
		if w.err == nil {
			started()
		}
	}) == callGone {
		return q.Config().ErrGone()
	}
	return w.err
}

// Cancel removes c. No delivery to c begins afterwards. last reports whether c was the queue's last consumer. last is
// false for a stream, which is never deleted for lack of consumers.
func (q *Queue) Cancel(c *Consumer) (last bool) {
	if local := q.localConsumers(); local != nil {
		q.do(inTurn, func(int64) { local.Cancel(func(o *Consumer) bool { return o == c }) })
		return false
	}
	w := request{kind: rpc.Cancel, consumer: c}
	q.doOrForward(&w, func(now int64) { w.last = q.state.cancel(now, c) })
	return w.last
}

// Leave ends a session's use of the queue. The session's consumers are removed, and its unsettled deliveries are
// requeued. last reports whether the queue has thereby lost its last consumer.
func (q *Queue) Leave(sess Session) (last bool) { return q.leaveAs(sess, failed) }

// Release is Leave for a session whose client has not looked at its unsettled messages. Their deliveries count neither
// for the delivery limit nor for the delay of retries.
func (q *Queue) Release(sess Session) (last bool) { return q.leaveAs(sess, released) }

// Interrupt is Release for a session that the node's shutdown ends. Its client may have processed the messages.
func (q *Queue) Interrupt(sess Session) (last bool) { return q.leaveAs(sess, interrupted) }

func (q *Queue) leaveAs(sess Session, v Verdict) (last bool) {
	if local := q.localConsumers(); local != nil {
		q.do(inTurn, func(int64) { local.Cancel(func(c *Consumer) bool { return c.Session == sess }) })
		return false
	}
	w := request{kind: rpc.Close, session: sess, flags: v.flags(), verdict: v}
	q.doOrForward(&w, func(now int64) { w.last = q.state.leave(now, sess, v, &q.work.out) })
	return w.last
}

// Recover requeues all unsettled deliveries of sess. A stream only returns their credit, except in a group.
func (q *Queue) Recover(sess Session) {
	if local := q.localConsumers(); local != nil {
		q.do(inTurn, func(now int64) { local.Requeue(now, sess) })
		return
	}
	q.doOrForward(&request{kind: rpc.Return, session: sess, verdict: returned}, func(now int64) {
		s := &q.state
		m := s.members.get(sess)
		if m == nil {
			return
		}
		for _, h := range s.unacked.handles(m) {
			s.settle(now, h, returned, &q.work.out)
		}
	})
}

// Get passes the first message to sess.Got, or returns false if there is none. With noAck the message is settled at
// once. Get may wait for the disk or for other nodes.
func (q *Queue) Get(sess Session, noAck bool) (got bool, err error) {
	return q.GetFromPartition(sess, noAck, 0)
}

// GetFromPartition is Get for a partition. others is the number of ready messages in the other partitions, which
// sess.Got counts among the remaining messages.
func (q *Queue) GetFromPartition(sess Session, noAck bool, others int) (got bool, err error) {
	if q.localConsumers() != nil {
		return false, q.Config().ErrUnsupported("basic.get")
	}
	for {
		var later <-chan struct{}
		w := request{kind: rpc.Get, session: sess, flags: rpc.NoAck.If(noAck), others: others}
		get := func(now int64) {
			w.err = q.state.mayGet(sess, noAck)
			if w.err == nil {
				w.got, later = q.state.get(now, sess, noAck, others, q, &q.work.out)
			}
		}
		if q.doOrForward(&w, get) == callGone {
			return false, q.Config().ErrGone()
		}
		if later == nil {
			return w.got, w.err
		}
		<-later
	}
}

// Purge drops the messages that no consumer has, and returns their number. Purge waits until no crash can bring the
// messages back.
func (q *Queue) Purge() (n int, err error) {
	if q.localConsumers() != nil {
		return 0, q.Config().ErrUnsupported("queue.purge")
	}
	for {
		safe := make(chan error, 1)
		w := request{kind: rpc.Purge}
		switch q.doOrForward(&w, func(int64) { n = max(n, q.engine.Purge(func(err error) { safe <- err })) }) {
		case callGone:
			return 0, q.Config().ErrGone()
		case callAnswered:
			return max(n, w.amount), w.err
		}
		if err := <-safe; err != ErrNotLeader {
			return n, err
		}
		// The leader now may have some of the messages.
	}
}

// sync calls done, on any goroutine, when all settlements so far are on disk. The error is for the client.
func (s *state) sync(done func(error)) {
	if s.logState == nil {
		done(nil)
		return
	}
	s.logState.flushSettled()
	synced := func(err error) {
		if err != nil && err != ErrNotLeader {
			err = amqp.Errorf(amqp.InternalError, "%s: settled messages not on disk: %v", s.cfg, err)
		}
		done(err)
	}
	if s.disk.committed && s.storage.sync != nil {
		s.seq++
		s.storage.sync(s.seq, synced)
	} else {
		s.logState.log.Sync(synced)
	}
}

// Config returns the queue's present declaration. The caller must not change it.
func (q *Queue) Config() *Config { return q.cfg.Load() }

// Reconfigure replaces the declaration and the settings of a running queue, whichever node leads it. Messages,
// consumers and unacknowledged deliveries stay. The name, the arguments and the fields that follow from the arguments
// may differ, but the type must have the same engine.
//
// Reconfigure does not wait. Config returns the new declaration at once, and events that are submitted later see it.
// Only new priorities take longer: see Stats.Sorting. They need a ListedLog.
func (q *Queue) Reconfigure(cfg Config, set Settings) {
	q.cfg.Store(&cfg)
	q.post(inTurn, func(now int64) {
		s := &q.state
		s.cfg = &cfg
		q.set(now, set)
		if _, isClassic := q.engine.(classicEngine); isClassic && q.proxy == nil {
			s.dirty = true // the single active consumer may no longer be the only one
			s.sortByPriority(q)
		}
	}, nil)
}

// Set changes the settings of the running queue. A new TTL applies to future messages only. In a subscription the TTL
// applies to all messages that are not read yet. A new Expires counts from now. All other settings take effect at once,
// also for the messages in the queue.
func (q *Queue) Set(set Settings) { q.do(inTurn, func(now int64) { q.set(now, set) }) }

// SetSoon is like Set, but does not wait. Events that are submitted later see the new settings.
func (q *Queue) SetSoon(set Settings) { q.post(inTurn, func(now int64) { q.set(now, set) }, nil) }

// set implements Set. The caller is the runner.
func (q *Queue) set(now int64, set Settings) {
	s := &q.state
	if set.Expires != s.set.Expires {
		s.lastUsed = now
	}
	if set.Flush != s.set.Flush && s.logState != nil {
		s.logState.log.Handle(q.handler(), set.Flush)
	}
	anywhere, group, unlimited := s.set.ExpireAnywhere, s.set.Group, s.set.MaxBytes < 0
	s.set = set.keep()
	if set.Group != group && q.proxy == nil {
		s.regroup()
	}
	if set.ExpireAnywhere != anywhere {
		s.indexTimes(now, nil)
		s.learnTimes(q)
	}
	switch ls := s.logState; {
	case ls == nil:
	case s.retainsAcked():
		s.openRetained(now)
	case ls.retained != nil && !s.halted:
		ls.retained.trim(now) // the retained set must end before a message that is not in the log
	}
	if c := s.ready.levels[0].cold; c != nil && q.subscription() != nil {
		c.expires = c.expires || set.TTL >= 0
		if unlimited {
			q.subscription().remeasure()
		}
	}
	s.trim(&q.work.out)
}

// Resume retries starved consumers. A session calls Resume when it has room again.
func (q *Queue) Resume() { q.Submit([]Event{Resumed(nil, 0)}) }

// destroy implements Delete. The caller is the runner.
func (q *Queue) destroy(ifUnused, ifEmpty bool) (n int, err error) {
	s := &q.state
	used := s.consumers.n > 0
	// Retries, uncommitted messages and dead letters count too, because their publishes are or will be confirmed.
	empty := s.total()+s.retries.len()+s.uncommitted.len() == 0 && s.undelivered == nil &&
		s.firstAttempts == nil && s.drops == nil
	if local := q.localConsumers(); local != nil {
		used, empty = local.Usage()
	}
	switch {
	case ifUnused && used:
		return 0, amqp.Errorf(amqp.PreconditionFailed, "%s in use", q.Config())
	case ifEmpty && !empty:
		return 0, amqp.Errorf(amqp.PreconditionFailed, "%s not empty", q.Config())
	case s.conversion.isFrozen(): // the stream may outlive the queue, and would lack the held publishes
		return 0, s.cfg.errFrozen()
	}
	n = s.total() + s.retries.len()
	q.drop()
	return n, nil
}

// drop ends a queue that this node leads, and deletes its messages. The caller is the runner.
func (q *Queue) drop() {
	s, out := &q.state, &q.work.out
	out.flush(q) // dead letters still need the log
	if x := s.undelivered; x != nil && x.stats.Waiting > 0 {
		q.owner.Options().Account.Report(s.cfg, Shortage{Effect: "waiting dead letters are dropped with their queue"})
	}
	s.confirmOnDelete(out)
	s.conversion.fail(errDeleted)
	s.conversion.takeHeld(func(ev *Event) { refuse([]Event{*ev}, deleted) })
	out.peersToNotify, s.peers = s.peers, nil
	q.engine.Drop(out)
	out.gone = s.close()
	q.shut()
	q.owner.TraceStep(q, nil, trace.Deleted)
}

// shutdownTurn returns the turn for the steps of a shutdown: atOnce for a queue that may be paused, because its turn
// might never come.
func (q *Queue) shutdownTurn() turn {
	q.mu.Lock()
	unsure := q.work != nil && !q.mirrors
	q.mu.Unlock()
	if unsure {
		q.do(atOnce, func(int64) {}) // a call of Lead may be pending
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return turn(q.mirrors)
}

// Halt begins the shutdown: the queue no longer accepts, delivers or drops messages. Messages on their way to the disk,
// and dead letters on their way to another queue, still get their answers.
func (q *Queue) Halt() {
	q.do(q.shutdownTurn(), func(now int64) {
		q.state.uncountAttempts(now)
		q.state.logState.submitProgress(now)
		q.state.halted = true
		q.state.conversion.takeHeld(q.work.out.refuse)
	})
	q.do(q.shutdownTurn(), func(int64) {}) // waits until the effects of earlier events are flushed
	q.drainEngine(false)
}

// Stop completes the shutdown. The queue ends in memory, and its messages stay on disk. Nothing is delivered or
// confirmed afterwards.
func (q *Queue) Stop() {
	q.do(q.shutdownTurn(), func(int64) {
		q.state.final = stopped
		q.state.cancelDrops()
		q.state.uncommitted.drop()
		q.state.uncommitted.open()
		if ls := q.state.logState; ls != nil {
			ls.progress.end(q.Config().ErrGone())
		}
		if sub := q.subscription(); sub != nil {
			sub.detach()
		}
		q.state.dedup.takeDuplicates(math.MaxInt, func(*Event) {})
		if q.proxy != nil {
			q.proxy.release()
		}
		q.shut()
	})
}
