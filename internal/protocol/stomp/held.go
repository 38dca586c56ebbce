package stomp

import (
	"bytes"

	"github.com/warrenmq/warren/internal/protocol"
)

// During an alarm, over a rate, and while the node does not know the routes, a SEND is held, and so are all later
// frames. Only acknowledgements overtake, so that a consumer may share its connection with a publisher.

// hold holds a copy of f.
func (c *conn) hold(f *frame) {
	c.held.Add(&c.Session, bytes.Clone(f.encoded), len(f.encoded))
	c.disconnectHeld = f.command == "DISCONNECT"
}

// overtake is handle for a frame behind held frames. An acknowledgement with a receipt takes effect now, and is held as
// well. Its repetition has no effect but the receipt.
func (c *conn) overtake(f *frame) error {
	_, inTransaction := f.lookup("transaction")
	if f.command != "ACK" && f.command != "NACK" || inTransaction {
		return protocol.ErrHold
	}
	if err := c.acknowledge(f); err != nil {
		return err
	}
	if _, ok := f.lookup("receipt"); ok {
		return protocol.ErrHold
	}
	return nil
}

// RetryHeld implements protocol.Handler.
func (c *conn) RetryHeld() {
	d := decoder{version: c.version, sizeMax: c.decoder.sizeMax}
	c.held.Retry(&c.Session, func(encoded []byte) bool {
		if c.phase == closing {
			return false
		}
		d.decode(encoded) // it has succeeded before
		err := c.handle(&d.frame)
		if err != nil && err != protocol.ErrHold {
			c.failFrame(&d.frame, err)
		}
		return err != protocol.ErrHold
	})
}
