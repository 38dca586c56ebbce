package amqp091

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// During an alarm a publish is held, and so are the later frames of its channel: see protocol.Session.SetHeldInput.
// Settlements overtake the held publishes, so a consumer may share its channel with a publisher. Decisions on
// transactions are not held, because they free resources: see channel.passesAlarms.
//
// A publish over a rate is held in the same way. So is a connection.close behind such a publish, see throttled.go.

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
	case blocked == nil && (id != amqp.IDConnectionClose || f.Channel != 0 || !c.Throttled()):
		return false
	case id == amqp.IDBasicAck || id == amqp.IDBasicNack || id == amqp.IDBasicReject:
		if ch := c.channel(f.Channel); blocked.barriers == 0 && ch != nil && !ch.Transactional() {
			return false
		}
	}
	c.hold(f)
	return true
}

// hold appends f to the held input.
func (c *conn) hold(f amqp.Frame) {
	c.block(f.Channel).count(f, 1)
	c.SetHeldInput(amqp.AppendFrame(c.HeldInput(), f.Type, f.Channel, f.Payload))
}

// block returns the entry of a channel in c.blocked, and adds the entry if necessary.
func (c *conn) block(id amqp.ChannelID) *blockedChannel {
	if findBlocked(c.blocked, id) == nil {
		c.blocked = append(c.blocked, blockedChannel{id: id})
	}
	return findBlocked(c.blocked, id)
}

// holdPublish holds a basic.publish until the alarm ends. A publish after connection.close is refused, because the
// connection would not wait for the end of the alarm.
func (ch *channel) holdPublish(payload []byte) error {
	c := ch.conn
	if c.phase != open {
		return amqp.Errorf(amqp.ResourceError, "publishing is blocked")
	}
	c.hold(amqp.Frame{Type: amqp.FrameMethod, Channel: ch.Number(), Payload: payload})
	return nil
}

// holdMessage holds a publish whose content has arrived.
func (ch *channel) holdMessage(m *amqp.Message, mandatory bool) {
	ch.setHeld(amqp.AppendContent(ch.appendPublish(m, mandatory), ch.Number(), m, ch.conn.FrameMax))
}

// holdHeader holds the incomplete publish of the channel, with the payload of its content header.
func (ch *channel) holdHeader(payload []byte) {
	held := ch.appendPublish(ch.content.msg, ch.content.mandatory)
	ch.setHeld(amqp.AppendFrame(held, amqp.FrameHeader, ch.Number(), payload))
	ch.dropContent()
}

// appendPublish returns the held input, followed by the basic.publish of m.
func (ch *channel) appendPublish(m *amqp.Message, mandatory bool) []byte {
	x, key := amqp.SplitAddress(m.Address)
	method := amqp.BasicPublish{Exchange: string(x), RoutingKey: string(key), Mandatory: mandatory}
	return amqp.AppendMethod(ch.conn.HeldInput(), ch.Number(), &method)
}

// setHeld replaces the held input with frames, which add a publish on ch to that input.
func (ch *channel) setHeld(frames []byte) {
	c := ch.conn
	c.block(ch.Number()).bytes += len(frames) - len(c.HeldInput())
	c.SetHeldInput(frames)
}

// dropHeld drops the held frames of a channel that has ended.
func (ch *channel) dropHeld() {
	c, id := ch.conn, ch.Number()
	if i := slices.IndexFunc(c.blocked, func(b blockedChannel) bool { return b.id == id }); i >= 0 {
		c.blocked = slices.Delete(c.blocked, i, i+1)
		c.SetHeldInput(amqp.WithoutChannel(c.HeldInput(), id))
	}
}

// AlarmsChanged implements protocol.Handler.
func (c *conn) AlarmsChanged(reason string) {
	if reason == "" {
		c.blocked = nil
	}
	c.notifyBlocked(reason)
}

// notifyBlocked sends connection.blocked, or connection.unblocked if reason is "". It does so only if the reason has
// changed and the client supports these methods.
func (c *conn) notifyBlocked(reason string) {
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
