package rabbitstream

import "github.com/warrenmq/warren/amqp"

// A heldPublish is a Publish that waits for the end of an alarm, or for a quota. It is not held as input, because its
// publisher's id may name another publisher by then.
type heldPublish struct {
	from     *publisher
	buf      *amqp.Buffer // holds items, with a reference
	items    []byte
	filtered bool
	size     publishSize
}

// A publishSize is what a Publish costs of a rate. The messages of a sub-entry batch count one by one.
type publishSize struct{ messages, bytes int }

// heldOverhead is the memory of a heldPublish besides its items, in bytes.
const heldOverhead = 256

// hold holds the items of a Publish if they must wait, and reports whether it did.
func (c *conn) hold(p *publisher, items []byte, filtered bool, size publishSize) bool {
	c.submitHeld()
	if len(c.held) == 0 && !c.mustWait(p, size) {
		return false
	}
	buf := amqp.TightBuffer(len(items))
	c.held = append(c.held, heldPublish{p, buf, append(buf.Bytes()[:0], items...), filtered, size})
	c.ChargeHeld(len(items) + heldOverhead)
	return true
}

// mustWait reports whether a Publish must be held. Otherwise it counts against the rates.
//
// A publisher with a reference waits while its vhost is full. After a PublishError it would go on with higher ids, and
// the stream would then take the refused messages for duplicates.
func (c *conn) mustWait(p *publisher, size publishSize) bool {
	return c.Blocked() != "" || p.reference != "" && c.AwaitsStorage() || !c.Admit(size.messages, size.bytes)
}

// AlarmsChanged implements protocol.Handler. The protocol has no frame to notify the client.
func (c *conn) AlarmsChanged(reason string) {
	if reason == "" {
		c.RetryHeld()
	}
}

// RetryHeld implements protocol.Handler.
func (c *conn) RetryHeld() {
	if c.phase == open {
		c.submitHeld()
	}
}

// submitHeld submits the held publishes, up to the first that must still wait. Those of a publisher that is gone are
// dropped: they were never confirmed, so the client may have sent them elsewhere.
func (c *conn) submitHeld() {
	n := 0
	for _, h := range c.held {
		if c.publishers[h.from.id] == h.from {
			if c.mustWait(h.from, h.size) {
				break
			}
			h.from.submit(h.buf, h.items, h.filtered)
		}
		n++
	}
	if n == 0 {
		return
	}
	c.Flush()
	for _, h := range c.held[:n] {
		h.buf.Release(1)
		c.ChargeHeld(-len(h.items) - heldOverhead)
	}
	clear(c.held[:n])
	c.held = c.held[n:]
	if len(c.held) == 0 {
		c.held = nil
	}
}

// releaseHeld frees the held publishes.
func (c *conn) releaseHeld() {
	for _, h := range c.held {
		h.buf.Release(1)
	}
	c.held = nil
	c.DropHeld()
}
