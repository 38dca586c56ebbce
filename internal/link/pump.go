package link

import (
	"context"
	"errors"
	"slices"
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
	// Like OnPublish. RabbitMQ's links consume without acknowledgements instead; then nothing would limit the number of
	// messages waiting here.
	NoAck AckMode = "no-ack"
)

// A Message is a delivery prepared for publishing at the destination.
type Message struct {
	Exchange, Key string
	Mandatory     bool // if no queue takes the message, the destination has failed
	client.Publishing
}

// A Consumer is where a Pump gets its deliveries: a *client.Channel, or a *Receiver.
type Consumer interface {
	Qos(prefetch, size int, global bool) error
	Ack(tag uint64, multiple bool) error
	Nack(tag uint64, multiple, requeue bool) error
	IsClosed() bool
}

// A Pump moves messages from a consumer to a Destination. Each message arrives at least once: those that are unsettled
// when the Pump ends are ready again at the source as soon as its channel is closed.
//
// A Pump never requeues a message, because the source may count that against a delivery limit, and then drop the
// message. It keeps each message until the confirm, and publishes it again if the destination refuses it or fails.
// Messages arrive in order, except that those in transit may overtake the first message that is refused.
//
// One goroutine uses a Pump.
type Pump struct {
	From      Consumer
	To        *Destination
	Ack       AckMode
	Transform func(*client.Delivery, *Message) bool // prepares a message; may change its headers; false: drop it
	Moved     *atomic.Uint64                        // settled messages
	Limit     int64                                 // number of messages to move; 0: no limit
	// Filter, if not nil, excludes messages. They are acknowledged, and count neither as Moved nor for the Limit.
	Filter *Filter
	// Position, if not nil, follows the confirms. It is for a source that is a stream.
	Position *Position
	// Link, if not nil, shows whether the Pump is blocked. Without a Link, Run fails when the destination does.
	Link *Link
	// FromConn is the connection of From, and Queue is the queue to consume from. A Pump without a Link needs neither.
	FromConn *Peer
	Queue    string
	// Timeout is how long the destination may refuse a message before Run returns ErrRefused; 0: for ever.
	Timeout time.Duration

	// All delivery tags in sent are lower than those in waiting, and both lists are in the order of their tags. So an
	// acknowledgement with the flag multiple for sent[0] covers no message that is still to be published.
	sent    []transfer // published, and not settled
	waiting []transfer // to be published, mostly for another time
	space   []transfer // the whole array of sent

	source *Source // nil without a Link

	window     int   // number of messages that sent may have; less than 1 means 1
	largest    int   // size in bytes of the largest body that was published
	taken      int64 // messages that count for the Limit
	acks       acks
	nextOffset int64 // in a stream, after the latest delivery

	// Since the destination has last accepted a message:
	refusals     int
	refusedSince time.Time // time of the first refusal
	failures     int       // attempts to open the destination again

	// The arguments of Transform are here, because as local variables they would be allocated for each message.
	delivery client.Delivery
	message  Message
}

const (
	prefetchMax = 65535
	windowMax   = 4096 // maximum number of publishes waiting for their confirms
	// After a refusal this many messages are published one by one. So none overtakes another while a queue is nearly
	// full.
	singles      = 100
	acksMax      = 64              // number of messages at which an acknowledgement no longer waits for more
	settleWait   = 3 * time.Second // maximum wait for confirms at the end
	refusedPause = 10 * time.Millisecond
	refusedMax   = 5 * time.Second
)

// Results of Run after which it may be called again.
var (
	// ErrNoConsumer means that the source has cancelled the consumer but the channel is still open.
	ErrNoConsumer = errors.New("consumer cancelled by the source: its queue is gone")
	// ErrRefused means that the destination has refused a message for the time of Pump.Timeout. The Pump keeps it.
	ErrRefused = errors.New("the destination refuses a message: a queue there is full or unavailable")
)

// A transfer is a delivery that is not settled at the source.
type transfer struct {
	tag      uint64 // delivery tag at the source; 0 for the message of Link.Probe, which has no delivery
	offset   int64  // in a stream
	excluded bool   // by the Filter
	message  Message
	confirm  confirmation // nil: no confirm is expected
}

// Start prepares the channels. Call it before consuming, and then Run. If the link's previous attempt has ended with a
// message that the destination did not take, Start blocks until the destination takes it (see Link.Probe). It also
// blocks as Link.Source does.
func (p *Pump) Start(ctx context.Context, prefetch int) error {
	p.window = windowMax
	if err := p.To.prepare(p.Ack); err != nil {
		return err
	}
	if p.Link != nil {
		p.Link.setDestination(p.To)
		if err := p.probe(ctx); err != nil {
			return err
		}
		var err error
		p.source, err = p.Link.Source(ctx, p.FromConn, p.Queue)
		if err != nil {
			return err
		}
	}
	if prefetch <= 0 || prefetch > prefetchMax {
		prefetch = prefetchMax // RabbitMQ uses 0 for no limit
	}
	if p.Limit > 0 {
		prefetch = int(min(int64(prefetch), p.Limit)) // what is left over at the Limit goes back to its queue
	}
	return p.From.Qos(p.source.Prefetch(prefetch), 0, false)
}

// probe publishes the message of Link.Probe, if there is one, until the destination has taken it.
func (p *Pump) probe(ctx context.Context) error {
	m := p.Link.Probe()
	if m == nil {
		return nil
	}
	p.waiting = []transfer{{message: *m}}
	p.Link.setRunning()
	if err := p.Run(ctx, nil); err != ErrNoConsumer {
		return err
	}
	return nil
}

// Unsettled returns the number of messages that the Pump has taken and not settled.
func (p *Pump) Unsettled() int { return len(p.sent) + len(p.waiting) }

// Run moves messages until the Limit is reached or an error occurs. It returns nil at the Limit, and ErrNoConsumer if
// in was closed, or is nil, and all messages are settled. ctx must end, with the reason as its cause, when From is
// closed (see Until).
func (p *Pump) Run(ctx context.Context, in <-chan client.Delivery) error {
	defer p.To.abortAfter(ctx, 2*settleWait)()
	err := p.move(ctx, in)
	if err == nil || err == ErrNoConsumer || err == ErrRefused {
		return err
	}
	p.source.end()
	last, cancel := context.WithTimeout(context.Background(), settleWait)
	defer cancel()
	p.collect(last) // the first error is the one to report
	if p.Link != nil && p.Position == nil && len(p.waiting) > 0 {
		m := p.waiting[0].message
		p.Link.SetProbe(&m)
	}
	if err == client.ErrClosed {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	return err
}

// move does the work of Run. It returns client.ErrClosed if From is closed.
func (p *Pump) move(ctx context.Context, in <-chan client.Delivery) error {
	for ctx.Err() == nil {
		refused := p.settleAccepted()
		room := len(p.sent) < max(p.window, 1) && (len(p.waiting) == 0 || p.mayFollow(&p.waiting[0].message))
		var err error
		switch {
		case p.acks.due >= acksMax:
			err = p.acknowledge()
		case p.To.fault != nil:
			err = p.reconnect(ctx)
		case refused:
			err = p.backOff(ctx)
		case room && len(p.waiting) > 0:
			t := p.waiting[0]
			p.waiting[0] = transfer{}
			p.waiting = p.waiting[1:]
			p.publish(t)
		case p.Limit > 0 && p.acks.done+p.acks.moved >= p.Limit:
			return p.acknowledge()
		case in == nil && p.Unsettled() == 0:
			return p.noMore()
		case !room || p.Limit > 0 && p.taken >= p.Limit:
			_, err = p.await(ctx, nil)
		default:
			in, err = p.await(ctx, in)
		}
		if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// await waits for a delivery, which it publishes, or for an answer of the destination. It returns in, or nil if in is
// closed. Acknowledgements are sent only before it has to wait, so that each covers many messages.
func (p *Pump) await(ctx context.Context, in <-chan client.Delivery) (<-chan client.Delivery, error) {
	var d client.Delivery
	var ok bool
	select {
	case d, ok = <-in:
	default:
		if err := p.acknowledge(); err != nil {
			return in, err
		}
		var confirmed <-chan struct{}
		if len(p.sent) > 0 {
			confirmed = p.sent[0].confirm.Done()
		}
		select {
		case d, ok = <-in:
		case <-confirmed:
			return in, nil
		case r, open := <-p.To.returns:
			p.To.onReturn(r, open)
			return in, nil
		case <-p.To.lost:
			p.To.poll()
			return in, nil
		case <-ctx.Done():
			return in, nil
		}
	}
	if !ok {
		return nil, nil
	}
	return in, p.take(d)
}

// take prepares and publishes d.
func (p *Pump) take(d client.Delivery) error {
	p.delivery, p.message = d, MessageOf(&d)
	if err := p.source.Check(&p.delivery); err != nil {
		return err
	}
	t := transfer{tag: d.DeliveryTag}
	if p.Position != nil {
		t.offset = Offset(&d)
		p.nextOffset = t.offset + 1
		p.Position.arrived(t.offset)
	}
	passes, err := p.Filter.Passes(&p.delivery)
	if err != nil {
		return err
	}
	t.excluded = !passes
	if passes {
		p.taken++
	}
	if passes && p.Transform(&p.delivery, &p.message) {
		t.message = p.message
		p.publish(t)
	} else {
		p.push(t)
	}
	p.delivery, p.message = client.Delivery{}, Message{}
	return nil
}

// mayFollow reports whether m may be published behind the messages in sent. A message that is larger than all before
// may be too large. The destination would then close the channel, and the messages that it has taken but not confirmed
// yet would be published twice.
func (p *Pump) mayFollow(m *Message) bool { return len(p.sent) == 0 || len(m.Body) <= p.largest }

// publish publishes t, which precedes all of waiting. If that is not possible yet, t waits.
func (p *Pump) publish(t transfer) {
	m := &t.message
	if !p.mayFollow(m) {
		p.waiting = slices.Insert(p.waiting, 0, t)
		return
	}
	p.largest = max(p.largest, len(m.Body))
	var err error
	t.confirm, err = p.To.publish(m)
	if err != nil {
		p.To.fail(err)
		p.waiting = slices.Insert(p.waiting, 0, t)
		return
	}
	p.push(t)
}

// push appends t to sent. It uses the array again that settled messages have left.
func (p *Pump) push(t transfer) {
	if len(p.sent) == cap(p.sent) {
		if 2*len(p.sent) >= len(p.space) {
			p.space = make([]transfer, 2*len(p.sent)+1)
		}
		n := copy(p.space, p.sent)
		clear(p.sent)
		p.sent = p.space[:n]
	}
	p.sent = append(p.sent, t)
}

// noMore returns the reason why the deliveries have ended.
func (p *Pump) noMore() error {
	if err := p.acknowledge(); err != nil {
		return err
	}
	if p.From.IsClosed() {
		return client.ErrClosed
	}
	return ErrNoConsumer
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
