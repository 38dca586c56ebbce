package rabbitstream

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
)

// heartbeat is an encoded Heartbeat.
var heartbeat = string(wire.Begin(nil, wire.Heartbeat).End())

// handshake handles a command before the connection is open. One that is out of order closes the socket; as in
// RabbitMQ the first two commands are answered even then.
func (c *conn) handshake(cmd *wire.Command) {
	switch {
	case cmd.Key == wire.PeerProperties:
		c.send(c.response(cmd, wire.OK).Properties(c.srv.properties()))
		if c.phase == peerProperties {
			c.properties, c.phase = cmd.Properties, saslHandshake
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
	c.hangUp(fmt.Sprintf("command out of order in the handshake: key %#x", uint16(cmd.Key)))
}

// properties returns the server's properties for PeerProperties.
func (s *Server) properties() wire.Properties {
	return wire.Properties{
		{Name: "cluster_name", Value: s.opt.Broker.ClusterName()},
		{Name: "copyright", Value: "The Warren authors"},
		{Name: "information", Value: "Licensed under the Apache License, Version 2.0"},
		{Name: "platform", Value: "Go"},
		{Name: "product", Value: s.opt.Product},
		{Name: "version", Value: s.opt.Version},
	}
}

func (c *conn) mechanisms() []string { return strings.Fields(c.srv.opt.Users.Mechanisms(c.Peer())) }

// login checks the credentials in a SaslAuthenticate. After a refusal it responds, closes the connection and returns
// nil.
func (c *conn) login(cmd *wire.Command) *auth.Session {
	product, _ := c.properties.Lookup("product")
	user, err := c.Authenticate(c.srv.opt.Users, "stream "+product, cmd.Text, cmd.Data)
	c.tellLogin(cmd.Text, user, err)
	var refused *auth.LoginError
	if !errors.As(err, &refused) {
		return user
	}
	code := wire.AuthenticationFailure
	switch {
	case !slices.Contains(c.mechanisms(), cmd.Text):
		code = wire.SaslMechanismNotSupported
	case refused.Reply.Code == amqp.SyntaxError:
		code = wire.SaslError
	case refused.Remote:
		code = wire.AuthenticationFailureLoopback
	}
	c.refuse(cmd, code, "login refused: "+refused.Reason)
	return nil
}

// refuse responds with a code and closes the connection. why is for the log.
func (c *conn) refuse(cmd *wire.Command, code wire.Code, why string) {
	c.respond(cmd, code)
	c.hangUp(why)
}

func (c *conn) authenticate(cmd *wire.Command) {
	c.user = c.login(cmd)
	if c.user == nil {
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
	if cmd.Text != c.user.Mechanism() {
		c.refuse(cmd, wire.SaslCannotChangeMechanism, "login with another mechanism")
		return
	}
	switch user := c.login(cmd); {
	case user == nil:
	case user.UserName != c.user.UserName:
		c.refuse(cmd, wire.SaslCannotChangeUsername, "login as another user")
	default:
		if err := c.user.Adopt(user, c.vhost.Name); err != nil {
			c.refuse(cmd, wire.VirtualHostAccessFailure, err.Error())
			return
		}
		b := c.srv.opt.Broker
		revoked := b.Revoked(c)
		if revoked.Connection != nil {
			c.refuse(cmd, wire.VirtualHostAccessFailure, revoked.Reason())
			return
		}
		b.WatchRights(c.user)
		c.respond(cmd, wire.OK)
		c.revoke(revoked)
	}
}

// tune applies the client's values. The smaller frame size of both sides counts, as in RabbitMQ 4; 0 means no limit.
func (c *conn) tune(frameMax uint32, heartbeat time.Duration) {
	const margin = 64 << 10 // for the rest of a frame with the largest message
	o := &c.srv.opt
	most := cmp.Or(int64(o.FrameMax), o.MaxMessageSize+margin)
	c.frameMax = int(min(most, cmp.Or(int64(frameMax), most), math.MaxInt32-wire.SizeBytes))
	c.heartbeat = min(heartbeat, math.MaxUint16*time.Second)
}

func (c *conn) open(cmd *wire.Command) {
	if err := c.enter(cmd.Text); err != nil {
		c.refuse(cmd, wire.VirtualHostAccessFailure, err.Error())
		return
	}
	c.sender = broker.NewSender(c.access(), nil)
	c.sender.Stop = c.ShuttingDown()
	c.phase = open
	self := c.srv.opt.Directory.Self(c.Conn)
	c.send(c.response(cmd, wire.OK).Properties(wire.Properties{
		{Name: "advertised_host", Value: self.Host}, {Name: "advertised_port", Value: strconv.Itoa(self.Port)},
	}))
	// A client of this protocol may be silent for three times its value; the transport allows twice.
	c.EndHandshake(c.heartbeat*3/2, heartbeat)
	c.say(slog.LevelInfo, "stream connection opened")
}

// enter opens the vhost.
func (c *conn) enter(name string) error {
	c.SetBusy(true) // a back end may be asked
	defer c.SetBusy(false)
	b := c.srv.opt.Broker
	v, err := b.VHost(name)
	if err != nil {
		return err
	}
	if err := c.user.CheckVhost(name); err != nil {
		return err
	}
	memory, buffers, err := b.ReserveConnection(c.user.UserName, c.Footprint(propertiesFootprint(c.properties)))
	if err != nil {
		return err
	}
	c.SetBudget(buffers)
	c.vhost, c.memory = v, memory
	c.Out.Lock() // from now on other goroutines may inspect c
	c.numbers, err = b.OpenClient(c)
	c.Out.Unlock()
	if err == nil {
		b.EmitConnectionCreated(c)
		b.WatchRights(c.user)
		c.user.OnExpiry(func() { c.Close(auth.Expired) })
	}
	return err
}
