package amqp091

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/transport"
)

// During an alarm nothing is published, but everything else continues: the acknowledgements of a consumer get through
// even if it shares its connection or channel with a publisher. So the connection is still read, and a publish and the
// later frames of its channel are held until the alarm ends. RabbitMQ stops reading instead, which stops the consumers
// too. Decisions on transactions are not held, because they free resources: see channel.passesAlarms.
//
// Publishes are held in the same way while the node does not know the routes: see channel.awaitRoutes.

// blockedPublishes contains the frames that a connection holds back during an alarm.
type blockedPublishes struct {
	frames   []byte // complete frames, in order
	channels []blockedChannel
}

type blockedChannel struct {
	id amqp.ChannelID
	// strict: a method other than a publish is held, and acknowledgements must not overtake it.
	strict bool
}

// heldMax is the most bytes that one connection may hold, heldAll the most for all connections. Beyond that, a client
// that keeps publishing although it is blocked is no longer read. The limits allow for the data that may be in transit
// in sockets when the alarm begins.
const (
	heldMax = 4 << 20
	heldAll = 64 << 20
)

// takes holds f if its channel already has held frames, unless f may overtake them. It reports whether f was held.
func (h *blockedPublishes) takes(c *conn, f amqp.Frame) bool {
	for i := range h.channels {
		ch := &h.channels[i]
		if ch.id != f.Channel {
			continue
		}
		if f.Type == amqp.FrameMethod && !ch.strict {
			switch amqp.PeekMethod(f.Payload) {
			case amqp.IDBasicAck, amqp.IDBasicNack, amqp.IDBasicReject:
				if c.channels[f.Channel].mode != transactional {
					return false
				}
			case amqp.IDBasicPublish:
			default:
				ch.strict = true
			}
		}
		h.add(c, f)
		return true
	}
	return false
}

func (h *blockedPublishes) add(c *conn, f amqp.Frame) {
	before := len(h.frames)
	h.frames = amqp.AppendFrame(h.frames, f.Type, f.Channel, f.Payload)
	c.srv.held.Add(int64(len(h.frames) - before))
}

// hold holds a publish until the alarm ends. A publish after connection.close is refused, because the connection would
// not wait for the end of the alarm.
func (c *conn) hold(ch *channel, payload []byte) error {
	if c.phase != open {
		return amqp.Errorf(amqp.ResourceError, "publishing is blocked")
	}
	c.holdChannel(ch).add(c, amqp.Frame{Type: amqp.FrameMethod, Channel: ch.id, Payload: payload})
	return nil
}

// holdMessage holds a publish whose content has arrived.
func (c *conn) holdMessage(ch *channel, m *amqp.Message, mandatory bool) {
	h := c.holdChannel(ch)
	before := len(h.frames)
	x, key := amqp.SplitAddress(m.Address)
	method := amqp.BasicPublish{Exchange: string(x), RoutingKey: string(key), Mandatory: mandatory}
	h.frames = amqp.AppendContent(amqp.AppendMethod(h.frames, ch.id, &method), ch.id, m, c.frameMax)
	c.srv.held.Add(int64(len(h.frames) - before))
}

// holdChannel begins to hold the frames of ch.
func (c *conn) holdChannel(ch *channel) *blockedPublishes {
	if c.held == nil {
		c.held = &blockedPublishes{}
		c.parked.Store(true)
	}
	c.held.channels = append(c.held.channels, blockedChannel{id: ch.id})
	return c.held
}

// blocked reports whether publishing is blocked now, and if so notifies the client.
func (c *conn) blocked() bool {
	alarms := &c.srv.opt.Broker.Alarms
	if !alarms.Blocked() {
		return false
	}
	c.published.Store(true) // before reading the reason: from now on a change of alarms interrupts the reader
	reason, _ := alarms.Reason()
	if reason != "" {
		c.notifyBlocked(reason)
	}
	return reason != ""
}

// forget drops the held frames of a channel that has ended.
func (h *blockedPublishes) forget(c *conn, id amqp.ChannelID) {
	for i, ch := range h.channels {
		if ch.id != id {
			continue
		}
		h.channels = append(h.channels[:i], h.channels[i+1:]...)
		before := len(h.frames)
		h.frames = amqp.WithoutChannel(h.frames, id)
		c.srv.held.Add(int64(len(h.frames) - before))
		return
	}
}

// alarmChanged is called after an alarm has begun or ended, and when the routes may be known again. It reads the
// current reason itself, because alarms may change faster than readers are interrupted.
func (c *conn) alarmChanged() {
	reason, _ := c.srv.opt.Broker.Alarms.Reason()
	if c.phase != open {
		return
	}
	if reason == "" && c.held != nil {
		c.In.PutBack(c.held.frames)
		c.drop()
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

// drop discards all held frames.
func (c *conn) drop() {
	if c.held != nil {
		c.srv.held.Add(-int64(len(c.held.frames)))
		c.held = nil
		c.parked.Store(false)
	}
}

// full reports whether so many bytes are held that reading must stop.
func (c *conn) full() bool {
	return c.held != nil && (len(c.held.frames) >= heldMax || c.srv.held.Load() >= heldAll)
}

// waitUnblocked waits until the alarms change or the node stops, at most for transport.SweepEvery, and then runs
// pending interrupts.
func (c *conn) waitUnblocked() {
	_, changed := c.srv.opt.Broker.Alarms.Reason()
	select {
	case <-changed:
	case <-c.Stopped():
	case <-time.After(transport.SweepEvery):
	}
	c.poked()
}
