package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/rpc"
)

// Effects are the outputs of a batch of events: deliveries, confirms and dead letters. An Engine adds effects, and the
// actor hands the effects over at the end of the batch.
type Effects struct {
	queue         *Queue      // their source
	flusher       *Flusher    // holds the outboxes that they fill; nil between batches
	touched       []*Consumer // consumers with deliveries in their batch
	confirms      []confirm
	examined      int // confirms that breakPipelines has seen
	dead          []deadLetter
	gone          []*Consumer // consumers to notify of their cancellation
	peersToNotify []*Peer     // peers to notify of the queue's deletion
	expired       bool        // the queue has been unused for the time of x-expires
	seqs          []uint64    // scratch
}

// Trace reports a step of m to the owner, if m is one of the few traced messages.
func (out *Effects) Trace(m *amqp.Message, what trace.What) {
	if m.Annotated() {
		out.traceAnnotated(m, what)
	}
}

// traceAnnotated is the slow path of Trace.
func (out *Effects) traceAnnotated(m *amqp.Message, what trace.What) {
	if m.Annotations().Get(amqp.AnnotationTrace) != "" {
		out.queue.owner.TraceStep(out.queue, m, what)
	}
}

// Hold must be called before an engine passes output to a client, such as a Session. If the client is Buffered, the
// runner then writes the output itself after the batch.
func (out *Effects) Hold(client any) { out.flusher.hold(client) }

// Cancel tells the session of c that the engine has cancelled c.
func (out *Effects) Cancel(c *Consumer) { out.gone = append(out.gone, c) }

// A confirm is the answer to a publish. ok means that the queue has accepted or already settled the message, and that
// no failure which the queue is meant to survive can lose the message. So a confirm may have to wait. The package
// comment lists where confirms are held and released.
type confirm struct {
	to  Publisher
	seq uint64
	ok  bool
}

// tell adds the answer to a publish, unless to is nil.
func (out *Effects) tell(to Publisher, seq uint64, ok bool) {
	if to != nil {
		out.confirms = append(out.confirms, confirm{to, seq, ok})
	}
}

// answer confirms an event to its sender.
func (out *Effects) answer(ev *Event) { out.tell(ev.from, ev.seq, true) }

// refuse refuses an event to its sender.
func (out *Effects) refuse(ev *Event) { out.tell(ev.from, ev.seq, false) }

type deadLetter struct {
	msg      *amqp.Message // with a reference, which flushDead releases
	reason   Reason
	settings Settings // of the queue when the message died
	logged   bool     // message seq stays in the log until the dead letter is safe at its destination
	seq      uint64
	group    *undeliveredGroup // nil unless the dead letter was sent before

	// for a letter from another queue that this queue has refused
	from    *store.Origin // the message that it replaces on disk
	arrived func(ok bool) // reports whether the next destination has stored it
}

// flushConsumer hands c's batch to its session, and releases the messages.
func (out *Effects) flushConsumer(c *Consumer) {
	if len(c.batch) == 0 {
		return
	}
	out.flusher.hold(c.Session)
	c.Session.Deliver(c, c.batch)
	for i := range c.batch {
		d := &c.batch[i]
		reportCheck(out.queue, c.Session, d.Message)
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

func (out *Effects) flushDeliveries() {
	for i, c := range out.touched {
		out.flushConsumer(c)
		c.room = 0 // the session's room may change before the next batch
		out.touched[i] = nil
	}
	out.touched = out.touched[:0]
}

// empty reports whether there is nothing to flush. A paused queue may have effects left from failPending.
func (out *Effects) empty() bool { return len(out.confirms)+len(out.dead)+len(out.gone) == 0 }

func (out *Effects) flush(q *Queue) {
	out.flushDeliveries()
	for i := 0; i < len(out.confirms); {
		first := out.confirms[i]
		out.seqs = out.seqs[:0]
		for i < len(out.confirms) && out.confirms[i].to == first.to && out.confirms[i].ok == first.ok {
			out.seqs = append(out.seqs, out.confirms[i].seq)
			out.confirms[i].to = nil
			i++
		}
		out.flusher.hold(first.to)
		first.to.Confirmed(out.seqs, first.ok)
	}
	out.confirms, out.examined = container.Trimmed(out.confirms), 0
	out.flushDead(q)
	for _, c := range out.gone {
		c.Session.Cancelled(c)
	}
	out.gone = nil
	for _, g := range out.peersToNotify {
		g.Send(rpc.Message{Kind: rpc.Gone})
		g.flush()
	}
	out.peersToNotify = nil
	if out.expired {
		out.expired = false
		q.owner.Expired(q)
	}
}

// flushDead passes the dead letters to the owner.
func (out *Effects) flushDead(q *Queue) {
	for i := range out.dead {
		d := &out.dead[i]
		dropped := d.dropped(q)
		q.owner.DeadLetter(q, dropped)
		d.msg.Release(1)
		*d = deadLetter{}
		out.flusher.sleep(dropped.Pause)
		out.flusher.pace()
	}
	out.dead = container.Trimmed(out.dead)
}
