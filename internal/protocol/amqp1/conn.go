package amqp1

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/transport"
)

// A conn is the AMQP 1.0 state of one client connection.
type conn struct {
	protocol.Session
	srv     *Server // immutable
	sendMax int     // bytes of the largest frame to the client; immutable after the handshake

	// owned by the reader
	phase             phase
	sessions          map[uint16]*session     // by channel
	recent            *session                // of the last frame
	transactions      map[uint64]*transaction // by id
	lastTransaction   uint64
	endedTransactions int // see protocol.Compacted
	incomplete        incomplete
	held              heldDeliveries
	browsers          *browsers // nil until a link browses
	scratch           []byte    // for the address and the content header of a publish
	originHeader      []byte    // see containerHeader

	// guarded by Out
	stalledBytes  int64 // of all sessions, see window.go
	windowsClosed bool  // a session has reported a closed window because of stalledBytes
}

// A phase is a stage in the life of a connection.
type phase uint8

const (
	opening phase = iota
	open
	closing // the broker has sent close; everything but the answer is ignored
	closed
)

// Serve implements transport.Handler.
func (c *conn) Serve() {
	var err error
	if c.phase != opening {
		err = c.Receive() // parking has interrupted a read
	} else if !c.handshake() {
		c.phase = closed
	}
	for err == nil && c.phase != closed {
		c.takeFrames()
		c.FlushAnswers()
		if c.phase != closed {
			c.Out.WaitRoom()
			err = c.Receive()
		}
	}
	if err == transport.ErrIdle {
		c.scratch = nil
		return
	}
	c.end(err == nil)
}

// Abort implements protocol.Handler.
func (c *conn) Abort() { c.end(false) }

// end cleans up after the reader. orderly is false if the client is gone.
func (c *conn) end(orderly bool) {
	c.endSessions(orderly)
	c.FlushAnswers()
	c.End(orderly)
}

// takeFrames handles the frames that have arrived.
func (c *conn) takeFrames() {
	for c.resumeEnd() && c.phase != closed {
		f, ok, err := amqp10.NextFrame(&c.In, c.FrameMax)
		if err != nil {
			c.fail(faultf(framingError, "%v", err))
			c.FlushAnswers()
			c.DiscardInput(time.Second)
			c.phase = closed
		}
		if !ok {
			break
		}
		if err := c.frame(f); err != nil {
			c.fail(err)
		}
	}
	if err := c.checkIncomplete(); err != nil {
		c.fail(err)
	}
}

// frame handles one frame. An error ends the connection.
func (c *conn) frame(f amqp10.Frame) error {
	typ := amqp10.Raw(f.Body).Type()
	switch {
	case c.phase != open:
		if typ == amqp10.TypeClose {
			c.phase = closed
		}
		return nil
	case f.Type != amqp10.FrameAMQP:
		return faultf(framingError, "a frame has the type %d", f.Type)
	case len(f.Body) == 0:
		return nil
	case typ == amqp10.TypeClose:
		return c.close(f.Body)
	case typ == amqp10.TypeBegin:
		return c.begin(f.Channel, f.Body)
	case typ == amqp10.TypeOpen:
		return faultf(illegalState, "the connection is open already")
	case typ < amqp10.TypeOpen || typ > amqp10.TypeClose:
		return faultf(decodeError, "a frame begins with the descriptor %#x, which is no performative", uint64(typ))
	}
	s := c.recent
	if s == nil || s.channel != f.Channel {
		s = c.sessions[f.Channel]
		if s == nil {
			return faultf(illegalState, "channel %d has no session", f.Channel)
		}
		c.recent = s
	}
	if err := s.frame(typ, f.Body); err != nil {
		return faultf(decodeError, "%v", err)
	}
	return nil
}

// close handles the client's close.
func (c *conn) close(body []byte) error {
	var p amqp10.Close
	if _, err := p.Decode(body); err != nil {
		return faultf(decodeError, "%v", err)
	}
	var reason amqp10.Error
	if _, err := reason.Decode(p.Error); err == nil {
		c.SetCloseCause(faultf(reason.Condition, "closed by the client: %s", reason.Description))
	}
	orderly := p.Error == nil
	c.afterHeld(func() {
		c.endSessions(orderly)
		c.Unregister()
		c.send(0, &amqp10.Close{})
		c.phase = closed
	})
	return nil
}

// fail ends the connection with a close. All input from the client is ignored until it answers.
func (c *conn) fail(err error) {
	if c.phase >= closing {
		return
	}
	c.SetCloseCause(faultOf(err))
	c.endSessions(false)
	c.phase = closing
	c.CloseIn(protocol.CloseTimeout)
	c.send(0, &amqp10.Close{Error: c.encodeFault(err)})
}

// endSessions ends all sessions without frames. Unless orderly is true, their unsettled deliveries count as failed.
func (c *conn) endSessions(orderly bool) {
	socket.WakeMonitor() // requeuing may take long
	c.dropHeld(nil)
	c.held.then = nil
	for _, t := range c.transactions {
		c.rollback(t)
	}
	for _, s := range c.sessions {
		if orderly {
			s.Deliveries.EndWithoutFault()
		}
		s.forgetLinks()
	}
	c.sessions, c.recent = nil, nil
	c.CloseChannels()
}

// send appends a frame to the outbox. The frame is written with the next flush at the latest.
func (c *conn) send(channel uint16, performative amqp10.Composite) {
	c.Out.Lock()
	defer c.Out.Unlock()
	c.PrepareAnswer()
	c.Out.Buf = amqp10.AppendFrame(c.Out.Buf, amqp10.FrameAMQP, channel, performative)
}

// isGone reports whether nothing can be written to the client any more. Any goroutine may call it.
func (c *conn) isGone() bool {
	c.Out.Lock()
	defer c.Out.Unlock()
	return c.Out.Dead()
}

// Disconnect implements protocol.Handler.
func (c *conn) Disconnect(reason string) {
	if reason == auth.Expired {
		c.fail(faultf(unauthorized, "credential expired"))
	} else {
		c.fail(faultf(connectionForced, "Connection forced: %s", reason)) // as RabbitMQ words it
	}
}

// Shutdown implements transport.Handler.
func (c *conn) Shutdown() { c.Interrupt(func() { c.fail(protocol.ShutdownError()) }) }

// RevokeConsumer implements protocol.Handler.
func (c *conn) RevokeConsumer(consumer *protocol.Consumer, refusal *amqp.Error) {
	consumer.Data.(*link).fail(refusal)
}
