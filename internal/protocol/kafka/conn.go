package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/transport"
)

// A conn is the Kafka state of one client connection.
type conn struct {
	protocol.Session
	srv *Server // immutable

	// owned by the reader
	phase       phase
	gone        bool   // nothing can be read any more
	transient   bool   // see turnAway
	header      header // of the request being handled
	login       login
	topics      topicCache
	producer    producer
	fetchers    fetchers
	share       *shareSession // nil if there is none
	charge      charge
	unprobed    int  // bytes unpacked since awaitTurn has looked for the client
	hungUp      bool // awaitTurn has missed the client
	afterHangUp int  // bytes unpacked since then

	offeredID atomic.Pointer[string] // for the next join, see joinGroup
	replies   replies                // guarded by Out
	served    atomic.Bool            // a request other than ApiVersions has had its response
}

// A phase is a stage in the life of a connection.
type phase uint8

const (
	opening phase = iota // before the login
	open
	closing // no request is handled any more
)

var be = binary.BigEndian

// sizeBytes is the size of the length that precedes each request and response.
const sizeBytes = 4

// Serve implements transport.Handler.
func (c *conn) Serve() {
	for c.phase != closing {
		switch err := c.Receive(); {
		case err == transport.ErrIdle:
			c.topics, c.producer.parts = topicCache{}, nil
			return
		case err == nil:
			c.takeRequests()
			c.flushSoon()
		case c.phase == opening && errors.Is(err, os.ErrDeadlineExceeded):
			c.logInWithoutSASL() // clients open connections that they use only later
		default:
			c.phase, c.gone = closing, true
		}
		if c.phase != closing {
			c.Out.WaitRoom()
		}
	}
	c.end()
}

// takeRequests handles the requests that have arrived.
func (c *conn) takeRequests() {
	const keyBytes = 2
	for c.phase != closing {
		head := c.In.Want(sizeBytes + keyBytes)
		if head == nil {
			return
		}
		size, key := int64(be.Uint32(head)), kmsg.Key(be.Uint16(head[sizeBytes:]))
		if !c.admits(key, size) {
			return
		}
		frame := c.In.Want(sizeBytes + int(size))
		if frame == nil {
			return
		}
		c.In.Skip(len(frame))
		c.Pace()
		c.handle(frame[sizeBytes:])
	}
}

// admits reports whether a request with a key and a size in bytes may be read, and otherwise closes the connection. A
// client that begins without SASL is logged in here, because its first request may be large.
func (c *conn) admits(key kmsg.Key, size int64) bool {
	a := apiOf(key)
	switch {
	case c.login.bareToken:
		a = apiOf(kmsg.SASLAuthenticate)
	case size == 'A'<<24|'M'<<16|'Q'<<8|'P':
		c.fail(errors.New("an AMQP client has connected to the port of Kafka's protocol"))
	case a == nil:
		c.fail(fmt.Errorf("unknown request %d", key))
	case c.login.mechanism != "" && key != kmsg.SASLAuthenticate:
		c.fail(fmt.Errorf("%s instead of SaslAuthenticate", key.Name()))
	case c.phase == opening && !a.beforeLogin:
		c.logInWithoutSASL()
	}
	if c.phase == closing {
		return false
	}
	if limit := c.srv.sizeLimit(a); size > limit {
		c.fail(fmt.Errorf("%s request of %d bytes, limit %d", a.key.Name(), size, limit))
	}
	return c.phase != closing
}

// awaitCluster waits for some seconds while the node is cut off from its cluster, and then closes the connection. Such
// a node knows neither the other nodes nor the leaders, so its responses would keep clients away from the working
// nodes. The result is false if the connection is closing.
func (c *conn) awaitCluster() bool {
	if c.CutOff() {
		c.Flush()
		if c.srv.service.Broker.AwaitRoutes() != nil {
			c.turnAway(errors.New("this node is cut off from its cluster"))
		}
		c.RunInterrupts()
	}
	return c.phase != closing
}

// fail closes the connection because of a fault, for which the protocol has no frame. cause is for the log.
func (c *conn) fail(cause error) {
	if c.phase != closing {
		c.SetCloseCause(cause)
		c.phase = closing
	}
}

// turnAway is fail for a cause that passes. Kafka refuses a client without SASL by closing the connection before the
// first response after ApiVersions, and franz-go then gives its records up. So such a connection is reset instead.
func (c *conn) turnAway(cause error) {
	c.transient = c.transient || c.phase != closing
	c.fail(cause)
}

// Abort implements protocol.Handler.
func (c *conn) Abort() {
	c.phase, c.gone = closing, true
	c.end()
}

// Disconnect implements protocol.Handler.
func (c *conn) Disconnect(reason string) {
	if c.phase == open {
		c.Log(slog.LevelInfo, "forced close of a Kafka connection", "reason", reason)
	}
	c.turnAway(nil)
}

// LogClosed implements protocol.Handler. The protocol has no other way to leave than to hang up.
func (c *conn) LogClosed(cause error) {
	if cause == protocol.ErrHungUp {
		cause = nil
	}
	c.Session.LogClosed(cause)
}

// end ends a closing connection. A client repeats its unanswered batches, so it first gets the answers that are near.
func (c *conn) end() {
	socket.WakeMonitor()
	c.flushNow()
	c.endShareSession()
	c.closeFetchers()
	for began := time.Now(); !c.gone && !c.answered(0) && time.Since(began) < protocol.CloseTimeout/2; {
		c.AwaitInterrupt()
		c.RunInterrupts()
	}
	c.dropReplies()
	c.Unregister()
	if c.transient && !c.served.Load() {
		c.Reset()
	} else if !c.gone {
		c.Linger(func() bool { return false })
	}
	c.End(true)
}

// wake ends a wait of the reader in await. Any goroutine may call it.
func (c *conn) wake() { c.Interrupt(func() {}) }

// streamContext returns the context for a request that asks streams.
func (c *conn) streamContext() (context.Context, context.CancelFunc) {
	ctx, cancel := c.srv.service.Broker.StreamContext()
	return fair.WithClient(ctx, c), cancel
}

var errAbandoned = errors.New("the client has hung up, so its requests that needed a turn are dropped")

// awaitTurn waits until a turn begins. The result is false if the connection is closing, which it does once grace bytes
// were unpacked for a client that is gone. The caller must not Flush before the turn is done, because Flush may wait.
func (c *conn) awaitTurn(turn fair.Turn, grace int) bool {
	const probeEvery = 2 * smallBatch // bytes
	ready := turn.Waits()
	for begun := ready == nil && c.unprobed < probeEvery; !begun && c.phase != closing; c.unprobed = 0 {
		begun = ready == nil || c.AwaitInterruptOr(ready)
		c.RunInterrupts()
		c.hungUp = c.hungUp || c.HungUp()
		if c.hungUp && c.afterHangUp >= grace {
			c.gone = true
			c.fail(errAbandoned)
		}
	}
	return c.phase != closing
}

// await waits until done returns true, and reports whether it has. It gives up at a deadline, unless that is zero, and
// when the connection is closing. done is called after each wake.
func (c *conn) await(deadline time.Time, done func() bool) bool {
	return c.awaitOrLeave(deadline, true, done)
}

// awaitOrLeave is await. Only with mayLeave does the connection close if the client hangs up meanwhile.
func (c *conn) awaitOrLeave(deadline time.Time, mayLeave bool, done func() bool) bool {
	if done() {
		return true
	}
	c.Flush()
	if !deadline.IsZero() {
		defer time.AfterFunc(time.Until(deadline), c.wake).Stop()
	}
	for probed := time.Now(); c.phase != closing; {
		now := time.Now()
		if !deadline.IsZero() && !now.Before(deadline) {
			return false
		}
		if mayLeave && now.Sub(probed) >= transport.SweepEvery {
			probed, c.gone = now, c.ProbeHangUp()
		}
		if c.gone {
			c.fail(nil)
			return false
		}
		c.AwaitInterrupt()
		c.RunInterrupts()
		if c.phase != closing && done() {
			return true
		}
	}
	return false
}
