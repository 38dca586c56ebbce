package amqp091

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// The end of an alarm releases all held frames at once. A rate releases only the first few, many times a second. So the
// held input is taken in steps, and the frames behind the last step are neither parsed nor copied.

// heldStep is the least number of bytes in a step.
const heldStep = 8 << 10

// RetryHeld implements protocol.Handler.
func (c *conn) RetryHeld() { c.retriesHeld = true }

// takeHeld handles held frames until a publish is held again. In has no complete frame. An error ends the connection.
func (c *conn) takeHeld() error {
	c.retriesHeld = false
	all, behind := c.HeldInput(), c.blocked // behind describes rest
	rest := all
	c.SetHeldInput(nil)
	c.blocked = nil
	// While a message is incomplete, a settlement that overtook the rest of that message would be a fault.
	for len(rest) > 0 && (len(c.blocked) == 0 || len(c.partial) > 0) {
		n := nextStep(rest, behind)
		c.flush()
		c.pin()
		c.In.PutBack(rest[:n])
		rest = rest[n:]
		if err := c.takeFrames(); err != nil {
			return err
		}
	}
	if len(rest) == 0 {
		return nil
	}
	for _, ch := range behind {
		if ch.bytes > 0 {
			to := c.block(ch.id)
			to.bytes, to.barriers = to.bytes+ch.bytes, to.barriers+ch.barriers
		}
	}
	again := c.HeldInput()
	if start := len(all) - len(rest) - len(again); start >= 0 {
		copy(all[start:], again)
		c.SetHeldInput(all[start:])
	} else { // a message that began before the held input is held now
		c.SetHeldInput(slices.Concat(again, rest))
	}
	return nil
}

// nextStep returns the length of the first step of frames, and removes that step from the counts in blocked. A step
// ends before a method, so it usually has whole messages.
func nextStep(frames []byte, blocked []blockedChannel) (n int) {
	for n < len(frames) {
		f := amqp.FirstFrame(frames[n:])
		if n >= heldStep && f.Type == amqp.FrameMethod {
			break
		}
		findBlocked(blocked, f.Channel).count(f, -1)
		n += len(f.Payload) + amqp.FrameOverhead
	}
	return n
}

// ReadPaused implements protocol.Handler. A client whose connection.close is held is not read either. So its publishes
// are completed even if the client tires of waiting for the answer.
func (c *conn) ReadPaused() bool {
	return c.Session.ReadPaused() || len(c.blocked) > 0 && findBlocked(c.blocked, 0) != nil && !c.HasHungUp()
}
