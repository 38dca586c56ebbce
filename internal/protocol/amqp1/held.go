package amqp1

import (
	"bytes"
	"log/slog"
	"slices"

	"github.com/warrenmq/warren/internal/protocol"
)

// During an alarm, over a rate, and while the node does not know the routes, the client's publishes are held in their
// order, and its senders get no new credit. An alarm also takes their credit back. Everything else goes on:
// settlements, requests to the management node, the discharge of a transaction that has no held message, and a decision
// on transactional messages if nothing is held.

// heldDeliveries is the state of a connection whose publishes wait. The reader owns it.
type heldDeliveries struct {
	deliveries []delivery
	creditDue  bool   // a link has been denied the renewal of its credit
	then       func() // ends a session or the connection when the deliveries are gone. No frame is handled meanwhile
	movedAt    uint32 // Seconds when then was set, or when a delivery was last taken
}

// heldOverhead is the approximate memory of a held delivery without its payload, in bytes.
const heldOverhead = 96

// hold appends a copy of a delivery to the held deliveries.
func (c *conn) hold(d *delivery) {
	if len(c.held.deliveries) == 0 && c.Blocked() != "" { // AlarmsChanged is not called before a first publish
		c.eachSender((*link).revoke)
	}
	kept := *d
	kept.payload, kept.wasHeld = bytes.Clone(d.payload), true
	c.held.deliveries = append(c.held.deliveries, kept)
	c.ChargeHeld(heldOverhead + len(kept.payload))
}

// holds reports whether a message of the transaction is held.
func (c *conn) holds(transaction uint64) bool {
	return slices.ContainsFunc(c.held.deliveries, func(d delivery) bool { return d.transaction == transaction })
}

// AlarmsChanged implements protocol.Handler. The end of a pause for a rate calls it too.
func (c *conn) AlarmsChanged(reason string) {
	if reason != "" {
		c.eachSender((*link).revoke)
	}
	h := &c.held
	for len(h.deliveries) > 0 {
		// The delivery leaves the list first: the end of its session would release its charge a second time.
		all := h.deliveries
		d := all[0]
		all[0], h.deliveries = delivery{}, all[1:]
		if !c.tryTake(&d) {
			all[0], h.deliveries = d, all // nothing has happened
			break
		}
		c.ChargeHeld(-heldOverhead - len(d.payload))
		h.movedAt = c.Seconds()
	}
	stuck := reason != "" || c.Seconds()-h.movedAt > protocol.HeldCloseTimeout
	if then := h.then; then != nil && (len(h.deliveries) == 0 || stuck) {
		h.then = nil
		then()
	}
	if len(h.deliveries) == 0 && reason == "" {
		h.deliveries = nil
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

// afterHeld calls end when the held deliveries are published. A client that sends settled messages and leaves would
// lose them otherwise. An alarm may last for hours, so end does not wait for that.
func (c *conn) afterHeld(end func()) {
	if len(c.held.deliveries) == 0 || c.Blocked() != "" {
		end()
	} else {
		c.held.then, c.held.movedAt = end, c.Seconds()
	}
}

// ReadPaused implements protocol.Handler.
func (c *conn) ReadPaused() bool { return c.Session.ReadPaused() || c.held.then != nil }

// dropHeld drops the held deliveries of a session that ends; of all sessions if s is nil.
func (c *conn) dropHeld(s *session) {
	settled := 0
	c.held.deliveries = slices.DeleteFunc(c.held.deliveries, func(d delivery) bool {
		if s != nil && d.link.session != s {
			return false
		}
		if d.settled && d.transaction == 0 {
			settled++
		}
		c.doom(d.transaction, faultf(illegalState, "a session has ended while its messages were held"))
		c.ChargeHeld(-heldOverhead - len(d.payload))
		return true
	})
	const text = "settled publishes are dropped: their session has ended while they were held by an alarm or a quota"
	if settled > 0 && c.ShouldLog(text) {
		c.Log(slog.LevelWarn, text, "messages", settled)
	}
}
