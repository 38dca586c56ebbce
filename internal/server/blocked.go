package server

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/front"
)

// While there is an alarm nothing is published, but everything else goes on: a consumer that shares its connection, or even its
// channel, with a publisher gets its acknowledgements through. So a connection is still read, and what a publish and the frames
// behind it on its channel say is put aside until the alarm is over. RabbitMQ stops reading instead, and with it the consumers.

// held is what a connection has put aside.
type held struct {
	frames   []byte // whole ones, in their order
	channels []heldChannel
}

type heldChannel struct {
	id amqp.ChannelID
	// strict: something else than publishes waits, which an acknowledgement must not overtake.
	strict bool
}

// heldMax is how much one connection may put aside, heldAll how much all of them may, bytes. A client that goes on publishing
// though it is told to stop is not read beyond that. It is what may be under way in sockets when the alarm comes.
const (
	heldMax = 4 << 20
	heldAll = 64 << 20
)

// takes puts f aside if its channel has something put aside already, unless it can go ahead of that.
func (h *held) takes(c *conn, f amqp.Frame) bool {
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

func (h *held) add(c *conn, f amqp.Frame) {
	before := len(h.frames)
	h.frames = amqp.AppendFrame(h.frames, f.Type, f.Channel, f.Payload)
	c.srv.held.Add(int64(len(h.frames) - before))
}

// hold puts a publish aside. One that comes after connection.close is refused: nobody would wait for the end of the alarm.
func (c *conn) hold(ch *channel, payload []byte) error {
	if c.phase != open {
		return amqp.Errorf(amqp.ResourceError, "publishing is blocked")
	}
	if c.held == nil {
		c.held = &held{}
		c.parked.Store(true)
	}
	c.held.channels = append(c.held.channels, heldChannel{id: ch.id})
	c.held.add(c, amqp.Frame{Type: amqp.FrameMethod, Channel: ch.id, Payload: payload})
	return nil
}

// blocked reports whether nothing may be published now, and if so tells the client.
func (c *conn) blocked() bool {
	alarms := &c.srv.opt.Broker.Alarms
	if !alarms.Blocked() {
		return false
	}
	c.published.Store(true) // before the reason is looked at: from now on a change pokes
	reason, _ := alarms.Reason()
	if reason != "" {
		c.notifyBlocked(reason)
	}
	return reason != ""
}

// forget drops what a channel that has ended had put aside.
func (h *held) forget(c *conn, id amqp.ChannelID) {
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

// alarmChanged is called after an alarm came or went. It asks for the present reason itself: alarms may come and go faster than
// readers are poked.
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

// notifyBlocked says to a client that takes it that publishers are blocked, or no longer.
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

// drop forgets what was put aside.
func (c *conn) drop() {
	if c.held != nil {
		c.srv.held.Add(-int64(len(c.held.frames)))
		c.held = nil
		c.parked.Store(false)
	}
}

// full reports whether so much is put aside that no more may be read.
func (c *conn) full() bool {
	return c.held != nil && (len(c.held.frames) >= heldMax || c.srv.held.Load() >= heldAll)
}

// waitUnblocked waits until the alarm may be over, or the reader is wanted for something else.
func (c *conn) waitUnblocked() {
	_, changed := c.srv.opt.Broker.Alarms.Reason()
	select {
	case <-changed:
	case <-c.Stopped():
	case <-time.After(front.SweepEvery):
	}
	c.poked()
}
