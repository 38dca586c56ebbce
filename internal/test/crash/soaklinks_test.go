package crash

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"time"

	client "github.com/Azure/go-amqp"
)

// A linkVisit is the work of one connection of AMQP 1.0. A link may be refused or detached, because queues are deleted
// meanwhile; but the broker keeps the session and the connection.
type linkVisit struct {
	*client.Session
	s   *soak
	ctx context.Context
}

func (s *soak) visitLinks() {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*startTimeout)
	defer cancel()
	nc, err := net.DialTimeout("tcp", s.p.addr, startTimeout)
	if err != nil {
		s.t.Errorf("a client of AMQP 1.0 cannot connect: %v", err)
		return
	}
	defer nc.Close()
	c, err := client.NewConn(ctx, nc, &client.ConnOptions{IdleTimeout: -1, MaxFrameSize: 1024 << rand.IntN(8)})
	if err != nil {
		s.t.Errorf("a client of AMQP 1.0 cannot connect: %v", err)
		return
	}
	defer c.Close()
	v := linkVisit{s: s, ctx: ctx}
	v.Session, err = c.NewSession(ctx, nil)
	acts := []func() error{v.send, v.send, v.receive, v.receive}
	for i := 1 + rand.IntN(20); i > 0 && err == nil; i-- {
		err = acts[rand.IntN(len(acts))]()
		_, refused := errors.AsType[*client.Error](err)
		_, detached := errors.AsType[*client.LinkError](err)
		_, ended := errors.AsType[*client.SessionError](err)
		_, closed := errors.AsType[*client.ConnError](err)
		if (refused || detached) && !ended && !closed {
			err = nil
		}
	}
	if err != nil {
		s.t.Errorf("a client of AMQP 1.0 fails: %v", err)
	}
	if rand.IntN(4) == 0 {
		nc.Close() // without the closing handshake
	}
}

// send sends to queues and to a topic. Some messages have a delivery time.
func (v linkVisit) send() error {
	sender, err := v.NewSender(v.ctx, "", nil)
	if err != nil {
		return err
	}
	defer sender.Close(v.ctx)
	for range 1 + rand.IntN(50) {
		like, to := v.s.message(), "/queues/"+v.s.any()
		if rand.IntN(10) == 0 {
			to = "/topic/soak"
		}
		m := client.NewMessage(like.Body)
		m.Header = &client.MessageHeader{Durable: like.DeliveryMode == 2, Priority: like.Priority}
		m.Properties, m.ApplicationProperties = &client.MessageProperties{To: &to}, map[string]any{"n": rand.Int32N(10)}
		if rand.IntN(20) == 0 {
			m.Annotations = client.Annotations{"x-opt-delivery-time": time.Now().UnixMilli() + 500}
		}
		if err := sender.Send(v.ctx, m, nil); err != nil {
			return err
		}
	}
	return nil
}

// receive reads from a queue or a topic for a moment, and settles in all ways.
func (v linkVisit) receive() error {
	address, options := "/queues/"+v.s.any(), client.ReceiverOptions{Credit: -1}
	if rand.IntN(8) == 0 {
		address = "/topic/soak"
	}
	if rand.IntN(4) == 0 {
		options.Filters = []client.LinkFilter{client.NewSelectorFilter("n > 4")}
	}
	if rand.IntN(4) == 0 {
		options.RequestedSenderSettleMode = client.SenderSettleModeSettled.Ptr()
	}
	receiver, err := v.NewReceiver(v.ctx, address, &options)
	if err != nil {
		return err
	}
	defer receiver.Close(v.ctx)
	moment, cancel := context.WithTimeout(v.ctx, 200*time.Millisecond)
	defer cancel()
	for err = receiver.IssueCredit(1 + rand.Uint32N(50)); err == nil; {
		var m *client.Message
		m, err = receiver.Receive(moment, nil)
		if err == nil {
			err = v.settle(receiver, m)
		}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return err
}

func (v linkVisit) settle(receiver *client.Receiver, m *client.Message) error {
	switch rand.IntN(10) {
	case 0:
		return nil
	case 1:
		return receiver.ReleaseMessage(v.ctx, m)
	case 2:
		return receiver.RejectMessage(v.ctx, m, nil)
	case 3:
		return receiver.ModifyMessage(v.ctx, m, &client.ModifyMessageOptions{
			DeliveryFailed: true, Annotations: client.Annotations{"x-opt-attempt": rand.Int32()},
		})
	}
	return receiver.AcceptMessage(v.ctx, m)
}
