package rabbitstream

import "github.com/warrenmq/warren/amqp"

// A heldPublish is a Publish that waits for the end of an alarm. It is not held as input, because its publisher's id
// may name another publisher by then.
type heldPublish struct {
	from     *publisher
	buf      *amqp.Buffer // holds items, with a reference
	items    []byte
	filtered bool
}

// heldOverhead is the memory of a heldPublish besides its items, in bytes.
const heldOverhead = 256

// hold holds the items of a Publish if there is an alarm, and reports whether it did.
func (c *conn) hold(p *publisher, items []byte, filtered bool) bool {
	if c.Blocked() == "" {
		c.submitHeld()
		return false
	}
	buf := amqp.TightBuffer(len(items))
	c.held = append(c.held, heldPublish{p, buf, append(buf.Bytes()[:0], items...), filtered})
	c.ChargeHeld(len(items) + heldOverhead)
	return true
}

// AlarmsChanged implements protocol.Handler. The protocol has no frame to notify the client.
func (c *conn) AlarmsChanged(reason string) {
	if reason == "" && c.phase == open {
		c.submitHeld()
	}
}

// submitHeld submits the held publishes. Those of a publisher that is gone are dropped: they were never confirmed, so
// the client may have sent them elsewhere.
func (c *conn) submitHeld() {
	if len(c.held) == 0 {
		return
	}
	for _, h := range c.held {
		if c.publishers[h.from.id] == h.from {
			h.from.submit(h.buf, h.items, h.filtered)
		}
	}
	c.Flush()
	c.releaseHeld()
}

// releaseHeld frees the held publishes.
func (c *conn) releaseHeld() {
	for _, h := range c.held {
		h.buf.Release(1)
	}
	c.held = nil
	c.DropHeld()
}
