package stomp

import (
	"cmp"

	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/transport"
)

// A conn is the STOMP state of one client connection. It is also the handler of its only channel.
type conn struct {
	protocol.Session
	srv     *Server // immutable
	channel protocol.Channel

	// set by the login, immutable after
	version   version
	implicit  bool // the client has sent no CONNECT
	sessionID string

	// owned by the reader
	phase          phase
	decoder        decoder
	scratch        []byte // for the address and the content header of a message
	published      uint64 // number of the last message that waits for a confirm, or has got one
	subscriptions  subscriptions
	transactions   transactions
	held           protocol.Held[[]byte] // encoded frames
	disconnectHeld bool                  // the last of them is DISCONNECT, so further input is ignored
	farewell       *farewell             // nil until the connection is closing

	receipts receipts // guarded by Out
}

// A phase is a stage in the life of a connection.
type phase uint8

const (
	opening phase = iota
	open
	closing // no frame is handled any more: see conn.end
)

// Serve implements transport.Handler.
func (c *conn) Serve() {
	for c.phase != closing {
		if err := c.Receive(); err == transport.ErrIdle {
			c.shrink()
			return
		} else if err != nil {
			c.hangUp(err)
			break
		}
		c.takeFrames()
		c.FlushAnswers()
		if c.phase != closing {
			c.Out.WaitRoom()
		}
	}
	c.end()
}

// shrink releases the buffers of an idle connection.
func (c *conn) shrink() {
	c.scratch = nil
	c.decoder.shrink()
	c.Out.Lock()
	defer c.Out.Unlock()
	c.receipts.shrink(0)
}

// takeFrames handles the frames that have arrived.
func (c *conn) takeFrames() {
	for c.phase != closing && !c.disconnectHeld && c.In.Len() > 0 {
		data := c.In.Peek(c.In.Len())
		if n := lineEnds(data); n > 0 {
			c.In.Skip(n)
			continue
		}
		if c.phase == opening && c.lacksConnect(data) {
			continue
		}
		f := &c.decoder.frame
		complete, err := c.decoder.decode(data)
		if err != nil {
			c.failFrame(f, err)
			return
		}
		if !complete {
			c.In.Want(cmp.Or(c.decoder.size, 2*len(data))) // a buffer that doubles moves each byte only a few times
			return
		}
		c.In.Want(len(f.encoded))
		c.In.Skip(len(f.encoded))
		c.take(f)
	}
	if c.disconnectHeld {
		c.In.Skip(c.In.Len())
	}
}

// take handles a frame, or holds it.
func (c *conn) take(f *frame) {
	var err error
	if c.held.Len() > 0 {
		err = c.overtake(f)
	} else {
		err = c.handle(f)
	}
	if err == protocol.ErrHold {
		c.hold(f)
	} else if err != nil {
		c.failFrame(f, err)
	}
}

// handle handles a frame, and sees to its receipt. After protocol.ErrHold the frame can be handled again. Any other
// error ends the connection.
func (c *conn) handle(f *frame) (err error) {
	switch f.command {
	case "SEND":
		return c.send(f)
	case "SUBSCRIBE":
		return c.subscribe(f)
	case "CONNECT", "STOMP":
		return c.connect(f)
	case "DISCONNECT":
		c.disconnect(f)
		return nil
	case "ACK", "NACK":
		err = c.acknowledge(f)
	case "UNSUBSCRIBE":
		err = c.unsubscribe(f)
	case "BEGIN":
		err = c.begin(f)
	case "COMMIT":
		err = c.commit(f)
	case "ABORT":
		err = c.abort(f)
	default:
		return faultf(badCommand, "%s is no command of a STOMP client", quote(f.command))
	}
	if id, ok := f.lookup("receipt"); ok && err == nil {
		c.Flush() // another connection that acts on the receipt must come after the effect
		c.answer(id, false)
	}
	return err
}

// ReadPaused implements protocol.Handler.
func (c *conn) ReadPaused() bool {
	return c.Session.ReadPaused() || c.disconnectHeld && c.CloseWaits() || c.receiptsFull()
}
