package amqp091

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/observability/logging"
)

// frame handles one frame of an open connection. An error ends the connection; channel errors are answered here.
func (c *conn) frame(f amqp.Frame) error {
	waited := c.batch != nil
	if waited && (!changesDefinitions(f) || c.channel(f.Channel) == nil) {
		return c.commit(&f)
	}
	if f.Type == amqp.FrameHeartbeat {
		if f.Channel != 0 {
			return f.Fault(amqp.UnexpectedFrame, "")
		}
		return nil
	}
	if f.Type < amqp.FrameMethod || f.Type > amqp.FrameBody {
		return f.Fault(amqp.FrameError, "unknown_frame")
	}
	if f.Type == amqp.FrameMethod && len(f.Payload) < 4 {
		return f.Fault(amqp.FrameError, "unknown_frame")
	}
	if f.Channel == 0 {
		return c.connectionFrame(f)
	}
	if c.phase != open {
		if c.phase == draining {
			c.closingDrain.frame(f)
		}
		return nil
	}
	ch := c.recent
	if ch == nil || ch.Number() != f.Channel {
		ch = c.channel(f.Channel)
		if ch == nil {
			return c.openChannel(f)
		}
		c.recent = ch
	}
	err := ch.frame(f)
	if err == nil {
		return nil
	}
	if waited {
		return c.commit(&f)
	}
	return ch.refuse(f, err)
}

// refuse handles the error err that f has caused. It closes the channel, or returns an error that ends the connection.
func (ch *channel) refuse(f amqp.Frame, err error) error {
	e, ok := err.(*amqp.Error)
	if !ok || e.Code.Hard() && !e.Transient {
		return err
	}
	// Clients take NOT_FOUND for final, and a recovering client then drops its consumer.
	if e.Code == amqp.NotFound && ch.conn.CutOff() {
		return amqp.Errorf(amqp.ConnectionForced, "this node is cut off from its cluster: try another node")
	}
	if e.Method == 0 && f.Type == amqp.FrameMethod {
		e = &amqp.Error{Code: e.Code, Text: e.Text, Method: amqp.PeekMethod(f.Payload)}
	}
	ch.Fail(e)
	return nil
}

// connectionFrame handles a frame on channel 0.
func (c *conn) connectionFrame(f amqp.Frame) error {
	if c.phase != open {
		if c.phase == closing && f.Type == amqp.FrameMethod {
			switch amqp.PeekMethod(f.Payload) {
			case amqp.IDConnectionCloseOk:
				c.phase = closed
			case amqp.IDConnectionClose: // both sides at once
				c.beginDrain(nil)
			}
		}
		return nil
	}
	if f.Type != amqp.FrameMethod {
		return amqp.Errorf(amqp.UnexpectedFrame, "content on channel 0")
	}
	m, err := amqp.ParseMethod(f.Payload)
	if err != nil {
		return err
	}
	socket.WakeMonitor() // requeuing and checking a password may take long
	switch m := m.(type) {
	case *amqp.ConnectionClose:
		held, _ := c.takeAllHeld()
		channels := maps.Collect(c.closeChannels())
		c.Unregister()
		c.beginDrain(channels)
		if len(held) > 0 {
			c.pin()
			c.In.PutBack(slices.Concat(held...))
		}
		return nil
	case *amqp.ConnectionUpdateSecret:
		return c.updateSecret(m)
	case *amqp.ConnectionCloseOk:
		return nil
	}
	return &amqp.Error{Code: amqp.ChannelError, Text: "unexpected method in connection state running", Method: m.ID()}
}

// updateSecret handles connection.update-secret, by which a client renews its token.
func (c *conn) updateSecret(m *amqp.ConnectionUpdateSecret) error {
	if err := c.Access().User.Renew(m.NewSecret, c.VHost()); err != nil {
		c.log(slog.LevelWarn, c.srv.log, "connection "+c.logName()+": new secret refused: "+logging.Clean(err.Error()))
		return err
	}
	user, reason := logging.Clean(c.User()), logging.Clean(m.Reason)
	c.log(slog.LevelInfo, c.srv.log, "connection "+c.logName()+": user '"+user+"' updated secret, reason: "+reason)
	if err := c.ReviewRights(nil); err != nil {
		return err
	}
	c.send(0, &amqp.ConnectionUpdateSecretOk{})
	return nil
}

// openChannel handles a frame on a channel that is not open. Only channel.open is allowed.
func (c *conn) openChannel(f amqp.Frame) error {
	var id amqp.MethodID // 0 for content
	if f.Type == amqp.FrameMethod {
		id = amqp.PeekMethod(f.Payload)
	}
	if id != amqp.IDChannelOpen {
		return &amqp.Error{Code: amqp.ChannelError, Text: "expected 'channel.open'", Method: id}
	}
	if _, err := amqp.ParseMethod(f.Payload); err != nil {
		return err
	}
	ch := &channel{conn: c}
	if err := c.OpenChannel(&ch.Channel, f.Channel, ch); err != nil {
		return err
	}
	ch.send(&amqp.ChannelOpenOk{})
	return nil
}
