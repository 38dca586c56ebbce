package rabbitstream

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/budget"
	"github.com/warrenmq/warren/internal/logging"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/socket"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue/stream"
)

// A conn is the stream protocol's state of one client connection.
type conn struct {
	*transport.Conn
	srv  *Server       // immutable
	wake chan struct{} // capacity 1: tells a paused reader to look again

	// set by the handshake, immutable after
	name       string // "remote -> local"
	secure     bool
	properties wire.Properties
	user       *auth.Session
	vhost      *broker.VHost
	frameMax   int           // bytes
	heartbeat  time.Duration // 0: none
	numbers    *stats.Member // nil before a vhost is open

	// owned by the reader
	phase       phase
	command     wire.Command // the one being handled
	sender      *broker.Sender
	enveloper   stream.CommandEncoder
	ids         []idRange // scratch
	uses        map[*broker.Queue]*use
	updates     map[uint32]update // unanswered ConsumerUpdates, by correlation id
	correlation uint32            // of the next ConsumerUpdate
	held        held
	memory      budget.Reservation // for the connection, its publishers and subscriptions
	lost        string             // why the connection ended, for the log; "" after an orderly close

	// Out guards the fields below. Only the reader changes the maps, so it may read them without the lock.

	publishers     map[uint8]*publisher
	subscriptions  map[uint8]*subscription
	deliverVersion uint16
	unconfirmed    int  // entries of all publishers
	throttled      bool // unconfirmed has reached Options.Credits, and has not fallen enough since
	counts         counts
	owing          bool // the connection is leaving, and the client has not got all its answers

	// atomics
	reported atomic.Bool // the collector has been notified that the numbers have changed
	timed    atomic.Bool // the reader has something to check at the next sweep
	holding  atomic.Bool // publishes are held until the end of an alarm
}

// A phase is a stage in the life of a connection. The first ones are named after the command that comes next.
type phase uint8

const (
	peerProperties phase = iota
	saslHandshake
	saslAuthenticate
	tuning // Tune or Open
	opening
	open
	leaving // all input is ignored until the client has its output and disconnects: see linger
	closing // Close was sent; everything but the response is ignored
	closed
)

const (
	// initialFrameMax is the largest frame before Open, in bytes, as in RabbitMQ 4.
	initialFrameMax = 8 << 10
	// closeTimeout is how long a client may take to answer Close, or to read its last output.
	closeTimeout = 5 * time.Second
)

// hungUp is the reason logged when a client disconnects without Close.
const hungUp = "client unexpectedly closed TCP connection"

// Serve implements transport.Handler.
func (c *conn) Serve() {
	for c.phase != closed {
		if c.paused() {
			c.pause()
		} else if c.read() == transport.ErrIdle {
			return
		}
		c.takeFrames()
		c.flush()
		if c.phase != closed {
			c.Out.WaitRoom()
		}
	}
	c.end()
}

// Start implements transport.Handler.
func (c *conn) Start(err error) {
	c.name, c.secure = c.Remote.String()+" -> "+c.Local.String(), c.TLS() != nil
	if err != nil {
		c.lose(err)
		c.end()
	}
}

// read reads once from the socket, or runs pending interrupts.
func (c *conn) read() error {
	read := c.Read
	if c.phase == open {
		read = c.ReadOrPark
	}
	n, err := read()
	switch {
	case n > len(heartbeat):
		c.active()
	case n > 0 || err == transport.ErrIdle:
	case errors.Is(err, os.ErrDeadlineExceeded) && c.Interrupted():
		c.RunInterrupts()
	default:
		c.lose(err)
	}
	return err
}

// lose ends the connection after an error of its socket.
func (c *conn) lose(err error) {
	switch {
	case c.phase > open:
	case c.MissedHeartbeats():
		c.lost = fmt.Sprintf("missed heartbeats from client, timeout: %ds", c.heartbeat/time.Second)
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.lost = "handshake timeout"
	case !transport.IsDisconnect(err) && !errors.Is(err, net.ErrClosed): // closed by the writer: the client is gone
		c.lost = err.Error()
	case c.phase > peerProperties: // else it is a load balancer's check of the port
		c.lost = hungUp
	}
	c.phase = closed
}

// paused reports whether the client must not be read now, because it has published too much.
func (c *conn) paused() bool {
	if c.phase != open {
		return false
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	return (c.throttled || c.heldFull()) && !c.Out.Dead()
}

// pause waits until the reason for a pause may have ended.
func (c *conn) pause() {
	c.timed.Store(true) // nothing else reports a dead outbox
	<-c.wake
	c.RunInterrupts()
	c.MarkAlive()
}

// poke schedules f to run on the reader, unless the connection is ending by then. Any goroutine may call it.
func (c *conn) poke(f func()) {
	c.Interrupt(func() {
		if c.phase <= open {
			f()
		}
	})
	c.rouse()
}

// rouse ends a pause. Any goroutine may call it.
func (c *conn) rouse() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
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
	return c.frameMax
}

// tooLarge ends the connection because of a frame that is not read. The client's response to Close lies behind it, so
// all input is discarded until the client hangs up: closing the socket at once could destroy the Close on its way.
func (c *conn) tooLarge(size uint32) {
	c.fail(wire.FrameTooLarge, "frame too large", fmt.Sprintf("frame of %d bytes, limit %d", size, c.frameLimit()))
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
		c.hangUp(reason + ": " + detail)
	case c.phase == open:
		c.lost, c.phase = reason+": "+detail, closing
		c.release()
		c.CloseIn(closeTimeout)
		c.send(wire.Begin(nil, wire.Close).U32(1).Code(c.counted(code)).Text(reason))
	}
}

// flush submits the collected events. It must be called before the read buffer is filled again.
func (c *conn) flush() {
	if c.sender != nil {
		c.sender.Flush()
	}
}

// send sends a frame that was begun in a nil buffer. It does not block.
func (c *conn) send(f wire.Frame) {
	c.Out.Lock()
	c.Out.Prepare()
	c.Out.Buf = append(c.Out.Buf, f.End()...)
	c.Out.Unlock()
	c.Out.Flush()
}

// release ends the connection's use of streams. Submitted messages are still stored.
func (c *conn) release() {
	socket.WakeMonitor()
	c.flush()
	c.dropHeld()
	for _, u := range c.uses {
		c.drop(u)
	}
}

// end cleans up after the reader.
func (c *conn) end() {
	if c.user != nil {
		c.user.OnExpiry(nil)
	}
	c.release()
	c.memory.Resize(0)
	c.Socket().SetWriteDeadline(time.Now().Add(closeTimeout))
	c.End(true)
	c.srv.opt.Broker.CloseClient(c)
	switch {
	case c.lost == "" && c.numbers != nil:
		c.say(slog.LevelInfo, "stream connection closed")
	case c.lost != "" && c.ShouldLog(c.lost):
		c.say(slog.LevelWarn, "stream connection lost", "reason", logging.Clean(c.lost))
	}
}

// say logs a message with the connection's attributes.
func (c *conn) say(level slog.Level, msg string, args ...any) {
	about := []any{"connection", c.name}
	if name, ok := c.properties.Lookup("connection_name"); ok {
		about = append(about, "name", logging.Clean(name))
	}
	if c.user != nil {
		about = append(about, "user", logging.Clean(c.user.UserName))
	}
	if c.vhost != nil {
		about = append(about, "vhost", logging.Clean(c.vhost.Name))
	}
	c.srv.log.Log(context.Background(), level, msg, append(about, args...)...)
}

// access returns the user's access to the connection's vhost.
func (c *conn) access() broker.Access { return broker.Access{VHost: c.vhost, User: c.user, Owner: c} }

// AppendDeferred implements transport.Handler. No output is deferred.
func (*conn) AppendDeferred() {}

// Sweep implements transport.Handler.
func (c *conn) Sweep(now time.Time) {
	if c.timed.Swap(false) {
		c.poke(func() {
			c.releaseHeld()
			c.checkMoves(now)
			c.checkUpdates(now)
		})
	}
}
