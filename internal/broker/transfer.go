package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/trace"
	"github.com/warrenmq/warren/queue"
)

// A Transfer defines which messages of a queue to move or copy, and where to.
type Transfer struct {
	IDs    []ID // the messages; nil: those that match Filter
	Filter Filter
	To     Destination
	Copy   bool   // copy instead of moving
	Fresh  bool   // remove x-death, so that they count as new
	Edit   *Edit  // new contents for the only message in IDs; nil: unchanged
	Dry    bool   // only determine the result
	Name   string // client's name in the firehose
}

// An Edit contains the new properties and body of a message.
type Edit struct {
	Properties *amqp.Properties
	Body       []byte
}

// A Destination defines where messages go. One of Queue, Exchange and Back is set.
type Destination struct {
	Queue    string  // publish directly to this queue
	Exchange *string // publish to this exchange
	Back     Back    // return dead letters to their origin
	Key      *string // replaces the routing keys
}

// Back determines how dead letters are returned.
type Back uint8

const (
	ToQueue    Back = iota + 1 // directly to the queue where they were last dead-lettered
	ToExchange                 // to the exchange to which they were published, with the same routing keys
)

// An Outcome is the result of a Transfer, or of a part of it.
type Outcome struct {
	Found   int            // selected messages
	Moved   int            // messages that reached their destinations; in a dry run, that would reach them
	Nowhere int            // messages without a destination, which were not moved
	Gone    int            // selected messages that no longer existed
	Bytes   int64          // size of the bodies of those in Moved
	Queues  map[string]int // number of messages by destination
	Why     string         // reason for an early end; messages not counted in Moved are unchanged

	First, Last Mark // from a stream: the first and the last message in Moved
}

const (
	shipCount = 1000 // messages per batch
	shipBytes = 8 << 20
)

// Transfer moves or copies messages of q, beginning at c, in batches. It advances c. It returns when all is done, when
// a time limit has passed, or when ctx ends; end reports that nothing is left to do.
//
// A message leaves q when all of its destinations have stored it, as safely as they store any message. Until then no
// consumer gets it. If a destination refuses it, it returns to its place. If the node crashes in between, the message
// is in exactly one of the two queues if both are on this node only. Otherwise it may be in both. So may a message that
// a stream in a cluster does not confirm within streamPatience.
//
// From a stream messages can only be copied. They get the header x-stream-offset, as for a consumer.
func (a Access) Transfer(ctx context.Context, q *Queue, t *Transfer, c *Cursor) (o Outcome, end bool, err error) {
	if err := a.MayBrowse(q); err != nil {
		return o, false, err
	}
	if q.IsStream() && !t.Copy {
		return o, false, amqp.Errorf(amqp.PreconditionFailed,
			"%s is a stream, whose messages only retention removes: copy them instead of moving them", q.Config())
	}
	if err := a.mayTransfer(t); err != nil {
		return o, false, err
	}
	o.Queues = map[string]int{}
	s := &shipment{Access: a, t: t, q: q, o: &o}
	var failure error
	flush := func() bool {
		failure = s.ship(c)
		s.release()
		s = &shipment{Access: a, t: t, q: q, o: &o}
		return failure == nil
	}
	end, err = t.each(ctx, q, c, func(h *hit) bool { return s.add(h) || flush() })
	if failure == nil {
		flush()
	}
	o.Gone, c.missed = o.Gone+c.missed, 0
	err = cmp.Or(failure, err)
	if err == nil || o.Found == 0 {
		return o, end && err == nil, err
	}
	o.Why = err.Error()
	return o, false, nil
}

// each calls f for the selected messages from c on, as Cursor.search does.
func (t *Transfer) each(ctx context.Context, q *Queue, c *Cursor, f func(*hit) bool) (end bool, err error) {
	late := time.Now().Add(searchTime)
	if t.IDs == nil {
		end, err = c.search(ctx, q, &t.Filter, searchCount, late, func(h *hit) bool {
			c.Left--
			return f(h) && c.Left > 0
		})
		return end || c.Left == 0, err
	}
	more := true
	for _, id := range t.IDs {
		if id.Place.Compare(c.At) < 0 {
			continue // already processed
		}
		if !more || ctx.Err() != nil || time.Now().After(late) {
			return false, nil
		}
		c.At = id.Place.Next()
		c.missed++
		_, err := id.Cursor().search(ctx, q, &Filter{}, 1, late, func(h *hit) bool {
			if idOf(h) == id {
				c.missed--
				more = f(h)
			}
			return false
		})
		if err != nil {
			c.At, c.missed = id.Place, c.missed-1
			return false, err
		}
	}
	return true, nil
}

// mayTransfer returns an error that would affect all messages, before any is moved.
func (a Access) mayTransfer(t *Transfer) error {
	x := ""
	switch {
	case t.To.Queue != "":
		if _, err := a.VHost.Queue(t.To.Queue, a.Owner); err != nil {
			return err
		}
	case t.To.Exchange != nil:
		x = *t.To.Exchange
	case t.To.Back == ToExchange:
		return nil // depends on the message
	}
	to, ok := a.VHost.Table().Exchange(x)
	if !ok {
		return a.VHost.errNoExchange(x)
	}
	if t.To.Key != nil {
		return a.MayPublish(to, []byte(*t.To.Key))
	}
	return a.mayPublishTo(to) // shipment.route checks the keys of each message
}

// A shipment is a batch of messages on the way to their destinations.
type shipment struct {
	Access
	t     *Transfer
	q     *Queue
	o     *Outcome
	items []parcel
	bytes int
}

type parcel struct {
	found hit // retained
	m     *amqp.Message
	to    []*exchange.Queue
	loan  queue.Loan

	refused     bool // a queue could not store it
	unconfirmed bool // a stream has not answered in time, and may still store it
}

func (s *shipment) release() {
	for _, p := range s.items {
		p.found.Message.Release(1)
		if p.m != nil {
			p.m.Release(1)
		}
	}
}

func (s *shipment) add(f *hit) (room bool) {
	f.Message.Retain(1)
	s.items = append(s.items, parcel{found: *f})
	s.bytes += f.Message.Footprint()
	return len(s.items) < shipCount && s.bytes < shipBytes
}

// ship moves a batch. If some messages are refused, it sets c back to the first of them.
func (s *shipment) ship(c *Cursor) error {
	if len(s.items) == 0 {
		return nil
	}
	if err := s.prepare(); err != nil {
		c.At = s.items[0].found.Place
		c.Left += len(s.items)
		return err
	}
	s.o.Found += len(s.items)
	if !s.t.Dry {
		s.send()
		return s.settle(c)
	}
	for i := range s.items {
		s.arrived(&s.items[i])
	}
	return nil
}

// prepare determines the destinations of all messages, and lends the messages from the queue. After an error the queue
// is unchanged.
func (s *shipment) prepare() error {
	if err := s.VHost.broker.AwaitRoutes(); err != nil {
		return err
	}
	for i := range s.items {
		p := &s.items[i]
		if err := s.address(p); err != nil {
			return err
		}
		if s.t.Edit != nil && len(p.to) == 1 && p.to[0].Subscription {
			return amqp.Errorf(amqp.PreconditionFailed,
				"queue '%s' is a subscription, which takes its messages back only as they were", p.to[0].Name)
		}
	}
	if err := s.mayTransfer(s.t); err != nil || s.t.Dry { // again, because the destination may be gone by now
		return err
	}
	if reason, _ := s.VHost.broker.Alarms.Reason(); reason != "" {
		return amqp.Errorf(amqp.InternalError, "publishers are blocked: the broker is %s", reason)
	}
	return s.lend()
}

// arrived counts a message that has reached its destinations, or in a dry run would reach them.
func (s *shipment) arrived(p *parcel) {
	if len(p.to) == 0 {
		s.o.Nowhere++
		return
	}
	s.o.Last = p.found.mark()
	if s.o.Moved == 0 {
		s.o.First = s.o.Last
	}
	s.o.Moved++
	s.o.Bytes += int64(p.m.Size)
	for _, to := range p.to {
		name := to.Name
		if to.Value.(*Queue).held != nil {
			name = "(delayed)" // moved messages pass neither deduplication nor transactions
		}
		s.o.Queues[name]++
	}
}

// lend takes the messages that have destinations out of the queue, unless they are copied.
func (s *shipment) lend() error {
	if s.t.Copy {
		return nil
	}
	var found []queue.Found
	for i := range s.items {
		if p := &s.items[i]; len(p.to) > 0 {
			found = append(found, p.found.Found)
		}
	}
	loans, err := s.q.Lend(found)
	for i := range s.items {
		if p := &s.items[i]; err == nil && len(p.to) > 0 {
			p.loan, loans = loans[0], loans[1:]
		}
	}
	return err
}

// send publishes the messages and waits for their confirms. Only the wait for streams in a cluster is limited: another
// queue may replace a message's record on disk, so the message cannot return to its place before that queue's answer.
func (s *shipment) send() {
	b := s.VHost.broker
	queues, streams := newDispatch(s.items), newDispatch(s.items)
	for i := range s.items {
		p := &s.items[i]
		if s.missing(p) {
			continue // it has been consumed meanwhile
		}
		s.tell(p, trace.Moved)
		for _, to := range p.to {
			if b.unbounded(to) {
				streams.add(to, i)
			} else {
				queues.add(to, i)
			}
		}
	}
	queues.run(context.Background())
	ctx, stop := b.streamWait()
	defer stop()
	streams.run(ctx)
}

// tell records an event in the source queue if the message is traced.
func (s *shipment) tell(p *parcel, what trace.What) {
	if id := p.found.Message.Trace(); id != "" && !s.t.Copy && len(p.to) > 0 {
		s.VHost.record(id, p.found.Message, trace.Step{What: what, Queue: s.q.Config().Name})
	}
}

// missing reports whether a message could not be lent, because it was consumed before.
func (s *shipment) missing(p *parcel) bool {
	return !s.t.Copy && len(p.to) > 0 && p.loan.Handle == (queue.Handle{})
}

// settle deletes the messages that were moved from their queue, and returns the others to their places.
func (s *shipment) settle(c *Cursor) error {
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
			s.tell(p, trace.Requeued)
			events = append(events, queue.Kept(p.loan.Handle))
		default:
			if refused+unconfirmed > 0 && s.t.Copy && len(p.to) > 0 {
				ahead++
			}
			s.arrived(p)
			events = append(events, queue.Moved(p.loan.Handle)) // has no effect for messages that were not lent
		}
	}
	if !s.t.Copy {
		s.q.Submit(events)
	}
	if refused+unconfirmed == 0 {
		return nil
	}
	if err := s.mayTransfer(s.t); err != nil {
		return err // the destination was deleted
	}
	var why []string
	note := func(n int, what string) {
		if n > 0 {
			why = append(why, fmt.Sprintf("%d messages %s", n, what))
		}
	}
	note(refused, "refused by their destination: a queue is full, or cannot store messages now")
	if slices.ContainsFunc(s.items, func(p parcel) bool { return p.refused && p.to[0].Subscription }) {
		why = append(why, "a subscription takes back only its own messages, as long as its stream has them")
	}
	note(unconfirmed, "not confirmed by a stream in time, which may still store them")
	note(ahead, "after the first of them were stored, and will be copied again")
	return errors.New(strings.Join(why, "; "))
}
