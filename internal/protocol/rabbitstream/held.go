package rabbitstream

import "github.com/warrenmq/warren/amqp"

// During an alarm nothing is published, but everything else continues. So the connection is still read, and its
// publishes are held until the alarm ends. RabbitMQ stops reading instead, which also stops the credit of consumers and
// the questions by which a client would find out what is wrong.

// held is the publishes that a connection holds back, in order.
type held struct {
	list  []heldPublish
	bytes int
}

type heldPublish struct {
	from     *publisher
	buf      *amqp.Buffer // holds items, with a reference
	items    []byte
	filtered bool
}

// heldMax is the most bytes that one connection may hold, heldAll the most for all connections. Beyond that, a client
// that keeps publishing is no longer read.
const (
	heldMax      = 4 << 20
	heldAll      = 64 << 20
	heldOverhead = 256 // bytes of a heldPublish besides its items
)

// hold holds the items of a Publish if there is an alarm, and reports whether it did.
func (c *conn) hold(p *publisher, items []byte, filtered bool) bool {
	c.releaseHeld()
	if len(c.held.list) == 0 && !c.srv.opt.Broker.Alarms.Blocked() {
		return false
	}
	buf := amqp.TightBuffer(len(items))
	c.held.list = append(c.held.list, heldPublish{p, buf, append(buf.Bytes()[:0], items...), filtered})
	c.held.bytes += len(items) + heldOverhead
	c.srv.held.Add(int64(len(items) + heldOverhead))
	c.holding.Store(true)
	c.timed.Store(true)
	return true
}

// heldFull reports whether the connection holds publishes, and may hold no more.
func (c *conn) heldFull() bool {
	return c.held.bytes >= heldMax || c.held.bytes > 0 && c.srv.held.Load() >= heldAll
}

// releaseHeld submits the held publishes, if the alarm has ended. Those of a publisher that is gone are dropped: they
// were never confirmed, so the client may have sent them elsewhere.
func (c *conn) releaseHeld() {
	switch {
	case len(c.held.list) == 0:
	case c.srv.opt.Broker.Alarms.Blocked():
		c.timed.Store(true)
	default:
		for _, h := range c.held.list {
			if c.publishers[h.from.id] == h.from {
				h.from.submit(h.buf, h.items, h.filtered)
			}
		}
		c.flush()
		c.dropHeld()
	}
}

func (c *conn) dropHeld() {
	for _, h := range c.held.list {
		h.buf.Release(1)
	}
	c.srv.held.Add(-int64(c.held.bytes))
	c.held = held{}
	c.holding.Store(false)
}
