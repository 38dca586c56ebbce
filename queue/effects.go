package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/trace"
	"github.com/warrenmq/warren/queue/note"
)

// effects are what a batch of events does outside the queue: deliveries, confirms, dead letters. They are
// handed over at its end.
type effects struct {
	queue    *Queue      // whose they are
	touched  []*Consumer // those with deliveries in their batch
	confirms []confirm
	dead     []deadLetter
	gone     []*Consumer // to be told that the queue is gone
	deserted []*Guest    // the same
	expired  bool        // nobody used the queue for as long as x-expires says
	seqs     []uint64    // scratch
}

// traceStep tells what has happened to m, if it is one of the few that are followed.
func (out *effects) traceStep(m *amqp.Message, what trace.What) {
	if len(m.Hidden()) > 0 {
		out.traceHidden(m, what)
	}
}

// tell is followed for a message that goes with something hidden.
func (out *effects) traceHidden(m *amqp.Message, what trace.What) {
	if m.Trace() != "" {
		out.queue.owner.TraceStep(out.queue, m, what)
	}
}

// A confirm is the answer to a publish: ok says that the queue has the message, or has done with it, and that
// no failure which the queue is made for can lose it. So the answer may have to wait. Where it waits depends on
// how the queue is kept:
//
//   - A message that a restart may forget is answered for in the batch that brings it.
//   - On one node (Direct) a persistent message is delivered at once, but its publish waits in shelf.pending until the
//     log says that it is on disk. If it is acknowledged first there is nothing left to lose, and the answer goes out.
//   - With mirrors (Committed) the message itself waits in state.incoming, until enough nodes have it: a client must
//     not see what the next leader may not know of. Then the queue takes it in and answers, in one step.
//   - If another node serves the queue, the publish waits in away.sent, and is sent again if that node changes. There
//     the Guest's memory gets the answer. It knows which numbers have come, so none is taken twice.
//
// When another node begins to serve the queue, publishes that have no answer yet are sent to that node, marked
// as perhaps there already: see Queue.Answer and state.unanswered.
type confirm struct {
	to  Publisher
	seq uint64
	ok  bool
}

// answer confirms an event to its sender.
func (out *effects) answer(ev *Event) {
	if ev.from != nil {
		out.confirms = append(out.confirms, confirm{ev.from, ev.seq, true})
	}
}

type deadLetter struct {
	msg      *amqp.Message
	reason   Reason
	settings Settings // at the time
	owned    bool     // a reference is to be released afterwards
	logged   bool     // seq is in the log until the letter is where it goes to
	seq      uint64
	again    bool // the letter was sent before, see strays

	// of a letter that came from another queue, and that this one has refused
	from    *store.Origin // the message that it replaces on disk
	arrived func(ok bool) // called when it is where it goes to, or could not be kept there
}

// flushConsumer hands c's batch to its session, and releases the messages.
func flushConsumer(c *Consumer) {
	if len(c.batch) == 0 {
		return
	}
	c.Session.Deliver(c, c.batch)
	for i := range c.batch {
		d := &c.batch[i]
		if d.release {
			d.Message.Release(1)
		}
		d.Message = nil
	}
	c.batch = c.batch[:0]
	if cap(c.batch) > 4096 {
		c.batch = nil
	}
}

func (out *effects) flushDeliveries() {
	for i, c := range out.touched {
		flushConsumer(c)
		c.room = 0 // by the next batch the session may see it otherwise
		out.touched[i] = nil
	}
	out.touched = out.touched[:0]
}

// trimmed returns s without its elements, and without its memory if that is large: one batch in a million expires, or
// confirms, as much at once.
func trimmed[T any](s []T) []T {
	if cap(s) > 1<<14 {
		return nil
	}
	return s[:0]
}

// empty reports whether nothing waits for flush. While the queue rests something may: what giveUp has let go of.
func (out *effects) empty() bool { return len(out.confirms)+len(out.dead)+len(out.gone) == 0 }

func (out *effects) flush(q *Queue) {
	out.flushDeliveries()
	for i := 0; i < len(out.confirms); {
		first := out.confirms[i]
		out.seqs = out.seqs[:0]
		for i < len(out.confirms) && out.confirms[i].to == first.to && out.confirms[i].ok == first.ok {
			out.seqs = append(out.seqs, out.confirms[i].seq)
			out.confirms[i].to = nil
			i++
		}
		first.to.Confirmed(out.seqs, first.ok)
	}
	out.confirms = trimmed(out.confirms)
	out.flushDead(q)
	for _, c := range out.gone {
		c.Session.Cancelled(c)
	}
	out.gone = nil
	for _, g := range out.deserted {
		g.send(note.Note{Kind: note.Gone})
		g.flush()
	}
	out.deserted = nil
	if out.expired {
		out.expired = false
		q.owner.Expired(q)
	}
}

// flushDead sends the dead letters on their way.
func (out *effects) flushDead(q *Queue) {
	for i := range out.dead {
		d := &out.dead[i]
		if d.settings.DeadLetter {
			from, arrived := d.from, d.arrived
			if d.logged {
				from, arrived = q.state.shelf.origin(d.seq), q.arrived(d)
			}
			q.owner.DeadLetter(q, &Dropped{d.msg, d.reason, &d.settings, from, d.again, arrived})
		}
		if d.owned {
			d.msg.Release(1)
		}
		*d = deadLetter{}
	}
	out.dead = trimmed(out.dead)
}
