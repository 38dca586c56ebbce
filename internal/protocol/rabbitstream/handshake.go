package rabbitstream

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
)

// handshake handles a command before the connection is open. One that is out of order closes the socket; as in
// RabbitMQ the first two commands are answered even then.
func (c *conn) handshake(cmd *wire.Command) {
	switch {
	case cmd.Key == wire.PeerProperties:
		c.send(c.response(cmd, wire.OK).Properties(c.srv.properties()))
		if c.phase == peerProperties {
			c.Properties, c.phase = tableOf(cmd.Properties), saslHandshake
			return
		}
	case cmd.Key == wire.SaslHandshake:
		c.send(c.response(cmd, wire.OK).Texts(c.mechanisms()))
		if c.phase == saslHandshake {
			c.phase = saslAuthenticate
			return
		}
	case cmd.Key == wire.SaslAuthenticate && c.phase == saslAuthenticate:
		c.authenticate(cmd)
		return
	case cmd.Key == wire.Tune && c.phase == tuning:
		c.tune(cmd.FrameMax, time.Duration(cmd.Heartbeat)*time.Second)
		c.phase = opening
		return
	case cmd.Key == wire.Heartbeat && c.phase == opening: // a client may start its timer when it has tuned
		return
	case cmd.Key == wire.Open && c.phase >= tuning:
		c.open(cmd)
		return
	}
	c.hangUp(fmt.Errorf("command out of order in the handshake: key %#x", uint16(cmd.Key)))
}

// properties returns the server's properties for PeerProperties.
func (s *Server) properties() (all wire.Properties) {
	for _, f := range s.service.ServerProperties() {
		all = append(all, wire.Property{Name: f.Name, Value: f.Value.(string)})
	}
	return all
}

func (c *conn) mechanisms() []string { return strings.Fields(c.Mechanisms()) }

// refuseLogin refuses a SaslAuthenticate because of an error of Login or Authenticate.
func (c *conn) refuseLogin(cmd *wire.Command, err error) {
	code := wire.AuthenticationFailure
	switch refused, ok := errors.AsType[*auth.LoginError](err); {
	case !slices.Contains(c.mechanisms(), cmd.Text):
		code = wire.SaslMechanismNotSupported
	case ok && refused.Reply.Code == amqp.SyntaxError:
		code = wire.SaslError
	case ok && refused.Remote:
		code = wire.AuthenticationFailureLoopback
	}
	c.refuse(cmd, code, err)
}

// refuse responds with a code and closes the connection. cause is for the log.
func (c *conn) refuse(cmd *wire.Command, code wire.Code, cause error) {
	c.respond(cmd, code)
	c.hangUp(cause)
}

func (c *conn) authenticate(cmd *wire.Command) {
	if err := c.Login(cmd.Text, cmd.Data); err != nil {
		c.refuseLogin(cmd, err)
		return
	}
	o := &c.srv.opt
	c.respond(cmd, wire.OK)
	c.send(wire.Begin(nil, wire.Tune).U32(o.FrameMax).U32(uint32(o.Heartbeat / time.Second)))
	c.tune(0, 0) // in case the client leaves out its Tune
	c.phase = tuning
}

// reauthenticate handles a SaslAuthenticate of an open connection, by which clients renew a token.
func (c *conn) reauthenticate(cmd *wire.Command) {
	current := c.Access().User
	if cmd.Text != current.Mechanism() {
		c.refuse(cmd, wire.SaslCannotChangeMechanism, errors.New("login with another mechanism"))
		return
	}
	next, err := c.Authenticate(cmd.Text, cmd.Data)
	if err != nil {
		c.refuseLogin(cmd, err)
		return
	}
	if next.UserName != current.UserName {
		c.refuse(cmd, wire.SaslCannotChangeUsername, errors.New("login as another user"))
		return
	}
	if err := current.Adopt(next, c.VHost()); err != nil {
		c.refuse(cmd, wire.VirtualHostAccessFailure, errors.New(err.Error())) // not to be logged as a refused login
		return
	}
	if err := c.ReviewRights(func() { c.respond(cmd, wire.OK) }); err != nil {
		c.refuse(cmd, wire.VirtualHostAccessFailure, errors.New(err.Text))
	}
}

// tune applies the client's values. The smaller frame size of both sides counts, as in RabbitMQ 4; 0 means no limit.
func (c *conn) tune(frameMax uint32, heartbeat time.Duration) {
	const margin = 64 << 10 // for the rest of a frame with the largest message
	most := cmp.Or(int64(c.srv.opt.FrameMax), c.srv.service.MaxMessageSize+margin)
	c.FrameMax = int(min(most, cmp.Or(int64(frameMax), most), math.MaxInt32-wire.SizeBytes))
	c.Heartbeat = min(heartbeat, math.MaxUint16*time.Second)
}

func (c *conn) open(cmd *wire.Command) {
	if err := c.Open(cmd.Text); err != nil {
		c.refuse(cmd, wire.VirtualHostAccessFailure, err)
		return
	}
	c.phase = open
	self := c.srv.opt.Directory.Self(c.Conn)
	c.send(c.response(cmd, wire.OK).Properties(wire.Properties{
		{Name: "advertised_host", Value: self.Host}, {Name: "advertised_port", Value: strconv.Itoa(self.Port)},
	}))
	// A client of this protocol may be silent for three times its value; the transport allows twice.
	c.EndHandshake(c.Heartbeat * 3 / 2)
}
