package link

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	amqp1 "github.com/Azure/go-amqp"
	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp/amqp10"
)

// A Receiver is a Consumer over AMQP 1.0. The Body of each delivery is a whole message that amqp10's ParseTransfer
// accepts. Apart from that a delivery has only its tag, and what OftenReturned and Offset need. Any goroutine may call
// Ack, Nack and IsClosed.
type Receiver struct {
	conn *Conn10
	link *amqp1.Receiver

	mu        sync.Mutex // guards the fields below
	unsettled []received // in the order of their tags
	prefetch  int
	left      int64 // credit that may still be given
}

type received struct {
	tag     uint64
	message *amqp1.Message
}

// ReceiverOptions choose the messages of a Receiver.
type ReceiverOptions struct {
	Selector string // "": none
	Offset   any    // where a stream begins, as x-stream-offset; nil: not given
}

// The filters of a source.
const (
	selectorFilter     = "jms-selector"
	selectorDescriptor = 0x468C00000004
	offsetFilter       = "rabbitmq:stream-offset-spec"
)

var (
	errMalformed = errors.New("a message is not valid AMQP 1.0")
	errNoLength  = errors.New("the broker does not tell the queue's length")
)

// Receiver attaches a receiver to an address. It fails unless the broker obeys the selector. No message comes before
// Consume.
func (c *Conn10) Receiver(ctx context.Context, address string, opt ReceiverOptions) (*Receiver, error) {
	options := amqp1.ReceiverOptions{Credit: -1, RequestedSenderSettleMode: amqp1.SenderSettleModeUnsettled.Ptr()}
	if opt.Selector != "" {
		options.Filters = append(options.Filters, amqp1.NewLinkFilter(selectorFilter, selectorDescriptor, opt.Selector))
	}
	switch opt.Offset.(type) {
	case nil:
	case string, int64:
		options.Filters = append(options.Filters, amqp1.NewLinkFilter(offsetFilter, 0, opt.Offset))
	default:
		return nil, errors.New(OffsetKey + " is neither a string nor a whole number")
	}
	r := &Receiver{conn: c}
	err := c.await(ctx, func(ctx context.Context) (err error) {
		r.link, err = c.session.NewReceiver(ctx, address, &options)
		return err
	})
	if err != nil {
		return nil, err
	}
	switch answer := c.frames.receiver(); {
	case answer == nil:
		return nil, errors.New("the broker has attached no source")
	case opt.Selector != "" && !answer.selects: // Spec: 3.5.3, the answer has the filters that are in force
		return nil, errNoSelectors
	}
	return r, nil
}

// Qos implements Consumer. Only prefetch counts.
func (r *Receiver) Qos(prefetch, _ int, _ bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.prefetch = prefetch
	return nil
}

// Consume asks for at most total messages, within the prefetch, and returns their channel. Call it once, after Qos. The
// channel is closed when ctx ends, after Close, or when the connection has failed.
func (r *Receiver) Consume(ctx context.Context, total int64) <-chan client.Delivery {
	r.mu.Lock()
	r.left = total
	r.grant(r.prefetch)
	r.mu.Unlock()
	out := make(chan client.Delivery)
	go func() { // ends with ctx or the link
		defer close(out)
		for tag := uint64(1); ; tag++ {
			d, err := r.receive(ctx, tag)
			if err != nil {
				if ctx.Err() == nil {
					r.conn.fail(err)
				}
				return
			}
			select {
			case out <- d:
			case <-ctx.Done():
				return
			}
		}
	}()
	return out
}

// grant gives credit for up to n more messages. The caller holds mu.
func (r *Receiver) grant(n int) {
	if credit := min(int64(n), r.left); credit > 0 {
		r.left -= credit
		r.link.IssueCredit(uint32(credit)) // fails only during a drain
	}
}

// receive waits for the next message.
func (r *Receiver) receive(ctx context.Context, tag uint64) (client.Delivery, error) {
	in, err := r.link.Receive(ctx, nil)
	if err != nil {
		return client.Delivery{}, err
	}
	d := client.Delivery{DeliveryTag: tag, Body: in.GetData()}
	if len(in.Data) > 1 { // see frameFilter
		d.Body = bytes.Join(in.Data, nil)
	}
	in.Data = nil
	var m amqp10.Message
	if err := m.ParseTransfer(d.Body); err != nil {
		return d, fmt.Errorf("%w: %w", errMalformed, err)
	}
	if in.Format != 0 {
		return d, fmt.Errorf("%w: it has the format %#x", errMalformed, in.Format)
	}
	r.conn.socket.in.limiter.Load().add(tag, headerFactor*int64(len(d.Body)-m.BodySize()))
	history := m.History()
	d.Redelivered = history.Redelivered || history.Failures > 0
	if offset, ok := m.Annotation(OffsetKey).Int(); ok || history.Failures > 0 {
		d.Headers = client.Table{OffsetKey: offset, DeliveryCountKey: int64(history.Failures)}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unsettled = append(r.unsettled, received{tag, in})
	return d, nil
}

// Ack implements Consumer, with the outcome accepted.
func (r *Receiver) Ack(tag uint64, multiple bool) error {
	return r.settle(tag, multiple, r.link.AcceptMessage)
}

// Nack implements Consumer, with the outcome modified and delivery-failed. The message is always requeued.
func (r *Receiver) Nack(tag uint64, multiple, _ bool) error {
	return r.settle(tag, multiple, func(ctx context.Context, m *amqp1.Message) error {
		return r.link.ModifyMessage(ctx, m, &amqp1.ModifyMessageOptions{DeliveryFailed: true})
	})
}

// settle sends the outcome of one delivery, or with multiple of all deliveries up to tag. It renews their credit.
func (r *Receiver) settle(tag uint64, multiple bool, outcome func(context.Context, *amqp1.Message) error) error {
	r.mu.Lock()
	first, found := slices.BinarySearchFunc(r.unsettled, tag, func(d received, tag uint64) int {
		return cmp.Compare(d.tag, tag)
	})
	end := first
	if found {
		end++
	}
	if multiple {
		first = 0
	}
	due := slices.Clone(r.unsettled[first:end])
	r.unsettled = slices.Delete(r.unsettled, first, end)
	r.mu.Unlock()
	for _, d := range due {
		if err := outcome(context.Background(), d.message); err != nil {
			r.conn.fail(err)
			return r.conn.reason(err)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.grant(len(due))
	return nil
}

// IsClosed implements Consumer.
func (r *Receiver) IsClosed() bool { return r.conn.IsClosed() }

// Length returns the number of ready messages at the source. It fails if the broker does not tell.
func (r *Receiver) Length(ctx context.Context) (int, error) {
	if err := r.conn.frames.askAvailable(); err != nil {
		return 0, r.conn.reason(err)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, answerTimeout, errNoLength)
	defer cancel()
	select {
	case n := <-r.conn.frames.available:
		return int(n), nil
	case <-r.conn.alive.Done():
		return 0, context.Cause(r.conn.alive)
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// Close detaches the receiver, and waits for the broker's answer. The unsettled messages are then back in their queue.
// The context of Consume must have ended.
func (r *Receiver) Close() error { return r.conn.await(context.Background(), r.link.Close) }
