package amqp091

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// During an alarm a publish is held, and so are the later frames of its channel: see protocol.Session.SetHeldInput.
// Settlements overtake the held publishes, so a consumer may share its channel with a publisher. Decisions on
// transactions are not held, because they free resources: see channel.passesAlarms.

// A blockedChannel is a channel with held frames.
type blockedChannel struct {
	id amqp.ChannelID
	// strict: a method other than a publish is held, and settlements must not overtake it.
	strict bool
}

// holdIfBlocked holds f if its channel already has held frames, unless f may overtake them. It reports whether f was
// held.
func (c *conn) holdIfBlocked(f amqp.Frame) bool {
	for i := range c.blocked {
		ch := &c.blocked[i]
		if ch.id != f.Channel {
			continue
		}
		if f.Type == amqp.FrameMethod && !ch.strict {
			switch amqp.PeekMethod(f.Payload) {
			case amqp.IDBasicAck, amqp.IDBasicNack, amqp.IDBasicReject:
				if !c.channel(f.Channel).Transactional() {
					return false
				}
			case amqp.IDBasicPublish:
			default:
				ch.strict = true
			}
		}
		c.SetHeldInput(amqp.AppendFrame(c.HeldInput(), f.Type, f.Channel, f.Payload))
		return true
	}
	return false
}

// holdPublish holds a basic.publish until the alarm ends. A publish after connection.close is refused, because the
// connection would not wait for the end of the alarm.
func (ch *channel) holdPublish(payload []byte) error {
	c, id := ch.conn, ch.Number()
	if c.phase != open {
		return amqp.Errorf(amqp.ResourceError, "publishing is blocked")
	}
	c.blocked = append(c.blocked, blockedChannel{id: id})
	c.SetHeldInput(amqp.AppendFrame(c.HeldInput(), amqp.FrameMethod, id, payload))
	return nil
}

// holdMessage holds a publish whose content has arrived.
func (ch *channel) holdMessage(m *amqp.Message, mandatory bool) {
	c, id := ch.conn, ch.Number()
	x, key := amqp.SplitAddress(m.Address)
	method := amqp.BasicPublish{Exchange: string(x), RoutingKey: string(key), Mandatory: mandatory}
	c.blocked = append(c.blocked, blockedChannel{id: id})
	c.SetHeldInput(amqp.AppendContent(amqp.AppendMethod(c.HeldInput(), id, &method), id, m, c.FrameMax))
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
