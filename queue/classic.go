package queue

import (
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/queue/dedup"
)

// classic is the Engine of classic and quorum queues, which deliver each message to one consumer. All its data is in
// state. The engine of another type can embed classic, and replace the methods that differ.
type classic struct{ q *Queue }

func newClassic(h Host) Engine { return classic(h) }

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
	s.pruneTimes(now)
	s.storeAttachment(now)
	if s.dedup != nil {
		s.dedup.endBatch(now)
	}
	s.recordArrivals(q.work.newest, now)
	s.trackOpen(now)
	s.evictDeliveries(out)
	q.slowBy(s.submit(now, out))
	q.slowBy(s.uncommitted.slow())
}

func (c classic) Publish(now int64, p *Publication, out *Effects) {
	s, ev := &c.q.state, (*Event)(p)
	if s.conversion != nil && s.conversion.hold(ev) {
		return
	}
	var a arrival
	if dedup.MayHaveIDs(ev.msg) && s.filterDuplicate(now, ev, &a.ids, out) {
		return
	}
	if ev.role != rolePlain {
		a.from = ev.origin()
	}
	a.repeated, a.stays, a.mayWait = ev.again, ev.role == roleMoved || ev.role == roleAtLeastOnce, ev.mayWait
	a.unawaited = ev.from == nil || ev.unawaited
	var result publishResult
	if a.ids.Key.Kind == dedup.Abandoned {
		out.Trace(ev.msg, trace.Undecided)
		result = s.deadLetterNew(ev.msg, Undecided, out)
	} else {
		result = s.publish(now, ev.msg, &a, out)
	}
	switch {
	case ev.from == nil:
	case result == deadLettered && ev.role == roleDeadLetter: // the source keeps the dead letter until it has arrived
		d := &out.dead[len(out.dead)-1]
		d.from, d.arrived = a.from, c.passedOn(ev.from, ev.seq)
	case result == awaitsCommit:
		s.uncommitted.answer(ev.from, ev.seq)
	case result == awaitsDisk:
		s.logState.pending.add(s.seq, ev.from, ev.seq)
	case result == refused && (ev.role.isDeadLetter() || ev.role == roleAtMostOnce) &&
		a.ids.Key.Kind != dedup.Abandoned:
		out.RefuseDeadLetter(Reply{to: ev.from, seq: ev.seq}, Full)
	case result != accepted && (ev.role == rolePlain || ev.role == roleNeeded) && a.ids.Key.Kind != dedup.Abandoned:
		out.Refuse(Reply{to: ev.from, seq: ev.seq}, TooMany)
	default:
		ok := result == accepted || ev.role == roleDeadLetter || ev.role == roleAtMostOnce
		out.confirms = append(out.confirms, confirm{ev.from, ev.seq, ok})
	}
	if s.dedup != nil {
		s.dedup.Appended(now, s.seq)
	}
}

// passedOn returns the callback for a dead letter that this queue has refused and dead-lettered again. The callback
// reports to the letter's publisher whether the next destination has stored the letter.
func (c classic) passedOn(to Publisher, seq uint64) func(ok bool) {
	q := c.q
	return func(ok bool) {
		q.post(inTurn, func(int64) { q.work.out.confirms = append(q.work.out.confirms, confirm{to, seq, ok}) },
			func() {
				if _, peer := to.(*publishLog); !peer { // a peer's node is notified of the deletion anyway
					to.Confirmed([]uint64{seq}, ok)
				}
			})
	}
}

func (c classic) Deadline() int64  { return c.q.state.deadline() }
func (c classic) NeedsStart() bool { return c.q.state.logState != nil }

func (c classic) Recover() {
	if unread := c.q.state.recover(); !Host(c).Interrupted() {
		c.q.lost(unread)
	}
}

func (c classic) Purge(done func(error)) int {
	if s := &c.q.state; s.conversion.isFrozen() {
		done(s.cfg.errFrozen())
		return 0
	}
	n := c.q.state.purge()
	c.q.owner.TraceStep(c.q, nil, trace.Purged)
	c.q.state.sync(done)
	return n
}

// Lost forgets the persistent ids, because nothing tells which of them belong to the lost messages. Otherwise a message
// could not be published again.
func (c classic) Lost(now int64, _, _ uint64) {
	if d := c.q.state.dedup; d != nil {
		d.ForgetPersistent(now, nil)
		if d.duplicates.Len() > 0 {
			d.republishDuplicates(now, c.q, &c.q.work.out)
		}
	}
}

// These methods have nothing to do, because the actor manages state.
func (classic) Stats(*Stats)                     {}
func (classic) StepDown(int64, *Proxy, *Effects) {}
func (classic) Drop(*Effects)                    {}
