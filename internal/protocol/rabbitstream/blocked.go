package rabbitstream

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/admission"
)

// A heldPublish is a Publish that has to wait. All other commands overtake it. It is not held as a frame, because its
// publisher's id may name another publisher by then. The protocol has no frame to notify the client.
type heldPublish struct {
	from     *publisher
	buf      *amqp.Buffer // holds items, with a reference
	items    []byte
	filtered bool
	cost     admission.Cost // the messages of a sub-entry batch count one by one
}

// hold holds a copy of a Publish that lies in the read buffer.
func (c *conn) hold(h heldPublish) {
	h.buf = amqp.TightBuffer(len(h.items))
	h.items = append(h.buf.Bytes()[:0], h.items...)
	c.held.Add(&c.Session, h, len(h.items))
}

// RetryHeld implements protocol.Handler. The publishes of a publisher that is gone are dropped: they were never
// confirmed, so the client may have sent them elsewhere.
func (c *conn) RetryHeld() {
	var taken []*amqp.Buffer
	c.held.Retry(&c.Session, func(h heldPublish) bool {
		if c.publishers[h.from.id] == h.from && !h.submit() {
			return false
		}
		taken = append(taken, h.buf)
		return true
	})
	c.Flush()
	for _, buf := range taken {
		buf.Release(1)
	}
}

// dropHeld drops the held publishes.
func (c *conn) dropHeld() {
	c.held.Drop(&c.Session, func(h heldPublish) bool {
		h.buf.Release(1)
		return true
	})
}
