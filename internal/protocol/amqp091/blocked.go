package amqp091

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// A publish that has to wait is held, and so are the later frames of its channel. Settlements overtake the held
// publishes, so a consumer may share its channel with a publisher. A connection.close waits behind a rate.
//
// The frames of one call of takeFrames are held as one item, or as several of about heldStep bytes. A rate releases
// only the first few, many times a second. Those behind are neither parsed nor copied.

// heldStep is the size in bytes from which a method begins the next item. So an item usually has whole messages.
const heldStep = 8 << 10

// A blockedChannel is a channel with held frames.
type blockedChannel struct {
	id    amqp.ChannelID
	bytes int // of its held frames
	// barriers is the number of its held methods other than publishes. Settlements must not overtake those methods.
	barriers int
}

// count counts a held frame; with n = -1 a frame that is no longer held.
func (ch *blockedChannel) count(f amqp.Frame, n int) {
	ch.bytes += n * (len(f.Payload) + amqp.FrameOverhead)
	if f.Type == amqp.FrameMethod && amqp.PeekMethod(f.Payload) != amqp.IDBasicPublish {
		ch.barriers += n
	}
}

// findBlocked returns the entry of a channel in a list; nil if there is none.
func findBlocked(list []blockedChannel, id amqp.ChannelID) *blockedChannel {
	for i := range list {
		if list[i].id == id {
			return &list[i]
		}
	}
	return nil
}

// holdIfBlocked holds f if its channel already has held frames, unless f may overtake them. It reports whether f was
// held.
func (c *conn) holdIfBlocked(f amqp.Frame) bool {
	blocked := findBlocked(c.blocked, f.Channel)
	var id amqp.MethodID // 0 for other frames
	if f.Type == amqp.FrameMethod {
		id = amqp.PeekMethod(f.Payload)
	}
	switch {
	case blocked == nil && (id != amqp.IDConnectionClose || f.Channel != 0 || !c.WaitsForRate()):
		return false
	case id == amqp.IDBasicAck || id == amqp.IDBasicNack || id == amqp.IDBasicReject:
		if ch := c.channel(f.Channel); blocked.barriers == 0 && ch != nil && !ch.Transactional() {
			return false
		}
	}
	c.hold(f)
	return true
}

// hold holds a copy of f.
func (c *conn) hold(f amqp.Frame) {
	if f.Type == amqp.FrameMethod && len(c.step) >= heldStep {
		c.endStep()
	}
	c.block(f.Channel).count(f, 1)
	c.step = amqp.AppendFrame(c.step, f.Type, f.Channel, f.Payload)
}

// endStep adds the frames of hold to c.held.
func (c *conn) endStep() {
	if len(c.step) > 0 {
		c.held.Add(&c.Session, c.step, len(c.step))
	}
	c.step = nil
}

// block returns the entry of a channel in c.blocked, and adds the entry if necessary.
func (c *conn) block(id amqp.ChannelID) *blockedChannel {
	if findBlocked(c.blocked, id) == nil {
		c.blocked = append(c.blocked, blockedChannel{id: id})
	}
	return findBlocked(c.blocked, id)
}

// holdMessage holds a publish whose content has arrived.
func (ch *channel) holdMessage(m *amqp.Message, mandatory bool) {
	c := ch.conn
	ch.holdPublish(m, mandatory)
	before := len(c.step)
	c.step = amqp.AppendContent(c.step, ch.Number(), m, c.FrameMax)
	c.block(ch.Number()).bytes += len(c.step) - before
}

// holdHeader holds the incomplete publish of the channel, with the payload of its content header.
func (ch *channel) holdHeader(payload []byte) {
	ch.holdPublish(ch.content.msg, ch.content.mandatory)
	ch.conn.hold(amqp.Frame{Type: amqp.FrameHeader, Channel: ch.Number(), Payload: payload})
	ch.dropContent()
}

// holdPublish holds the basic.publish of m.
func (ch *channel) holdPublish(m *amqp.Message, mandatory bool) {
	x, key := amqp.SplitAddress(m.Address)
	method := amqp.BasicPublish{Exchange: string(x), RoutingKey: string(key), Mandatory: mandatory}
	ch.conn.hold(amqp.FirstFrame(amqp.AppendMethod(nil, ch.Number(), &method)))
}

// takeAllHeld ends the holding, and returns the held frames.
func (c *conn) takeAllHeld() (steps [][]byte, of []blockedChannel) {
	c.endStep()
	of, c.blocked = c.blocked, nil
	return c.held.TakeAll(&c.Session), of
}

// holdAgain appends what takeAllHeld has returned to the held frames.
func (c *conn) holdAgain(steps [][]byte, of []blockedChannel) {
	for _, step := range steps {
		c.endStep()
		c.step = step
	}
	c.endStep()
	for _, ch := range of {
		if ch.bytes > 0 {
			to := c.block(ch.id)
			to.bytes, to.barriers = to.bytes+ch.bytes, to.barriers+ch.barriers
		}
	}
}

// dropHeld drops the held frames of a channel that has ended.
func (ch *channel) dropHeld() {
	if blocked := findBlocked(ch.conn.blocked, ch.Number()); blocked != nil {
		blocked.bytes = 0
		steps, of := ch.conn.takeAllHeld()
		for i := range steps {
			steps[i] = amqp.WithoutChannel(steps[i], ch.Number())
		}
		ch.conn.holdAgain(steps, of)
	}
}

// RetryHeld implements protocol.Handler.
func (c *conn) RetryHeld() { c.retriesHeld = true }

// takeHeld handles held frames until a publish waits for a rate, or all their channels wait again. In has no complete
// frame. An error ends the connection.
func (c *conn) takeHeld() error {
	c.retriesHeld = false
	steps, of := c.takeAllHeld()
	mayPass := func(ch blockedChannel) bool { return ch.bytes > 0 && findBlocked(c.blocked, ch.id) == nil }
	goesOn := func() bool {
		// While a message is incomplete, a settlement that overtook the rest of that message would be a fault.
		return len(c.blocked) == 0 || len(c.partial) > 0 || !c.WaitsForRate() && slices.ContainsFunc(of, mayPass)
	}
	for ; len(steps) > 0 && goesOn(); steps = steps[1:] {
		for rest := steps[0]; len(rest) > 0; {
			f := amqp.FirstFrame(rest)
			findBlocked(of, f.Channel).count(f, -1)
			rest = rest[len(f.Payload)+amqp.FrameOverhead:]
		}
		c.flush()
		c.pin()
		c.In.PutBack(steps[0])
		if err := c.takeFrames(); err != nil {
			return err
		}
	}
	c.holdAgain(steps, of)
	return nil
}

// ReadPaused implements protocol.Handler.
func (c *conn) ReadPaused() bool {
	return c.Session.ReadPaused() || findBlocked(c.blocked, 0) != nil && c.CloseWaits()
}

// AlarmsChanged implements protocol.Handler. It sends connection.blocked, or connection.unblocked if reason is "". It
// does so only if the reason has changed and the client supports these methods.
func (c *conn) AlarmsChanged(reason string) {
	switch {
	case !c.canBlock || reason == c.blockedReason || c.phase != open:
		return
	case reason != "":
		c.send(0, &amqp.ConnectionBlocked{Reason: reason})
	default:
		c.send(0, &amqp.ConnectionUnblocked{})
	}
	c.blockedReason = reason
}
