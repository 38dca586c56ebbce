package queue

import "github.com/warrenmq/warren/internal/trace"

// rules process events while this node serves the queue. The implementations are classic, stream, subscription and
// those of the unlisted queues (see Task), and a queue never changes its rules. The runner calls the methods, one at a
// time.
//
// Consumers and unsettled deliveries are kept in state, because they survive a change of the serving node. Only a
// stream has its own.
type rules interface {
	actor

	// take handles a publish, whose message is borrowed. The confirm is added to out, at once or when the message is
	// safe.
	take(now int64, ev *Event, out *Effects)
	// recover loads the state of the messages that are already in the log.
	recover()
	// logged reports whether the log may have messages for Start to check. The caller is not the runner.
	logged() bool
	// purge drops all waiting messages, and calls done, on any goroutine, when no crash can bring them back.
	purge(done func(error)) (n int)
	// glance adds the rules' own numbers to a snapshot of state.
	glance(*glance)

	// land waits until the messages that the queue has released are safe at their destinations, and releases no more
	// meanwhile. Any goroutine may call it.
	land()
	// cease releases memory and log, because another node serves the queue from now on. a will forward its publishes.
	cease(now int64, a *Proxy)
	// drop deletes the log, because the queue is deleted.
	drop()
}

// An actor processes a queue's events. It is the queue's rules, or away while another node serves the queue.
type actor interface {
	// step applies a batch of events and hands over its effects.
	step(now int64, events []Event, out *Effects)
	// deadline returns the time of the next tick, in Unix milliseconds; 0: none is needed.
	deadline() int64
}

// acting returns the actor for the next events. The caller is the runner.
func (q *Queue) acting() actor {
	if q.proxy != nil && q.cfg.Type != Stream {
		return q.proxy
	}
	return q.engine
}

// classic implements the rules of classic and quorum queues, which deliver messages to consumers. All its data is in
// state. The rules of another type can embed it, and replace the methods that differ.
type classic struct{ q *Queue }

func newClassic(q *Queue) rules { return classic{q} }

func (c classic) step(now int64, events []Event, out *Effects) {
	q, s := c.q, &c.q.state
	last := s.newest()
	s.checkBudget()
	for i := range events {
		ev := &events[i]
		if s.closed() {
			refuse(events[i:i+1], s.final)
			continue
		}
		if s.halted && ev.kind <= kindTick {
			out.refuse(ev)
			continue
		}
		switch ev.kind {
		case kindPublish:
			if s.dedup != nil {
				s.preview(events, i)
			}
			q.engine.take(now, ev, out) // not c.take: rules that embed classic may have their own
		case kindSettle, kindLent:
			s.settle(now, ev.handle, ev.verdict, out)
		case kindResume:
			s.resume()
			out.answer(ev)
		case kindTick:
			s.tick(now, out)
		case kindDurable, kindFailed:
			if ev.term == s.term {
				s.durable(now, ev.seq, ev.kind == kindDurable, q, out)
			}
		case kindArrived:
			if ev.term == s.term {
				ev.call.f(now)
			}
		case kindCall:
			if s.putsOff(ev.call) {
				continue
			}
			s.settled(now, q, out)
			ev.call.run(now)
		}
	}
	s.finish(now, q, out)
	s.storeStrays(now)
	if s.dedup != nil {
		s.flushLedger()
		s.sweep(now)
	}
	s.cameIn(last, now)
	s.trackOpen(now)
	q.slowBy(s.submit(now, out))
	q.slowBy(s.incoming.slow())
	out.flush(q)
	for _, g := range s.peers {
		g.reportShort()
		g.flush()
	}
}

func (c classic) take(now int64, ev *Event, out *Effects) {
	q, s := c.q, &c.q.state
	identified := mayHaveIDs(ev.msg)
	if identified && s.screen(now, ev, out) {
		s.id = identity{}
		return
	}
	if ev.role != plain {
		s.from = ev.origin()
	}
	s.redone, s.stays, s.mayWait = ev.again, ev.role == carried || ev.role == retained, ev.mayWait
	var result outcome
	if s.id.stamp.kind == abandoned {
		out.traceStep(ev.msg, trace.Undecided)
		result = s.turnAway(ev.msg, Undecided, out)
	} else {
		result = s.publish(now, ev.msg, out)
	}
	from := s.from
	s.from = nil
	switch {
	case ev.from == nil:
	case result == passed && ev.role == lettered: // its source keeps it until it is safe at the next destination
		d := &out.dead[len(out.dead)-1]
		d.from, d.arrived = from, q.passedOn(ev.from, ev.seq)
	case result == coming:
		s.incoming.answer(ev.from, ev.seq)
	case result == pending:
		s.shelf.pending.add(s.seq, ev.from, ev.seq)
	case result == refused && (ev.role.isLetter() || ev.role == unkept) && s.id.stamp.kind != abandoned:
		out.refuseLetter(ev, Full)
	default:
		ok := result == accepted || ev.role == lettered || ev.role == unkept
		out.confirms = append(out.confirms, confirm{ev.from, ev.seq, ok})
	}
	if identified {
		s.id, s.firm = identity{}, false
	}
	if d := s.dedup; d != nil && d.ledger.first != 0 && s.seq-d.ledger.first >= ledgerReach/2 {
		s.flushLedger()
	}
}

func (c classic) deadline() int64 { return c.q.state.deadline() }
func (c classic) recover()        { c.q.lost(c.q.state.recover()) }
func (c classic) logged() bool    { return c.q.state.shelf != nil }
func (classic) glance(*glance)    {} // nothing to add

func (c classic) purge(done func(error)) int {
	n := c.q.state.purge()
	c.q.owner.TraceStep(c.q, nil, trace.Purged)
	c.q.state.sync(done)
	return n
}

// These have nothing to do: dead letters in flight stay in the log until they are safe, and state manages the log.
func (classic) land()               {}
func (classic) cease(int64, *Proxy) {}
func (classic) drop()               {}
