package amqp091

import (
	"log/slog"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/logging"
	"github.com/warrenmq/warren/internal/socket"
	"github.com/warrenmq/warren/internal/stats"
)

// frame handles one frame of an open connection. An error ends the connection; channel errors are answered here.
func (c *conn) frame(f amqp.Frame) error {
	waited := c.batch != nil
	if waited && (!changesDefinitions(f) || c.channels[f.Channel] == nil) {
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
	if ch == nil || ch.id != f.Channel {
		ch = c.channels[f.Channel]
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
	if !ok || e.Code.Hard() && !e.Soft {
		return err
	}
	if e.Method == 0 && f.Type == amqp.FrameMethod {
		e = &amqp.Error{Code: e.Code, Text: e.Text, Method: amqp.PeekMethod(f.Payload)}
	}
	ch.fail(e)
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
		aside := c.held
		channels := c.closeChannels()
		// Unregister before answering: a client that has the answer may reconnect at once, even if a limit allows only
		// one connection.
		c.srv.opt.Broker.CloseClient(c)
		c.beginDrain(channels)
		if aside != nil {
			c.pin()
			c.In.PutBack(aside.frames)
		}
		return nil
	case *amqp.ConnectionUpdateSecret:
		if err := c.user.Renew(m.NewSecret, c.vhost.Name); err != nil {
			c.say(slog.LevelWarn, c.srv.log,
				"connection "+c.called()+": new secret refused: "+logging.Clean(err.Error()))
			return err
		}
		user, reason := logging.Clean(c.user.UserName), logging.Clean(m.Reason)
		c.say(slog.LevelInfo, c.srv.log, "connection "+c.called()+": user '"+user+"' updated secret, reason: "+reason)
		revoked := c.srv.opt.Broker.Revoked(c)
		if revoked.Connection != nil {
			return amqp.Errorf(amqp.ConnectionForced, "%s", revoked.Reason())
		}
		c.revoke(revoked)
		c.send(0, &amqp.ConnectionUpdateSecretOk{})
		return nil
	case *amqp.ConnectionCloseOk:
		return nil
	}
	return &amqp.Error{Code: amqp.ChannelError, Text: "unexpected method in connection state running", Method: m.ID()}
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
	if c.channelMax > 0 && len(c.channels) >= c.channelMax {
		return amqp.Errorf(amqp.NotAllowed,
			"number of channels opened (%d) has reached the negotiated channel_max (%d)",
			len(c.channels), c.channelMax)
	}
	s := c.srv
	if most := s.Limits().Channels; s.channels.Add(1) > int64(most) && most > 0 {
		s.channels.Add(-1)
		return amqp.Errorf(amqp.NotAllowed,
			"number of channels opened on node '%s' has reached the maximum allowed limit of (%d)",
			s.opt.Broker.Node(), most)
	}
	if err := c.reserve(channelOverhead, amqp.NotAllowed, "channel"); err != nil {
		s.channels.Add(-1)
		return err
	}
	if err := s.opt.Broker.OpenChannel(c.user.UserName); err != nil {
		s.channels.Add(-1)
		c.unreserve(channelOverhead)
		return err
	}
	ch := newChannel(c, f.Channel)
	c.Out.Lock()
	c.channels[f.Channel] = ch
	c.Out.Unlock()
	c.srv.opt.Broker.Count(stats.ChannelsCreated, 1)
	c.srv.opt.Broker.EmitChannel(c, int(ch.id), true)
	c.send(f.Channel, &amqp.ChannelOpenOk{})
	return nil
}
