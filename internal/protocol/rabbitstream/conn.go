package rabbitstream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue/stream"
)

// A conn is the stream protocol's state of one client connection.
type conn struct {
	protocol.Session
	srv *Server // immutable

	// owned by the reader
	phase       phase
	command     wire.Command // the one being handled
	encoder     stream.CommandEncoder
	ids         []idRange // scratch
	uses        map[*broker.Queue]*use
	updates     map[uint32]update // unanswered ConsumerUpdates, by correlation id
	correlation uint32            // of the next ConsumerUpdate
	held        protocol.Held[heldPublish]

	// Out guards the fields below. Only the reader changes the maps, so it may read them without the lock.

	publishers     map[uint8]*publisher
	subscriptions  map[uint8]*subscription
	deliverVersion uint16
	unconfirmed    int  // entries of all publishers
	throttled      bool // unconfirmed has reached Options.Credits, and has not fallen enough since
	answersPending bool // the connection is draining, and the client has not got all its answers

	sweepWanted atomic.Bool // the reader has something to check at the next sweep
}

// The broker and the management API find this interface by type assertions.
var _ connection.StreamClient = (*conn)(nil)

// A phase is a stage in the life of a connection. The first ones are named after the command that comes next.
type phase uint8

const (
	peerProperties phase = iota
	saslHandshake
	saslAuthenticate
	tuning // Tune or Open
	opening
	open
	draining // all input is ignored until the client has its output and disconnects: see linger
	closing  // Close was sent; everything but the response is ignored
	closed
)

// initialFrameMax is the largest frame before Open, in bytes, as in RabbitMQ 4.
const initialFrameMax = 8 << 10

// Serve implements transport.Handler.
func (c *conn) Serve() {
	for c.phase != closed {
		if c.read() == transport.ErrIdle {
			return
		}
		c.takeFrames()
		c.Flush()
		if c.phase != closed {
			c.Out.WaitRoom()
		}
	}
	c.release()
	c.End(true)
}

// Abort implements protocol.Handler.
func (c *conn) Abort() {
	c.phase = closed
	c.release()
	c.End(false)
}

// read reads once from the socket, or runs pending interrupts. It closes the connection after an error of the socket.
func (c *conn) read() error {
	err := c.Receive()
	if err != nil && err != transport.ErrIdle {
		c.phase = closed
	}
	return err
}

// ReadPaused implements protocol.Handler: a client with too many unconfirmed entries is not read either.
func (c *conn) ReadPaused() bool {
	if c.phase != open {
		return false
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	return (c.throttled || c.Session.ReadPaused()) && !c.Out.Dead()
}

// onReader schedules f to run on the reader, unless the connection is ending by then. Any goroutine may call it.
func (c *conn) onReader(f func()) {
	c.Interrupt(func() {
		if c.phase <= open {
			f()
		}
	})
}

// takeFrames handles the frames that have arrived.
func (c *conn) takeFrames() {
	for c.phase != closed {
		head := c.In.Want(wire.SizeBytes)
		if head == nil {
			return
		}
		size := binary.BigEndian.Uint32(head)
		if uint64(size) > uint64(c.frameLimit()) {
			c.tooLarge(size)
			return
		}
		frame := c.In.Want(wire.SizeBytes + int(size))
		if frame == nil {
			return
		}
		c.In.Skip(len(frame))
		c.handle(frame[wire.SizeBytes:])
	}
}

// frameLimit returns the size of the largest frame that the client may send now.
func (c *conn) frameLimit() int {
	if c.phase < open {
		return initialFrameMax
	}
	return c.FrameMax
}

// tooLarge ends the connection because of a frame that is not read. The client's response to Close lies behind it, so
// all input is discarded until the client hangs up: closing the socket at once could destroy the Close on its way.
func (c *conn) tooLarge(size uint32) {
	detail := fmt.Sprintf("frame of %d bytes, limit %d", size, c.frameLimit())
	if size == 'A'<<24|'M'<<16|'Q'<<8|'P' {
		detail = "an AMQP client has connected to the port of the stream protocol"
	}
	c.fail(wire.FrameTooLarge, "frame too large", detail)
	for c.phase != closed {
		c.In.Close()
		c.read()
	}
}

// fail ends the connection because of a fault of the client. Before Open the socket is closed without a word. detail
// is for the log.
func (c *conn) fail(code wire.Code, reason, detail string) {
	switch {
	case c.phase < open:
		c.hangUp(errors.New(reason + ": " + detail))
	case c.phase == open:
		c.SetCloseCause(errors.New(reason + ": " + detail))
		c.phase = closing
		c.release()
		c.CloseIn(protocol.CloseTimeout)
		c.send(wire.Begin(nil, wire.Close).U32(1).Code(c.counted(code)).Text(reason))
	}
}

// send sends a frame that was begun in a nil buffer. It does not block.
func (c *conn) send(f wire.Frame) { c.Send(f.End()) }

// release ends the connection's use of streams. Submitted messages are still stored.
func (c *conn) release() {
	socket.WakeMonitor()
	c.Flush()
	c.dropHeld()
	for _, u := range c.uses {
		c.drop(u)
	}
}

// Sweep implements transport.Handler. Only the reader sets sweepWanted, so a parked connection needs no further call.
func (c *conn) Sweep(now time.Time) (again bool) {
	if c.sweepWanted.Swap(false) {
		c.onReader(func() {
			c.checkMoves(now)
			c.checkUpdates(now)
		})
	}
	return false
}
