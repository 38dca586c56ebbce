package linktest

import (
	"context"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/wait"
)

var dialer = link.Dialer{Network: machine.OS.Network}

// Section returns the encoding of a section of a message of AMQP 1.0. value is as for amqp10.Append.
func Section(descriptor uint64, value any) []byte {
	return amqp10.Append(nil, amqp10.Described{Descriptor: descriptor, Value: value})
}

// Bare returns a bare message with a footer, which has much that AMQP 0-9-1 or a decoder to Go values would lose.
func Bare(body string) []byte {
	b := Section(0x73, []any{
		uint64(7), nil, "somewhere", "subject", "elsewhere", amqp10.UUID{1}, amqp10.Symbol("text/x"), nil,
		amqp10.Timestamp(4102444800123), amqp10.Timestamp(1234), "group", uint32(5), "replies",
	})
	b = append(b, Section(0x74, amqp10.Map{
		{Key: "z", Value: amqp10.Symbol("symbol")}, {Key: "y", Value: uint64(1) << 63},
	})...)
	b = append(b, Section(0x75, []byte(body))...)
	return append(b, Section(0x78, amqp10.Map{{Key: amqp10.Symbol("x-sum"), Value: int32(1)}})...)
}

// conn10 opens a connection of AMQP 1.0.
func (s *Site) conn10() *link.Conn10 {
	s.T.Helper()
	c, err := dialer.Open10(s.T.Context(), []string{s.URI + s.Path()}, "/", "test")
	s.Must(err)
	return c
}

// Send10 publishes durable messages over AMQP 1.0, given their sections after the header, and waits for their outcomes.
func (s *Site) Send10(address string, messages ...[]byte) {
	s.T.Helper()
	sender, err := s.conn10().Sender(s.T.Context(), address, link.OnConfirm)
	s.Must(err)
	defer sender.Close()
	in := make(chan amqp.Delivery, len(messages))
	for i, m := range messages {
		in <- amqp.Delivery{DeliveryTag: uint64(i + 1), Body: append(Section(0x70, []any{true}), m...)}
	}
	close(in)
	pump := link.Pump{
		From: noSource{}, To: &link.Destination{Sender: sender}, Ack: link.OnConfirm, Moved: new(atomic.Uint64),
		Transform: func(*amqp.Delivery, *link.Message) bool { return true }, Timeout: wait.Limit,
	}
	s.Must(pump.Start(s.T.Context(), 0))
	if err := pump.Run(s.T.Context(), in); err != link.ErrNoConsumer {
		s.T.Fatal(err)
	}
}

// noSource is the link.Consumer of Send10.
type noSource struct{}

func (noSource) Qos(int, int, bool) error      { return nil }
func (noSource) Ack(uint64, bool) error        { return nil }
func (noSource) Nack(uint64, bool, bool) error { return nil }
func (noSource) IsClosed() bool                { return false }

// Receive10 takes n messages from an address over AMQP 1.0, and returns them encoded. offset is for a stream, or nil.
func (s *Site) Receive10(address string, offset any, n int) (messages [][]byte) {
	s.T.Helper()
	c := s.conn10()
	defer c.Close()
	ctx, cancel := context.WithTimeout(s.T.Context(), wait.Limit)
	defer cancel()
	r, err := c.Receiver(ctx, address, link.ReceiverOptions{Offset: offset})
	s.Must(err)
	s.Must(r.Qos(n, 0, false))
	for in := r.Consume(ctx, int64(n)); len(messages) < n; {
		d, ok := <-in
		if !ok {
			s.T.Fatalf("there came %d messages, not %d", len(messages), n)
		}
		messages = append(messages, d.Body)
		s.Must(r.Ack(d.DeliveryTag, false))
	}
	return messages
}
