package queue

import "github.com/warrenmq/warren/internal/trace"

// classic is the Engine of classic and quorum queues, which deliver each message to one consumer. All its data is in
// state. The engine of another type can embed classic, and replace the methods that differ.
type classic struct{ q *Queue }

func newClassic(h Host) Engine { return classic{h.q} }

func (c classic) beginBatch(int64) {
	c.q.work.newest = c.q.state.newest()
	c.q.state.checkBudget()
}

func (c classic) Committed(now int64, upTo uint64, ok bool, out *Effects) {
	c.q.state.durable(now, upTo, ok, c.q, out)
}

func (c classic) EndBatch(now int64, out *Effects) {
	q, s := c.q, &c.q.state
	s.finish(now, q, out)
	s.storeStrays(now)
	if s.dedup != nil {
		s.flushLedger()
		s.sweep(now)
	}
	s.cameIn(q.work.newest, now)
	s.trackOpen(now)
	q.slowBy(s.submit(now, out))
	q.slowBy(s.incoming.slow())
}

func (c classic) Publish(now int64, p *Publication, out *Effects) {
	q, s, ev := c.q, &c.q.state, (*Event)(p)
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
		out.Trace(ev.msg, trace.Undecided)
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

func (c classic) Deadline() int64  { return c.q.state.deadline() }
func (c classic) Recover()         { c.q.lost(c.q.state.recover()) }
func (c classic) NeedsStart() bool { return c.q.state.shelf != nil }

func (c classic) Purge(done func(error)) int {
	n := c.q.state.purge()
	c.q.owner.TraceStep(c.q, nil, trace.Purged)
	c.q.state.sync(done)
	return n
}

// These methods have nothing to do, because the actor manages state.
func (classic) Stats(*Stats)                     {}
func (classic) StepDown(int64, *Proxy, *Effects) {}
func (classic) Drop(*Effects)                    {}
