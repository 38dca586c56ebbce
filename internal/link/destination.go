package link

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/machine/pulse"
)

// A Destination is the channel on which a Pump publishes, and the means to replace that channel after a failure. For
// AMQP 1.0 it has a Sender instead of Conn and Channel. It belongs to the Pump's goroutine.
type Destination struct {
	End     string // name in errors, see At
	Conn    *Conn
	Channel *client.Channel // of Conn; used by nothing else
	// Dial opens a new connection, and Declare makes the link's declarations on it and returns the new Channel. A Pump
	// without a Link needs neither. Declare may be nil.
	Dial    func(context.Context) (*Conn, error)
	Declare func(*Conn) (*client.Channel, error)

	Sender *Sender
	// Attach opens a new connection and returns the new Sender. It replaces Dial and Declare.
	Attach func(context.Context) (*Sender, error)

	// Adapt, if not nil, is told why the destination has failed. It returns a change to the messages that avoids the
	// failure, or nil. It needs a Pump with a Link.
	Adapt func(cause error) func(*Message)

	socket   atomic.Pointer[bufferedConn] // for abortAfter
	lost     <-chan struct{}              // closed when Sender fails; nil for a Channel
	closed   chan *client.Error
	returns  chan client.Return // closed with Channel
	fault    error              // why Channel is of no use any more; nil: it works
	returned bool               // a message was returned, so the confirms of Channel prove nothing
}

// A confirmation is the destination's answer for one message.
type confirmation interface {
	Done() <-chan struct{} // closed at the answer, or when the destination has failed
	Acked() bool
}

// Peer returns the present connection.
func (d *Destination) Peer() *Peer {
	if d.Sender != nil {
		return &d.Sender.Peer
	}
	return &d.Conn.Peer
}

// publish publishes m. The confirmation is nil if none is expected.
func (d *Destination) publish(m *Message) (confirmation, error) {
	if d.Sender != nil {
		return d.Sender.publish(m)
	}
	c, err := d.Channel.PublishWithDeferredConfirm(m.Exchange, m.Key, m.Mandatory, false, m.Publishing)
	if c == nil {
		return nil, err
	}
	return c, err
}

// refusal returns the text for the latest refusal of a message.
func (d *Destination) refusal() string {
	if d.Sender != nil {
		if reason := d.Sender.refusal.Load(); reason != nil {
			return "the destination refuses a message: " + *reason
		}
	}
	return ErrRefused.Error()
}

// prepare makes Channel or Sender ready for publishing.
func (d *Destination) prepare(mode AckMode) error {
	d.socket.Store(d.Peer().socket)
	d.fault, d.returned = nil, false
	if d.Sender != nil {
		d.lost = d.Sender.alive.Done()
		return nil
	}
	d.closed = d.Channel.NotifyClose(make(chan *client.Error, 1))
	d.returns = d.Channel.NotifyReturn(make(chan client.Return, 1))
	if mode != OnConfirm {
		return nil
	}
	return At(d.End, d.Channel.Confirm(false))
}

// reopen replaces Conn and Channel, or Sender.
func (d *Destination) reopen(ctx context.Context, mode AckMode) error {
	d.Close()
	if d.Sender != nil {
		s, err := d.Attach(ctx)
		if err != nil {
			return At(d.End, err)
		}
		d.Sender = s
		return d.prepare(mode)
	}
	c, err := d.Dial(ctx)
	if err != nil {
		return At(d.End, err)
	}
	d.Conn = c
	if d.Declare != nil {
		d.Channel, err = d.Declare(c)
	} else {
		d.Channel, err = c.Channel()
	}
	if err != nil {
		return At(d.End, err)
	}
	return d.prepare(mode)
}

// Close closes the present connection. It may be called repeatedly.
func (d *Destination) Close() {
	if d.Sender != nil {
		d.Sender.Close()
		return
	}
	d.DropReturns()
	d.Conn.Close()
}

// DropReturns discards the messages that the broker returns from now on. Call it before Channel is closed: the library
// stops reading while nothing receives them.
func (d *Destination) DropReturns() {
	returns := d.returns
	if returns == nil {
		return
	}
	d.returns = nil
	go func() { // ends when the channel is closed
		for range returns {
		}
	}()
}

// poll notices a returned message or a closed channel, without waiting.
func (d *Destination) poll() {
	select {
	case r, open := <-d.returns:
		d.onReturn(r, open)
	case <-d.lost:
		d.fail(context.Cause(d.Sender.alive))
	default:
		if d.fault == nil && d.Sender == nil && d.Channel.IsClosed() {
			d.fail(client.ErrClosed)
		}
	}
}

// onReturn handles the result of receiving from returns.
func (d *Destination) onReturn(r client.Return, open bool) {
	if !open {
		d.returns = nil
		d.fail(client.ErrClosed)
		return
	}
	d.returned = true
	d.DropReturns()
	if r.ReplyCode != client.NoRoute {
		d.fail(errors.New("a message was returned: " + r.ReplyText))
		return
	}
	d.fail(fmt.Errorf("no queue takes messages for exchange '%s' with routing key '%s'", r.Exchange, r.RoutingKey))
}

// fail records the first fault of Channel. If Channel is closed, the reason for that replaces err.
func (d *Destination) fail(err error) {
	if d.fault != nil {
		return
	}
	if d.Sender == nil && d.Channel.IsClosed() {
		err = closeReason(<-d.closed)
	}
	d.fault = At(d.End, err)
}

// awaitConfirm waits until c, which may be nil, is answered, a message is returned, or ctx ends.
func (d *Destination) awaitConfirm(ctx context.Context, c confirmation) {
	for c != nil && !d.returned {
		select {
		case r, open := <-d.returns:
			d.onReturn(r, open)
		case <-c.Done():
			return
		case <-ctx.Done():
			return
		}
	}
}

// abortAfter closes the connection if stop is not called within grace after ctx ends. Nothing else ends a publish that
// waits for a broker which has stopped reading.
func (d *Destination) abortAfter(ctx context.Context, grace time.Duration) (stop func()) {
	stopped := make(chan struct{})
	forget := context.AfterFunc(ctx, func() { // ends after grace at the latest
		if pulse.Sleep(stopped, grace) { // timed out
			d.socket.Load().Close()
		}
	})
	return func() {
		forget()
		close(stopped)
	}
}
