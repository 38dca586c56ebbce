package rabbitstream

import (
	"log/slog"

	"github.com/warrenmq/warren/internal/protocol"
)

// Disconnect implements protocol.Handler. As in RabbitMQ the client just loses its socket: after a Close it would not
// reconnect. A client repeats its unconfirmed messages when it has reconnected, so the submitted messages are answered
// first, and later ones are ignored.
func (c *conn) Disconnect(reason string) {
	if c.phase == open {
		c.Log(slog.LevelInfo, "forced close of a stream connection", "reason", reason)
	}
	switch {
	case c.phase == draining:
	case c.phase != open || len(c.publishers) == 0:
		c.phase = closed
	default:
		c.Flush()
		for _, s := range c.subscriptions {
			s.stop()
		}
		c.linger()
	}
}

// hangUp ends the connection after the output so far. cause is for the log; nil means an orderly close.
func (c *conn) hangUp(cause error) {
	c.SetCloseCause(cause)
	c.release()
	c.Unregister() // the client's next connection may come before this one's socket is closed
	c.linger()
}

// linger ends the connection when the client has read everything. Clients go on sending, credit above all, and a socket
// that is closed before that input is read resets the connection, which destroys the output on its way.
func (c *conn) linger() {
	c.phase = draining
	if !c.Closing() {
		c.CloseIn(protocol.CloseTimeout)
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	c.answersPending = true
	c.closeWriteIfAnswered()
}

// closeWriteIfAnswered ends the output of a connection that is draining, once its last answer is written. The client
// then hangs up. c.Out is locked.
func (c *conn) closeWriteIfAnswered() {
	if c.answersPending && c.unconfirmed == 0 && c.Out.Empty() {
		c.answersPending = false
		c.Interrupt(c.CloseWrite)
	}
}
