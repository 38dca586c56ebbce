package link

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	amqp1 "github.com/Azure/go-amqp"

	"github.com/warrenmq/warren/amqp"
)

// A Sender publishes over AMQP 1.0, for a Destination. The Body of each Message is a whole encoded message. One
// goroutine uses a Sender.
type Sender struct {
	*Conn10
	ctx     context.Context // ends the wait for credit
	address string          // "": the exchange and the key of each message
	settled bool
	links   map[string]*amqp1.Sender // by address

	outcomes chan *outcome // that are still to come, in the order of their messages
	last     *outcome      // of the latest message
	refusal  atomic.Pointer[string]
	slow     *time.Timer // runs during a publish
}

const (
	linksMax = 32 // links of a Sender without an address
	// A publish that takes this long waits for credit or for the window of the session. AMQP 1.0 has no other sign of a
	// broker's alarm.
	blockedAfter = time.Second
)

// An outcome is the confirmation of a message that a Sender has published.
type outcome struct {
	receipt  amqp1.SendReceipt
	done     chan struct{}
	accepted bool // valid when done is closed
}

func (o *outcome) Done() <-chan struct{} { return o.done }
func (o *outcome) Acked() bool           { return o.accepted }

// Sender returns the connection's Sender, and attaches a link to address. Without an address each message goes to its
// exchange with its key, by the addresses of RabbitMQ 4. The end of ctx ends a publish that waits.
func (c *Conn10) Sender(ctx context.Context, address string, mode AckMode) (*Sender, error) {
	s := &Sender{
		Conn10: c, ctx: ctx, address: address, settled: mode != OnConfirm, links: make(map[string]*amqp1.Sender),
		outcomes: make(chan *outcome, windowMax),
	}
	if address != "" {
		if _, err := s.link(address); err != nil {
			return nil, err
		}
	}
	s.slow = time.AfterFunc(blockedAfter, func() { c.blocked.Store(true) })
	s.slow.Stop()
	go s.collect() // ends with the connection
	return s, nil
}

// link returns the link to an address, which it attaches if necessary. The links share a session, so the broker gets
// the messages of all links in order.
func (s *Sender) link(address string) (l *amqp1.Sender, err error) {
	if l := s.links[address]; l != nil {
		return l, nil
	}
	if len(s.links) == linksMax {
		if err := s.await(s.ctx, s.detachAll); err != nil {
			return nil, err
		}
	}
	mode := amqp1.SenderSettleModeUnsettled
	if s.settled {
		mode = amqp1.SenderSettleModeSettled
	}
	err = s.await(s.ctx, func(ctx context.Context) error {
		l, err = s.session.NewSender(ctx, address, &amqp1.SenderOptions{SettlementMode: &mode})
		return err
	})
	if err == nil {
		s.links[address] = l
	}
	return l, err
}

// detachAll detaches all links, as soon as their outcomes have come.
func (s *Sender) detachAll(ctx context.Context) error {
	if s.last != nil {
		select {
		case <-s.last.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for address, l := range s.links {
		delete(s.links, address)
		if err := l.Close(ctx); err != nil {
			return err
		}
	}
	return nil
}

// publish sends m. It blocks while the broker gives no credit. The confirmation is nil if no outcome is expected.
func (s *Sender) publish(m *Message) (confirmation, error) {
	address := s.address
	if address == "" {
		address = Address(m.Exchange, m.Key)
	}
	l, err := s.link(address)
	if err != nil {
		return nil, err
	}
	if s.IsClosed() {
		return nil, context.Cause(s.alive)
	}
	s.slow.Reset(blockedAfter)
	defer func() {
		s.slow.Stop()
		s.blocked.Store(false)
	}()
	wrapped := amqp1.NewMessage(m.Body) // see frameFilter
	if s.settled {
		return nil, s.failed(l.Send(s.ctx, wrapped, nil))
	}
	receipt, err := l.SendWithReceipt(s.ctx, wrapped, nil)
	if err != nil {
		return nil, s.failed(err)
	}
	s.last = &outcome{receipt: receipt, done: make(chan struct{})}
	s.outcomes <- s.last
	return s.last, nil
}

// failed records err, unless it is nil, and returns the first failure.
func (s *Sender) failed(err error) error {
	if err == nil {
		return nil
	}
	s.fail(err)
	return s.reason(err)
}

// Address returns the address of AMQP 1.0 for an exchange and a routing key, or for a queue if exchange is "".
func Address(exchange, key string) string { return string(amqp.AppendPath(nil, exchange, key)) }

// collect completes the outcomes, until Close.
func (s *Sender) collect() {
	for o := range s.outcomes {
		state, err := o.wait()
		s.failed(err)
		switch state := state.(type) {
		case nil:
		case *amqp1.StateAccepted:
			o.accepted = true
		case *amqp1.StateRejected:
			reason := "the message is rejected"
			if state.Error != nil {
				reason = Reason(state.Error)
			}
			s.refusal.Store(&reason)
		default:
			s.refusal.Store(new("the message is released, perhaps because no queue is bound"))
		}
		close(o.done)
	}
}

// wait returns the state of the delivery, or the reason why its link has ended. If the library has both, it chooses at
// random. So wait asks repeatedly, or an accepted message would be published twice.
func (o *outcome) wait() (state amqp1.DeliveryState, err error) {
	for range 64 {
		state, err = o.receipt.Wait(context.Background())
		if state != nil {
			return state, nil
		}
	}
	return nil, cmp.Or(err, errors.New("a message was settled without an outcome"))
}

// Close closes the connection. It may be called repeatedly.
func (s *Sender) Close() {
	s.Conn10.Close()
	if s.links != nil {
		s.links = nil
		close(s.outcomes)
	}
}
