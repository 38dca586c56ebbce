package amqp1

import (
	"bytes"

	"github.com/warrenmq/warren/internal/protocol"
)

// During an alarm, over a rate, and while the node does not know the routes, the client's publishes are held in their
// order, and its senders get no new credit. An alarm also takes their credit back. Everything else goes on:
// settlements, requests to the management node, the discharge of a transaction that has no held message, and a decision
// on transactional messages if nothing is held.

// heldDeliveries is the state of a connection whose publishes wait. The reader owns it.
type heldDeliveries struct {
	protocol.Held[*delivery]
	creditDue bool   // a link has been denied the renewal of its credit
	then      func() // ends a session or the connection after CloseWaits. No frame is handled meanwhile
}

// hold appends a copy of a delivery to the held deliveries.
func (c *conn) hold(d *delivery) {
	kept := *d
	kept.payload, kept.wasHeld = bytes.Clone(d.payload), true
	c.held.Add(&c.Session, &kept, len(kept.payload))
}

// holds reports whether a message of the transaction is held.
func (c *conn) holds(transaction uint64) bool {
	for d := range c.held.All {
		if d.transaction == transaction {
			return true
		}
	}
	return false
}

// AlarmsChanged implements protocol.Handler.
func (c *conn) AlarmsChanged(reason string) {
	if reason != "" {
		c.eachSender((*link).revoke)
	}
}

// RetryHeld implements protocol.Handler.
func (c *conn) RetryHeld() {
	c.held.Retry(&c.Session, c.tryTake)
	if c.held.Len() == 0 {
		c.grantDue()
	}
}

// grantDue renews the credit that has been denied.
func (c *conn) grantDue() {
	if !c.held.creditDue {
		return
	}
	c.held.creditDue = false
	c.eachSender(func(l *link) {
		if l.in.limit-l.in.count <= senderCredit/2 {
			l.grant()
		}
	})
}

// eachSender calls f for each link on which the client sends.
func (c *conn) eachSender(f func(*link)) {
	for _, s := range c.sessions {
		for _, l := range s.links {
			if l.in != nil {
				f(l)
			}
		}
	}
}

// afterHeld calls end now, or when the held deliveries are published. A client that sends settled messages and leaves
// would lose them otherwise.
func (c *conn) afterHeld(end func()) {
	c.held.then = end
	c.resumeEnd()
}

// resumeEnd calls the function of afterHeld if it is due, and reports whether frames may be handled.
func (c *conn) resumeEnd() bool {
	if end := c.held.then; end != nil && !c.CloseWaits() {
		c.held.then = nil
		end()
	}
	return c.held.then == nil
}

// ReadPaused implements protocol.Handler.
func (c *conn) ReadPaused() bool { return c.Session.ReadPaused() || c.held.then != nil }

// dropHeld drops the held deliveries of a session that ends; of all sessions if s is nil.
func (c *conn) dropHeld(s *session) {
	c.held.Drop(&c.Session, func(d *delivery) bool {
		ends := s == nil || d.link.session == s
		if ends {
			c.doom(d.transaction, faultf(illegalState, "a session has ended while its messages were held"))
		}
		return ends
	})
}
