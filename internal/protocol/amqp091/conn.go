package amqp091

import (
	"errors"
	"iter"
	"net"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/transport"
)

// A conn is the AMQP 0-9-1 state of one client connection.
type conn struct {
	protocol.Session
	srv *Server // immutable

	// owned by the reader
	recent        *channel              // channel of the last frame
	partial       []*channel            // channels with incomplete content
	pinned        int                   // bytes of memory for the content of partial, as of the last pin
	unpin         []pinned              // messages to unpin after the next flush
	batch         *batch                // nil while no change waits
	held          protocol.Held[[]byte] // complete frames
	step          []byte                // further ones, see hold
	blocked       []blockedChannel      // channels that have held frames
	blockedReason string                // reason in the last connection.blocked; "" if unblocked
	closingDrain  *closingDrain         // handles input after the client's connection.close; nil before that
	faulty        amqp.ChannelID        // channel of the frame that ended the connection
	phase         phase
	retriesHeld   bool // RetryHeld was called
	monitored     bool // a method of the last read has woken the runtime's monitor
	acceptLogged  bool // the "accepting" line has been logged

	// set by the handshake, immutable after
	canCancel bool // the client accepts basic.cancel
	canBlock  bool // the client accepts connection.blocked

	cancels []byte // encoded basic.cancel methods, see holdCancels; nil if not holding. Out guards it.
}

type pinned struct {
	msg  *amqp.Message
	held int // result of Message.Pin
}

// A phase is a stage in the life of a connection.
type phase uint8

const (
	opening phase = iota
	open
	closing  // connection.close was sent; everything but the answer is ignored
	draining // the client has sent connection.close: see closingDrain
	closed
)

// Serve implements transport.Handler.
func (c *conn) Serve() {
	if !c.resume() {
		c.end()
	}
}

// resume starts the connection, or goes on after parking, and returns as run does. Parking interrupts a read, so that
// read comes first: run might wait for room in the outbox, and leave input and interrupts unattended.
func (c *conn) resume() (idle bool) {
	if c.phase == opening {
		return c.handshake() && c.run()
	}
	if err := c.fill(); err != nil {
		return err == transport.ErrIdle
	}
	return c.run()
}

// run handles the client's frames until the connection ends or is idle.
func (c *conn) run() (idle bool) {
	for c.phase != closed {
		err := c.takeFrames()
		if err == nil && c.retriesHeld {
			err = c.takeHeld()
		}
		c.flush()
		if err != nil {
			c.fail(err)
			if e := (*amqp.Error)(nil); errors.As(err, &e) && e.Code == amqp.FrameError {
				c.DiscardInput(time.Second)
				return false
			}
			continue
		}
		c.closingDrain.answer(c)
		if c.phase == closed {
			c.linger()
			return false
		}
		if c.closingDrain.full(c) {
			return false
		}
		c.pin()
		if err := c.checkPinned(); err != nil {
			c.fail(err)
			c.dropPartial()
			c.pin()
		}
		c.Out.WaitRoom()
		if err := c.fill(); err != nil {
			return err == transport.ErrIdle
		}
	}
	return false
}

// takeFrames handles the frames that have arrived. An error ends the connection.
func (c *conn) takeFrames() error {
	defer c.endStep()
	for c.phase != closed {
		f, ok, err := amqp.NextFrame(&c.In, c.FrameMax)
		if !ok && c.batch != nil {
			if err := c.commit(nil); err != nil {
				return err
			}
			continue
		}
		if err != nil || !ok {
			return err
		}
		if len(c.blocked) > 0 && c.holdIfBlocked(f) {
			continue
		}
		if err := c.frame(f); err != nil {
			c.faulty = f.Channel
			return err
		}
	}
	return nil
}

// flush submits the collected events, and unpins their messages.
func (c *conn) flush() {
	c.Flush()
	for i, p := range c.unpin {
		p.msg.Unpin(p.held)
		c.unpin[i] = pinned{}
	}
	c.unpin = c.unpin[:0]
}

// partOverhead is the approximate memory for each body frame of an incomplete message, in bytes.
const partOverhead = 48

// pin retains the buffers of incomplete content. It must be called before the read buffer is filled again.
func (c *conn) pin() {
	c.pinned = 0
	for _, ch := range c.partial {
		ct := &ch.content
		ct.pinned += ct.msg.Pinned(ct.held)
		ct.held = ct.msg.Pin(ct.held)
		c.pinned += ct.pinned + partOverhead*len(ct.msg.More())
	}
	c.Retains(c.pinned)
}

// checkPinned returns an error if the incomplete messages of a user without room need more memory than any single
// message can. The connection that has the user's turn would otherwise grow without a limit, by interleaving messages
// on many channels, or by scattering a message over mostly unused buffers.
func (c *conn) checkPinned() error {
	const slack = 1 << 20
	if c.pinned <= slack || !c.InputOverBudget() {
		return nil
	}
	received := 0
	for _, ch := range c.partial {
		received = max(received, ch.content.got)
	}
	if c.pinned <= 2*received+slack {
		return nil
	}
	return amqp.Errorf(amqp.ResourceError,
		"%d incomplete messages need %d bytes, which exceeds the user's memory budget (warren.budget.buffers)",
		len(c.partial), c.pinned)
}

// fill reads once from the socket, or runs pending interrupts. An error other than transport.ErrIdle ends the
// connection.
func (c *conn) fill() error {
	err := c.Receive()
	c.monitored = false
	if c.phase == draining && errors.Is(err, net.ErrClosed) {
		c.closingDrain.cutOff = c.Silence() < 2*transport.SweepEvery // the client was still sending
	}
	return err
}

// send sends a method. It does not block.
func (c *conn) send(ch amqp.ChannelID, m amqp.Method) {
	c.Out.Lock()
	c.Out.Prepare()
	c.Out.Buf = amqp.AppendMethod(c.Out.Buf, ch, m)
	c.Out.Unlock()
	c.Out.Flush()
}

// fail ends the connection with connection.close. All input from the client is ignored until it answers.
func (c *conn) fail(err error) {
	if c.phase >= closing {
		return
	}
	var e *amqp.Error
	if !errors.As(err, &e) {
		e = amqp.Errorf(amqp.InternalError, "%v", err)
	}
	c.logFault(e)
	c.closeChannels()
	c.dropPartial()
	c.phase = closing
	c.CloseIn(protocol.CloseTimeout)
	c.send(0, &amqp.ConnectionClose{
		ReplyCode: uint16(e.Code), ReplyText: e.ReplyText(), ClassID: e.Method.Class(), MethodID: e.Method.Method(),
	})
}

// linger lets a publisher close the socket first. Its library may have sent connection.close-ok amid publishes. A reset
// of the socket would fail these, and that error would hide the reason for the close.
func (c *conn) linger() {
	c.Out.Lock()
	written := c.Out.Empty()
	c.Out.Unlock()
	if written && c.HasPublished() {
		c.CloseWrite()
		c.DiscardInput(protocol.CloseTimeout)
	}
}

// closeChannels drops the blocked publishes, ends all channels and returns them.
func (c *conn) closeChannels() iter.Seq2[amqp.ChannelID, *protocol.Channel] {
	c.endStep()
	c.held.Drop(&c.Session, nil)
	c.blocked, c.recent = nil, nil
	c.flush()
	return c.CloseChannels()
}

// channel returns the channel with the given number; nil if the number is free.
func (c *conn) channel(id amqp.ChannelID) *channel {
	ch, _ := c.ChannelHandler(id).(*channel)
	return ch
}

// dropPartial discards all incomplete content.
func (c *conn) dropPartial() {
	for len(c.partial) > 0 {
		c.partial[0].dropContent()
	}
}

// end cleans up after the reader.
func (c *conn) end() {
	c.closeChannels()
	c.dropPartial()
	c.End(c.phase == draining) // the writer may still be writing connection.close-ok
}

// Abort implements protocol.Handler.
func (c *conn) Abort() {
	if c.batch != nil {
		c.commit(nil) // the batch has reserved memory; its error could only end the connection
	}
	c.end()
}

// Disconnect implements protocol.Handler.
func (c *conn) Disconnect(reason string) { c.fail(amqp.Errorf(amqp.ConnectionForced, "%s", reason)) }

// Shutdown implements transport.Handler.
func (c *conn) Shutdown() {
	c.Interrupt(func() {
		c.fail(protocol.ShutdownError())
		c.closingDrain.shorten(c)
	})
}
