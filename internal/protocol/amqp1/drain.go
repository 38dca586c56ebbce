package amqp1

import (
	"math"
	"time"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/queue"
)

// A receiver that sends echo or drain waits for the broker's flow, and relies on what precedes that flow. After an echo
// with credit 0 no further message may come. A drain must first bring all messages that are available: JMS takes a
// drain without a message for an empty queue. A queue may be on another node, or may have to read its messages, so the
// link asks the queue until the queue has nothing more to deliver. Spec: 2.6.7.

// A request is the answer that a receiver waits for.
type request struct {
	echo, drain bool
	number      uint32        // counts the receiver's flows, so that the result for an earlier flow is not used
	asking      bool          // a goroutine or a timer will call the reader
	waited      time.Duration // for the queue, since the last flow or delivery
}

const (
	// drainPatience is how long a drain waits for a queue that is busy and delivers nothing. The queue may be busy for
	// its other consumers.
	drainPatience = 5 * time.Second
	// drainPauseMax limits the pause between two questions to the queue. The pause grows with the wait.
	drainPauseMax = 100 * time.Millisecond
)

// renew applies the receiver's flow.
func (r *request) renew(p *amqp10.Flow) {
	r.echo, r.drain, r.waited = r.echo || p.Echo, p.Drain, 0
	r.number++
}

// serve does what the link's credit and request allow.
func (l *link) serve() {
	switch o := l.out; {
	case l.detached:
	case o.source == fromQueue:
		l.askQueue()
	case o.source == fromBrowser:
		l.serveBrowser(false)
	default:
		l.sendPending()
		l.answer(len(o.pending))
	}
}

// askQueue asks the queue for the link's backlog, if the receiver waits for an answer.
func (l *link) askQueue() {
	o, c := l.out, l.session.conn
	if o.asking || !o.echo && !o.drain {
		return
	}
	o.asking = true
	c.Flush() // the queue must know the credit
	c.Out.Lock()
	backlog, count, number := o.credit.Backlog(), o.count, o.number
	c.Out.Unlock()
	go func() { // ends when the queue has answered, or has given up waiting for a leader
		b := backlog()
		c.Interrupt(func() {
			o.asking = false
			if l.detached || number != o.number {
				l.serve()
			} else {
				l.queueAnswered(b, count)
			}
		})
	}()
}

// queueAnswered answers the receiver, or asks again. count is the link's delivery-count before the question.
func (l *link) queueAnswered(b queue.Backlog, count uint32) {
	o, c := l.out, l.session.conn
	c.Out.Lock()
	reserved, blocked := o.credit.InTransit()
	draining, delivered := o.drain && o.credit.Left() > 0, o.count != count
	var again bool
	switch {
	case draining:
		again = reserved || delivered || b.Ready > 0 && (b.Fetching || blocked) && o.waited < drainPatience
	case o.credit.Left() == 0:
		again = reserved
	}
	if !again { // with the same lock, so that no queue reserves credit that the answer ends
		l.appendAnswer(b.Ready)
	}
	c.Out.Unlock()
	switch {
	case !again:
	case delivered:
		o.waited = 0
		l.askQueue()
	default:
		pause := min(time.Millisecond+o.waited/4, drainPauseMax)
		o.asking, o.waited = true, o.waited+pause
		time.AfterFunc(pause, func() {
			c.Interrupt(func() {
				o.asking = false
				l.serve()
			})
		})
	}
}

// answer sends the flow that the receiver waits for, if any.
func (l *link) answer(available int) {
	if o, out := l.out, &l.session.conn.Out; o.echo || o.drain {
		out.Lock()
		defer out.Unlock()
		l.appendAnswer(available)
	}
}

// appendAnswer ends the request. A drain uses up the remaining credit. Out is locked.
func (l *link) appendAnswer(available int) {
	o := l.out
	if o.drain {
		o.count += uint32(o.credit.Left())
		o.credit.Set(0)
	}
	l.session.appendLinkFlow(l, amqp10.Flow{
		DeliveryCount: amqp10.Some(o.count), LinkCredit: amqp10.Some(uint32(min(o.credit.Left(), math.MaxUint32))),
		Available: amqp10.Some(uint32(min(available, math.MaxUint32))), Drain: o.drain,
	})
	o.echo, o.drain = false, false
}
