package amqp091

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/budget"
	"github.com/warrenmq/warren/internal/socket"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue"
)

// A conn is the AMQP 0-9-1 state of one client connection.
type conn struct {
	*transport.Conn
	srv *Server // immutable

	// set by the handshake, immutable after
	name       string // "remote -> local"
	user       *auth.Session
	vhost      *broker.VHost
	frameMax   int           // bytes; 0: no limit
	channelMax int           // 0: no limit
	heartbeat  time.Duration // 0: none
	properties amqp.Table
	numbers    *stats.Member // nil before a vhost is open
	canCancel  bool          // the client accepts basic.cancel
	canBlock   bool          // the client accepts connection.blocked

	// owned by the reader
	sender        *broker.Sender // nil until ownSender is called
	recent        *channel       // channel of the last frame
	partial       []*channel     // channels with incomplete content
	pinned        int            // bytes of memory for the content of partial, as of the last pin
	unpin         []pinned       // messages to unpin after the next flush
	publishers    []*channel     // channels that have published since the last flush
	freed         []*channel     // channels with newly freed slots in the shared prefetch, and waiting queues
	lively        bool           // the last read brought more than a heartbeat
	monitored     bool           // a method of the last read has woken the runtime's monitor
	batch         *batch         // nil while no change waits
	phase         phase
	held          *blockedPublishes // frames that wait for the end of an alarm; nil if there are none
	closingDrain  *closingDrain     // handles input after the client's connection.close; nil before that
	blockedReason string            // reason in the last connection.blocked; "" if unblocked
	faulty        amqp.ChannelID    // channel of the frame that ended the connection
	introduced    bool              // the "accepting" line has been logged
	lost          string            // why the connection was lost, for the log; "" if it was not

	// Out guards the fields below. Only the reader changes the first two, so it may read them without the lock.

	channels  map[amqp.ChannelID]*channel
	exclusive queueSet
	closed    counts     // counts of the channels that have closed
	dirty     []*channel // channels with confirms that are due
	cancels   []byte     // encoded basic.cancel methods, see holdCancels; nil if not holding
	leaving   bool       // all channels are ending: messages that one requeues must not go to the next

	memory budget.Reservation // for the connection, its channels, their consumers and transactions

	// atomics
	reported  atomic.Bool // the collector has been notified that the numbers have changed
	published atomic.Bool
	parked    atomic.Bool // frames are held until the end of an alarm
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

// closeTimeout is how long a client may take to answer connection.close, or to read the answer to its own.
const closeTimeout = 5 * time.Second

// Serve implements transport.Handler.
func (c *conn) Serve() {
	if !c.resume() {
		c.end()
	}
}

// resume starts the connection, or goes on after parking, and returns as run does. A rest interrupts a read, so that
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
		c.flush()
		if err != nil {
			c.fail(err)
			if e := (*amqp.Error)(nil); errors.As(err, &e) && e.Code == amqp.FrameError {
				c.discardInput(time.Second)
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
		if c.lively {
			c.active()
		}
		c.pin()
		if err := c.checkPinned(); err != nil {
			c.fail(err)
			c.dropPartial()
			c.pin()
		}
		c.Out.WaitRoom()
		if c.full() {
			c.waitUnblocked()
		} else if err := c.fill(); err != nil {
			return err == transport.ErrIdle
		}
	}
	return false
}

// takeFrames handles the frames that have arrived. An error ends the connection.
func (c *conn) takeFrames() error {
	for c.phase != closed {
		f, ok, err := amqp.NextFrame(&c.In, c.frameMax)
		if !ok && c.batch != nil {
			if err := c.commit(nil); err != nil {
				return err
			}
			continue
		}
		if err != nil || !ok {
			return err
		}
		if c.held != nil && c.held.takes(c, f) {
			continue
		}
		if err := c.frame(f); err != nil {
			c.faulty = f.Channel
			return err
		}
	}
	return nil
}

// flush registers publishes in their confirm windows, submits the collected events, and unpins the messages.
func (c *conn) flush() {
	for i, ch := range c.publishers {
		ch.flush()
		c.publishers[i] = nil
	}
	c.publishers = c.publishers[:0]
	c.sharePlaces()
	if c.sender != nil {
		c.sender.Flush()
	}
	for i, p := range c.unpin {
		p.msg.Unpin(p.held)
		c.unpin[i] = pinned{}
	}
	c.unpin = c.unpin[:0]
}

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

// fill reads once from the socket, or runs pending interrupts. An error other than transport.ErrIdle ends the
// connection.
func (c *conn) fill() error {
	n, err := c.ReadOrPark()
	c.lively, c.monitored = lively(n), false
	switch {
	case n > 0:
		return nil
	case err == transport.ErrIdle:
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.poked()
		return nil
	case c.phase == open:
		socket.WakeMonitor() // requeuing its deliveries may take long
		c.lost = hungUp
	case c.phase == draining && errors.Is(err, net.ErrClosed):
		c.closingDrain.cutOff = c.Silence() < 2*transport.SweepEvery // it was still sending
	}
	return err
}

// interrupted runs pending interrupts and submits their effects.
func (c *conn) poked() {
	c.RunInterrupts()
	c.flush()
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
	c.CloseIn(closeTimeout)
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
	if written && c.published.Load() {
		c.CloseWrite()
		c.discardInput(closeTimeout)
	}
}

// discardInput discards input until the client closes the socket, for at most d.
func (c *conn) discardInput(d time.Duration) {
	c.ReadFor(d)
	for {
		c.In.Close()
		n, err := c.Read()
		if n <= 0 || err != nil {
			return
		}
	}
}

// closeChannels ends all channels and returns them. It also abandons the connection's exclusive queues.
func (c *conn) closeChannels() map[amqp.ChannelID]*channel {
	c.drop()
	c.flush()
	c.Out.Lock()
	c.leaving = true
	c.Out.Unlock()
	for _, ch := range c.channels {
		ch.end()
	}
	if n := len(c.channels); n > 0 {
		c.srv.channels.Add(-int64(n))
		c.srv.opt.Broker.CloseChannels(c.user.UserName, n)
	}
	c.Out.Lock()
	ended := c.channels
	exclusive := c.exclusive.queues
	c.channels, c.exclusive = nil, queueSet{}
	var past []*stats.Member
	for _, ch := range ended {
		c.closed.add(&ch.counts)
		past = append(past, ch.numbers)
	}
	c.Out.Unlock()
	for _, m := range past {
		c.forgetNumbers(m)
	}
	c.recent = nil
	if len(exclusive) > 0 {
		c.srv.opt.Broker.Abandon(slices.Collect(maps.Keys(exclusive)))
	}
	return ended
}

// dropPartial discards all incomplete content.
func (c *conn) dropPartial() {
	for len(c.partial) > 0 {
		c.partial[0].dropContent()
	}
}

// end cleans up after the reader.
func (c *conn) end() {
	if c.user != nil {
		c.user.OnExpiry(nil)
	}
	c.closeChannels()
	c.dropPartial()
	c.Out.Lock()
	c.memory.Resize(0)
	c.Out.Unlock()
	c.End(c.phase == draining) // the writer may still be writing connection.close-ok
	c.srv.opt.Broker.CloseClient(c)
	lost := c.closingDrain.end(c)
	switch {
	case c.MissedHeartbeats():
		why := fmt.Sprintf("missed heartbeats from client, timeout: %ds", c.heartbeat/time.Second)
		c.logClosed(slog.LevelError, why)
	case c.lost == hungUp:
		c.logClosed(slog.LevelWarn, c.lost)
	case c.lost != "":
		c.logClosed(slog.LevelError, c.lost)
	case lost != "":
		c.logClosed(slog.LevelWarn, lost)
	default:
		c.logClosed(slog.LevelInfo, "")
	}
	// The sender refers to queues, and exclusive queues refer to their connection. Without this, each ended connection
	// could keep the previous one in memory.
	c.sender = nil
}

// add collects an event for a queue.
func (c *conn) add(q *queue.Queue, ev queue.Event) { c.ownSender().Add(q, ev) }

// ownSender returns the connection's Sender. It is made on first use, because it has most of a kilobyte.
func (c *conn) ownSender() *broker.Sender {
	if c.sender == nil {
		c.sender = broker.NewSender(c.access(), c)
		c.sender.Stop = c.ShuttingDown()
		c.sender.Forwards = isLink(c.properties)
	}
	return c.sender
}

// isLink reports whether the client is a shovel, a federation link or a migration of Warren. Any client may claim that,
// and gains nothing by it.
func isLink(client amqp.Table) bool {
	product, _ := client.Lookup("product")
	return product == "Warren"
}

// access returns the user's access to the connection's vhost.
func (c *conn) access() broker.Access { return broker.Access{VHost: c.vhost, User: c.user, Owner: c} }
