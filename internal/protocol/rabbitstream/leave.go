package rabbitstream

import (
	"log/slog"

	"github.com/warrenmq/warren/internal/logging"
)

// Shutdown implements transport.Handler.
func (c *conn) Shutdown() { c.Close("shutdown") }

// Close implements broker.Client. As in RabbitMQ the client just loses its socket: after a Close it would not
// reconnect.
func (c *conn) Close(reason string) {
	c.Interrupt(func() { c.leave(reason) })
	c.rouse()
	if !c.Closing() {
		c.CloseIn(closeTimeout) // a reader that waits for a stream does not run the interrupt
	}
}

// leave ends the connection for a reason of the node's. A client repeats its unconfirmed messages when it has
// reconnected, so those that were submitted are answered first, and later ones are ignored.
func (c *conn) leave(reason string) {
	if c.phase == open {
		c.say(slog.LevelInfo, "forced close of a stream connection", "reason", logging.Clean(reason))
	}
	switch {
	case c.phase == leaving:
	case c.phase != open || len(c.publishers) == 0:
		c.phase = closed
	default:
		c.flush()
		for _, s := range c.subscriptions {
			s.stop()
		}
		c.linger()
	}
}

// hangUp ends the connection after the output so far. why is for the log.
func (c *conn) hangUp(why string) {
	c.lost = why
	c.release()
	c.srv.opt.Broker.CloseClient(c) // its next connection may come before this one's socket is closed
	c.linger()
}

// linger ends the connection when the client has read everything. Clients go on sending, credit above all, and a socket
// that is closed before that input is read resets the connection, which destroys the output on its way.
func (c *conn) linger() {
	c.phase = leaving
	if !c.Closing() {
		c.CloseIn(closeTimeout)
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	c.owing = true
	c.checkOwing()
}

// checkOwing ends the output of a connection that is leaving, once its last answer is written. The client then hangs
// up. c.Out is locked.
func (c *conn) checkOwing() {
	if c.owing && c.unconfirmed == 0 && c.Out.Empty() {
		c.owing = false
		c.Interrupt(c.CloseWrite)
	}
}
