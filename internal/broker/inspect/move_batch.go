package inspect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/dispatch"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// A moveBatch is a batch of messages on the way to their destinations.
type moveBatch struct {
	broker.Access
	t     *Transfer
	q     *broker.Queue
	o     *Outcome
	items []moveItem
	bytes int
}

type moveItem struct {
	found       hit // retained
	m           *amqp.Message
	to          []*broker.Queue
	reservation queue.Reservation

	refused     bool // a queue could not store it
	unconfirmed bool // a stream has not answered in time, and may still store it
}

func (s *moveBatch) release() {
	for _, p := range s.items {
		p.found.Message.Release(1)
		if p.m != nil {
			p.m.Release(1)
		}
	}
}

func (s *moveBatch) add(f *hit) (room bool) {
	f.Message.Retain(1)
	s.items = append(s.items, moveItem{found: *f})
	s.bytes += f.Message.Footprint()
	return len(s.items) < batchCount && s.bytes < batchBytes
}

// move moves a batch. If some messages are refused, move sets c back to the first refused message.
func (s *moveBatch) move(c *Cursor) error {
	if len(s.items) == 0 {
		return nil
	}
	sender := broker.NewSender(s.Access, nil)
	defer sender.Close()
	if err := s.prepare(sender); err != nil {
		c.At = s.items[0].found.Place
		c.Left += len(s.items)
		return err
	}
	s.o.Found += len(s.items)
	if !s.t.DryRun {
		s.send()
		return s.settle(c)
	}
	for i := range s.items {
		s.arrived(&s.items[i])
	}
	return nil
}

// prepare determines the destinations of all messages, and reserves the messages in the source queue. After an error
// the queue is unchanged.
func (s *moveBatch) prepare(sender *broker.Sender) error {
	if err := s.VHost.Broker().AwaitRoutes(); err != nil {
		return err
	}
	for i := range s.items {
		p := &s.items[i]
		if err := s.address(p); err != nil {
			return err
		}
		if s.t.Edit != nil && len(p.to) == 1 && p.to[0].Config().Subscribed != nil {
			return amqp.Errorf(amqp.PreconditionFailed,
				"queue '%s' is a subscription, which takes its messages back only as they were", p.to[0].Config().Name)
		}
	}
	if err := mayTransfer(s.Access, s.t); err != nil || s.t.DryRun { // the destination may be gone by now
		return err
	}
	_, err := sender.Admit(admission.Move, s.growth())
	if wait, ok := err.(*admission.Wait); ok {
		return amqp.Errorf(amqp.InternalError, "publishers are blocked: the broker is %s", wait.Alarm)
	} else if err != nil {
		return err
	}
	return s.reserve()
}

// growth returns what the batch adds to the vhost. A move adds only if it has several destinations, or an Edit.
func (s *moveBatch) growth() (c admission.Cost) {
	for i := range s.items {
		p := &s.items[i]
		if len(p.to) == 0 {
			continue
		}
		messages, size := len(p.to), len(p.to)*p.m.Size
		if !s.t.Copy {
			messages, size = messages-1, size-p.found.Message.Size
		}
		c.Bytes += size
		if messages > 0 || size > 0 {
			c.Copies = 1
		}
	}
	return c
}

// arrived counts a message that has reached its destinations, or in a dry run would reach them.
func (s *moveBatch) arrived(p *moveItem) {
	if len(p.to) == 0 {
		s.o.Unroutable++
		return
	}
	s.o.Last = p.found.streamPosition()
	if s.o.Moved == 0 {
		s.o.First = s.o.Last
	}
	s.o.Moved++
	s.o.Bytes += int64(p.m.Size)
	for _, to := range p.to {
		name := to.Config().Name
		if to.IsSystem() {
			name = "(delayed)" // moved messages pass neither deduplication nor transactions
		}
		s.o.Queues[name]++
	}
}

// reserve takes the messages that have destinations out of the queue, unless they are copied.
func (s *moveBatch) reserve() error {
	if s.t.Copy {
		return nil
	}
	var found []queue.Found
	for i := range s.items {
		if p := &s.items[i]; len(p.to) > 0 {
			found = append(found, p.found.Found)
		}
	}
	reservations, err := s.q.Reserve(found)
	for i := range s.items {
		if p := &s.items[i]; err == nil && len(p.to) > 0 {
			p.reservation, reservations = reservations[0], reservations[1:]
		}
	}
	return err
}

// send publishes the messages and waits for their confirms. Only the wait for streams in a cluster has a time limit.
// Any other destination may replace a message's record on disk, so the message cannot return to its place before that
// destination has answered.
func (s *moveBatch) send() {
	queues, streams := dispatch.New(len(s.items)), dispatch.New(len(s.items))
	for i := range s.items {
		p := &s.items[i]
		if s.missing(p) {
			continue // it has been consumed meanwhile
		}
		s.trace(p, trace.Moved)
		var origin *store.Origin
		if len(p.to) == 1 {
			origin = p.reservation.Origin
		}
		for _, to := range p.to {
			if to.MayNeverConfirm() {
				streams.AddMove(to.Queue, i, p.m, origin)
			} else {
				queues.AddMove(to.PartitionFor(p.m, 0), i, p.m, origin)
			}
		}
	}
	ofQueues := queues.Run(context.Background())
	ctx, stop := s.VHost.Broker().StreamContext()
	defer stop()
	for i, ofStreams := range streams.Run(ctx) {
		p := &s.items[i]
		p.refused = ofQueues[i].Refused || ofStreams.Refused
		p.unconfirmed = ofQueues[i].Unconfirmed || ofStreams.Unconfirmed
	}
}

// trace records an event in the source queue if the message is traced.
func (s *moveBatch) trace(p *moveItem, what trace.What) {
	if id := p.found.Message.Trace(); id != "" && !s.t.Copy && len(p.to) > 0 {
		s.VHost.RecordStep(id, p.found.Message, trace.Step{What: what, Queue: s.q.Config().Name})
	}
}

// missing reports whether a message could not be reserved, because it was consumed before.
func (s *moveBatch) missing(p *moveItem) bool {
	return !s.t.Copy && len(p.to) > 0 && p.reservation.Handle == (queue.Handle{})
}

// settle deletes the messages that were moved from their queue, and returns the other messages to their places.
func (s *moveBatch) settle(c *Cursor) error {
	var events []queue.Event
	refused, unconfirmed, ahead := 0, 0, 0
	for i := range s.items {
		p := &s.items[i]
		switch {
		case s.missing(p):
			s.o.Found--
			s.o.Gone++
		case p.refused || p.unconfirmed:
			if refused+unconfirmed == 0 {
				c.At = p.found.Place
			}
			if p.unconfirmed {
				unconfirmed++
			} else {
				refused++
			}
			c.Left++
			s.trace(p, trace.Requeued)
			events = append(events, queue.Kept(p.reservation.Handle))
		default:
			if refused+unconfirmed > 0 && s.t.Copy && len(p.to) > 0 {
				ahead++
			}
			s.arrived(p)
			events = append(events, queue.Moved(p.reservation.Handle)) // no effect without a reservation
		}
	}
	if !s.t.Copy {
		s.q.Submit(events)
	}
	if refused+unconfirmed == 0 {
		return nil
	}
	if err := mayTransfer(s.Access, s.t); err != nil {
		return err // the destination was deleted
	}
	var why []string
	note := func(n int, what string) {
		if n > 0 {
			why = append(why, fmt.Sprintf("%d messages %s", n, what))
		}
	}
	note(refused, "refused by their destination: a queue is full, or cannot store messages now")
	if slices.ContainsFunc(s.items, func(p moveItem) bool { return p.refused && p.to[0].Config().Subscribed != nil }) {
		why = append(why, "a subscription takes back only its own messages, as long as its stream has them",
			"a dead letter must have reached all destinations first")
	}
	note(unconfirmed, "not confirmed by a stream in time, which may still store them")
	note(ahead, "after the first of them were stored, and will be copied again")
	return errors.New(strings.Join(why, "; "))
}
