package queue

import "github.com/warrenmq/warren/internal/trace"

// rules decide what becomes of events while this node serves the queue: classic or delayed. A queue has the
// same rules for life. Its runner calls them, one call at a time.
//
// Consumers, and deliveries that clients have not settled, are in state for all rules: they outlive a change of
// the node that serves the queue.
type rules interface {
	actor

	// take takes in a message, which is borrowed. Its publisher is answered in out, at once or when the message
	// is safe.
	take(now int64, ev *Event, out *effects)
	// recover takes over what the log has from before the start.
	recover()
	// logged reports whether there may be anything in the log, which Start has the queue look at. The caller is
	// not the runner.
	logged() bool
	// purge drops all messages that wait, and calls done, on any goroutine, when no crash can bring them back.
	purge(done func(error)) (n int)
	// glance adds to what state says of the queue.
	glance(*glance)

	// land returns when what the queue has let go of is safe elsewhere; it lets go of nothing more. It is
	// called by any goroutine.
	land()
	// cease gives up memory and log: another node serves the queue from now on.
	cease(now int64)
	// drop deletes what the log has: the queue is deleted.
	drop()
}

// An actor is what a queue's events go to: its rules, or away while another node serves the queue.
type actor interface {
	// step applies a batch of events and hands over its effects.
	step(now int64, events []Event, out *effects)
	// deadline returns when the clock must be looked at again, in Unix milliseconds; 0: never.
	deadline() int64
}

// acting returns what the next events go to. The caller is the runner.
func (q *Queue) acting() actor {
	if q.away != nil {
		return q.away
	}
	return q.rules
}

// classic are the rules of classic and quorum queues, which bring messages and consumers together. What they
// need is in state.
type classic struct{ q *Queue }

func (c classic) step(now int64, events []Event, out *effects) {
	q, s := c.q, &c.q.state
	last := s.newest()
	for i := range events {
		ev := &events[i]
		if s.closed() {
			refuse(events[i:i+1], s.final)
			continue
		}
		if s.halted && ev.kind <= kindTick {
			if ev.from != nil {
				out.confirms = append(out.confirms, confirm{ev.from, ev.seq, false})
			}
			continue
		}
		switch ev.kind {
		case kindPublish:
			c.take(now, ev, out)
		case kindSettle, kindLent:
			s.settle(now, ev.handle, ev.verdict, out)
		case kindResume:
			s.resume()
			out.answer(ev)
		case kindTick:
			s.tick(now, out)
		case kindDurable, kindFailed:
			if ev.term == s.term {
				s.durable(now, ev.seq, ev.kind == kindDurable, out)
			}
		case kindArrived, kindStrayed:
			if ev.term == s.term {
				s.landed(ev)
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
	s.cameIn(last, now)
	s.trackOpen(now)
	q.slowBy(s.submit(out))
	q.slowBy(s.incoming.slow())
	out.flush(q)
	for _, g := range s.guests {
		g.reportShort()
		g.flush()
	}
}

func (c classic) take(now int64, ev *Event, out *effects) {
	q, s := c.q, &c.q.state
	if ev.role != plain {
		s.from = ev.origin()
	}
	s.redone, s.stays = ev.again, ev.role == carried
	result := s.publish(now, ev.msg, out)
	from := s.from
	s.from = nil
	switch {
	case ev.from == nil:
	case result == passed && ev.role == lettered: // it stays where it died before until it is safe where it goes now
		d := &out.dead[len(out.dead)-1]
		d.from, d.arrived = from, q.passedOn(ev.from, ev.seq)
	case result == coming:
		s.incoming.answer(ev.from, ev.seq)
	case result == pending:
		s.shelf.pending.add(s.seq, ev.from, ev.seq)
	default:
		out.confirms = append(out.confirms, confirm{ev.from, ev.seq, result == accepted || ev.role == lettered})
	}
}

func (c classic) deadline() int64 { return c.q.state.deadline() }
func (c classic) recover()        { c.q.state.recover() }
func (c classic) logged() bool    { return c.q.state.shelf != nil }
func (classic) glance(*glance)    {} // state has said it all

func (c classic) purge(done func(error)) int {
	n := c.q.state.purge()
	c.q.owner.TraceStep(c.q, nil, trace.Purged)
	c.q.state.sync(done)
	return n
}

// Dead letters that are on their way stay in the log until they are safe, and state has the log.
func (classic) land()       {}
func (classic) cease(int64) {}
func (classic) drop()       {}
