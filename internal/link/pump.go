package link

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	client "github.com/rabbitmq/amqp091-go"
)

// An AckMode determines when a message is acknowledged at the source.
type AckMode string

// The modes, in the spelling of parameters.
const (
	OnConfirm AckMode = "on-confirm" // when the destination has confirmed it: no message is lost
	OnPublish AckMode = "on-publish" // when it has been published
	// When it arrives here. RabbitMQ's links consume without acknowledgements instead; then nothing would limit the
	// number of messages waiting here.
	NoAck AckMode = "no-ack"
)

// A Message is a delivery prepared for publishing at the destination.
type Message struct {
	Exchange, Key string
	Mandatory     bool // if no queue takes the message, the Pump fails and the message stays at the source
	client.Publishing
}

// A Pump moves messages from a consumer on one channel to another channel, in order. Each message arrives at least
// once: those that are unsettled when the Pump ends are ready again at the source as soon as its channel is closed.
type Pump struct {
	From  *client.Channel // channel of the consumer
	To    *client.Channel // used by nothing else
	Ack   AckMode
	Make  func(*client.Delivery, *Message) bool // prepares a message; may change its headers; false: drop it
	Moved *atomic.Uint64                        // settled messages
	Limit int64                                 // number of messages to move; 0: no limit
	// Sieve, if not nil, excludes messages. They are acknowledged, and count neither as Moved nor for the Limit.
	Sieve *Sieve
	// Fail if the destination refuses a message. Otherwise it is requeued and tried again, after others.
	Ordered bool
	// Position, if not nil, follows the acknowledgements. It is for a source that is a stream, and implies Ordered.
	Position *Position

	left     atomic.Int64  // with a Limit: messages that may still be published
	more     chan struct{} // capacity 1: left has grown
	returned chan client.Return
	ended    chan struct{} // closed when settle has returned
	quit     chan struct{} // closed to make settle give up waiting
}

const (
	prefetchMax  = 65535
	unsettledMax = 4096            // maximum number of publishes waiting for their confirms
	settleWait   = 3 * time.Second // maximum wait for confirms at the end
	refusedPause = 100 * time.Millisecond
	refusedMax   = 5 * time.Second
)

// ErrNoConsumer is returned by Run if the source has cancelled the consumer but the channel is still open.
var ErrNoConsumer = errors.New("consumer cancelled by the source: its queue is gone")

// A sent message waits for its confirm.
type sent struct {
	tag      uint64                       // delivery tag at the source
	excluded bool                         // by the Sieve
	confirm  *client.DeferredConfirmation // nil: no confirm is expected
}

func (s *sent) accepted() bool { return s.confirm == nil || s.confirm.Acked() }

// Start prepares the channels. Call it before consuming, and then Run.
func (p *Pump) Start(prefetch int) error {
	if p.Position != nil {
		p.Ordered = true
		p.Position.restart()
	}
	p.left.Store(p.Limit)
	p.more = make(chan struct{}, 1)
	p.returned = p.To.NotifyReturn(make(chan client.Return, 1))
	if p.Ack == OnConfirm {
		if err := p.To.Confirm(false); err != nil {
			return err
		}
	}
	if prefetch <= 0 || prefetch > prefetchMax {
		prefetch = prefetchMax // RabbitMQ uses 0 for no limit
	}
	return p.From.Qos(prefetch, 0, false)
}

// Run moves messages until the Limit is reached or an error occurs. It returns nil at the Limit, and ErrNoConsumer if
// in was closed and all messages from it are settled: then it may be called again, with another consumer. ctx must end,
// with the reason as its cause, when one of the channels is closed (see Until).
func (p *Pump) Run(ctx context.Context, in <-chan client.Delivery) error {
	sents := make(chan sent, unsettledMax)
	p.ended, p.quit = make(chan struct{}), make(chan struct{})
	var late error // result of settle
	go func() {    // ends when sents is closed and everything in it settled, or with quit
		defer close(p.ended)
		late = p.settle(sents)
	}()
	err := p.forward(ctx, in, sents)
	close(sents)
	if err == ErrNoConsumer {
		select {
		case <-p.ended:
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	if err != ErrNoConsumer {
		defer p.dropReturned()
	}
	select {
	case <-p.ended:
	case <-time.After(settleWait):
		close(p.quit)
		<-p.ended
	}
	if err == nil || late != nil && !errors.Is(late, client.ErrClosed) {
		err = late
	}
	switch {
	case errors.Is(err, errDone):
		return nil
	case errors.Is(err, client.ErrClosed):
		<-ctx.Done()
		return context.Cause(ctx)
	}
	return err
}

var (
	errDone    = errors.New("the limit is reached")
	errRefused = errors.New("the destination refuses a message: the queue there is full")
)

// forward publishes the messages from in. It returns nil if settle has ended.
func (p *Pump) forward(ctx context.Context, in <-chan client.Delivery, sents chan<- sent) error {
	for {
		from := in
		if p.Limit > 0 && p.left.Load() == 0 {
			from = nil // wait: if a message is refused, another one is needed
		}
		select {
		case d, ok := <-from:
			if !ok {
				return p.noMore()
			}
			if err := p.publish(&d, sents); err != nil {
				return err
			}
		case <-p.more:
		case <-p.ended:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// publish prepares and publishes d, and passes it on to settle.
func (p *Pump) publish(d *client.Delivery, sents chan<- sent) error {
	if p.Position != nil {
		p.Position.arrived(Offset(d))
	}
	if passes, err := p.Sieve.Passes(d); err != nil {
		return err
	} else if !passes {
		p.hand(sents, sent{tag: d.DeliveryTag, excluded: true})
		return nil
	}
	if p.Limit > 0 {
		p.left.Add(-1)
	}
	m := MessageOf(d)
	goes := p.Make(d, &m)
	if !goes || p.Ack == NoAck {
		p.hand(sents, sent{tag: d.DeliveryTag})
	}
	if !goes {
		return nil
	}
	confirm, err := p.To.PublishWithDeferredConfirm(m.Exchange, m.Key, m.Mandatory, false, m.Publishing)
	if err == nil && p.Ack != NoAck {
		p.hand(sents, sent{tag: d.DeliveryTag, confirm: confirm})
	}
	return err
}

// hand sends s to settle, unless settle has ended.
func (p *Pump) hand(sents chan<- sent, s sent) {
	select {
	case sents <- s:
	case <-p.ended:
	}
}

// noMore returns the reason why in was closed.
func (p *Pump) noMore() error {
	if p.From.IsClosed() {
		return client.ErrClosed
	}
	return ErrNoConsumer
}

// settle acknowledges messages at the source, in order, when the destination has confirmed them. It collects accepted
// messages for as long as it does not have to wait, so that one acknowledgement covers many.
func (p *Pump) settle(sents <-chan sent) error {
	var acks acks
	pause := refusedPause
	for s := range sents {
		if !s.accepted() {
			if err := p.acknowledge(&acks); err != nil {
				return err
			}
			select {
			case <-s.confirm.Done():
			case r, ok := <-p.returned:
				return homeless(r, ok)
			case <-p.quit:
				return nil
			}
		}
		if !s.accepted() {
			if err := p.refused(s.tag, pause); err != nil {
				return err
			}
			pause = min(2*pause, refusedMax)
			continue
		}
		acks.last = s.tag
		acks.due++
		if !s.excluded {
			pause = refusedPause
			acks.moved++
		}
		if len(sents) == 0 {
			if err := p.acknowledge(&acks); err != nil {
				return err
			}
		}
	}
	return nil
}

// acks counts the messages that the destination has accepted.
type acks struct {
	last  uint64 // delivery tag of the latest one
	due   int64  // not yet acknowledged at the source
	moved int64  // part of due that was not excluded
	done  int64  // moved and acknowledged
}

// acknowledge sends one acknowledgement for all messages that are due. It returns errDone at the Limit.
func (p *Pump) acknowledge(a *acks) error {
	if a.due == 0 {
		return nil
	}
	if err := p.unroutable(); err != nil {
		return err
	}
	if err := p.From.Ack(a.last, true); err != nil {
		return err
	}
	if p.Position != nil {
		p.Position.settled(a.due)
	}
	p.Moved.Add(uint64(a.moved))
	a.due, a.moved, a.done = 0, 0, a.done+a.moved
	if p.Limit > 0 && a.done >= p.Limit {
		return errDone
	}
	return nil
}

// refused requeues a message that the destination has refused, unless the Pump is Ordered. It pauses before, so that a
// full queue is not tried all the time.
func (p *Pump) refused(tag uint64, pause time.Duration) error {
	if p.To.IsClosed() {
		return client.ErrClosed // the reason why there was no confirm
	}
	if p.Ordered {
		return errRefused
	}
	select {
	case <-time.After(pause):
	case <-p.quit:
	}
	if err := p.From.Nack(tag, false, true); err != nil {
		return err
	}
	if p.Limit > 0 {
		p.left.Add(1)
		select {
		case p.more <- struct{}{}:
		default:
		}
	}
	return nil
}

// unroutable returns an error if a message was returned. The return of a message arrives before its confirm.
func (p *Pump) unroutable() error {
	select {
	case r, ok := <-p.returned:
		return homeless(r, ok)
	default:
		return nil
	}
}

func homeless(r client.Return, ok bool) error {
	if !ok {
		return client.ErrClosed
	}
	return fmt.Errorf("no queue at the destination takes messages for exchange '%s' with routing key '%s'",
		r.Exchange, r.RoutingKey)
}

// dropReturned discards further returned messages. The library would block if nothing received them.
func (p *Pump) dropReturned() {
	go func() { // ends when the channel is closed
		for range p.returned {
		}
	}()
}

// MessageOf returns a Message with the contents of a delivery and no destination.
func MessageOf(d *client.Delivery) Message {
	return Message{Publishing: client.Publishing{
		Headers:         d.Headers,
		ContentType:     d.ContentType,
		ContentEncoding: d.ContentEncoding,
		DeliveryMode:    d.DeliveryMode,
		Priority:        d.Priority,
		CorrelationId:   d.CorrelationId,
		ReplyTo:         d.ReplyTo,
		Expiration:      d.Expiration,
		MessageId:       d.MessageId,
		Timestamp:       d.Timestamp,
		Type:            d.Type,
		UserId:          d.UserId,
		AppId:           d.AppId,
		Body:            d.Body,
	}}
}
