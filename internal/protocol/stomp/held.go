package stomp

import (
	"log/slog"

	"github.com/warrenmq/warren/internal/protocol"
)

// During an alarm, over a rate, and while the node does not know the routes, a SEND is held, and so are all later
// frames. Only acknowledgements overtake, so that a consumer may share its connection with a publisher.

// heldFrames is the state of a connection whose frames wait. The reader owns it.
type heldFrames struct {
	frames     []byte // encoded
	disconnect bool   // the last of them is DISCONNECT, so further input is ignored
	movedAt    uint32 // Seconds when a frame was last added or taken
}

// hold appends a copy of f to the held frames.
func (c *conn) hold(f *frame) {
	h := &c.held
	h.frames, h.disconnect, h.movedAt = append(h.frames, f.encoded...), f.command == "DISCONNECT", c.Seconds()
	c.ChargeHeld(len(f.encoded))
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

// AlarmsChanged implements protocol.Handler. The end of a pause for a rate calls it too.
func (c *conn) AlarmsChanged(string) {
	h, d := &c.held, decoder{version: c.version, sizeMax: c.decoder.sizeMax}
	for len(h.frames) > 0 && c.phase != closing {
		d.decode(h.frames) // it has succeeded before
		f := &d.frame
		if err := c.handle(f); err == protocol.ErrHold {
			return
		} else if err != nil {
			c.failFrame(f, err)
		}
		h.frames, h.movedAt = h.frames[len(f.encoded):], c.Seconds()
		c.ChargeHeld(-len(f.encoded))
	}
	if len(h.frames) == 0 {
		*h = heldFrames{}
	}
}

// completesHeld reports whether the client has sent DISCONNECT behind messages that will soon be published. The client
// is not read then, because it may close its socket without waiting. An alarm may last for hours.
func (c *conn) completesHeld() bool {
	return c.held.disconnect && c.Blocked() == "" && c.Seconds()-c.held.movedAt <= protocol.HeldCloseTimeout
}

// dropHeld drops the held frames of a connection that ends.
func (c *conn) dropHeld() {
	const text = "STOMP frames are dropped: their connection has ended while they were held by an alarm or a quota"
	if n := len(c.held.frames); n > 0 {
		if c.ShouldLog(text) {
			c.Log(slog.LevelWarn, text, "bytes", n)
		}
		c.ChargeHeld(-n)
	}
	c.held = heldFrames{}
}
