package link

import (
	"context"

	client "github.com/rabbitmq/amqp091-go"
)

// A Source is the queue from which one attempt of a link consumes. It bounds the memory of the deliveries, and the
// number of times that they are returned. Any goroutine may call its methods, and a nil Source does nothing.
//
// An attempt that ends returns all its deliveries. If attempts keep ending before they have moved a whole prefetch, the
// same messages are returned each time, until the queue's delivery limit drops them. So once a link has seen a message
// that is OftenReturned, its next attempt takes one message at a time, until other messages come.
type Source struct {
	link    *Link
	queue   string
	limiter *limiter // nil for a queue of this node
	singly  bool
}

// DeliveryCountKey is the header in which a queue counts the returns of a message.
const DeliveryCountKey = "x-delivery-count"

// returnsMax is the number of returns from which a message is OftenReturned.
const returnsMax = 2

// OftenReturned reports whether the queue of d counts returns, and has counted several for d. Such a message should be
// taken alone, so that another failure does not return its neighbours too.
func OftenReturned(d *client.Delivery) bool {
	if !d.Redelivered { // the header may be left from another queue
		return false
	}
	count, _ := d.Headers[DeliveryCountKey].(int64)
	return count >= returnsMax
}

// Source returns the Source for the only channel of from that consumes. Call it before the first consumer starts. It
// blocks while the link's budget has no room.
func (l *Link) Source(ctx context.Context, from *Peer, queue string) (*Source, error) {
	returned := l.returnedTo.Load()
	s := &Source{link: l, queue: queue, singly: returned != nil && *returned == queue}
	if from.URI.Host == "" {
		return s, nil
	}
	var err error
	s.limiter, err = newLimiter(ctx, l)
	if err != nil {
		return nil, err
	}
	from.socket.in.limiter.Store(s.limiter)
	return s, nil
}

// Prefetch returns the prefetch count for the consumer, which is at most wanted.
func (s *Source) Prefetch(wanted int) int {
	if s != nil && s.singly {
		return 1
	}
	return wanted
}

// Check must be called for each delivery before it is moved. It returns Again if the next attempt should take over,
// with the whole prefetch: the prefetch count of a consumer cannot be changed.
func (s *Source) Check(d *client.Delivery) error {
	switch {
	case s == nil:
	case OftenReturned(d):
		s.link.returnedTo.Store(&s.queue)
	case s.singly:
		s.link.returnedTo.Store(nil)
		return Again
	}
	return nil
}

// Settled must be called for each acknowledgement or rejection, with its arguments.
func (s *Source) Settled(tag uint64, multiple bool) {
	if s != nil {
		s.limiter.settle(tag, multiple)
	}
}

// end discards the deliveries that are still to come.
func (s *Source) end() {
	if s != nil {
		s.limiter.end()
	}
}

// Probe returns a copy of a message that the destination had not taken when an attempt ended; nil if there is none. The
// next attempts consume only after the destination has taken the copy. Otherwise each of them would return its
// deliveries again, for example at the source's consumer timeout. The price is one duplicate.
func (l *Link) Probe() *Message { return l.probe.Load() }

// SetProbe replaces the result of Probe by m, which may be nil, and charges its body to the link's budget.
func (l *Link) SetProbe(m *Message) {
	if m != nil {
		l.Budget.Add(cost(0, int64(len(m.Body))))
	}
	if old := l.probe.Swap(m); old != nil {
		l.Budget.Add(-cost(0, int64(len(old.Body))))
	}
}
