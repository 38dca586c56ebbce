package mqtt

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/clientid"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/transport"
)

// clientIDMax is the most bytes of a client id. The names of the session's queues contain the id.
const clientIDMax = amqp.ShortMax - len(broker.SessionQueuePrefix+"qos0")

// handshake takes the connection from accepted to open, or to closed if the client is refused. The error is that of the
// socket.
func (c *conn) handshake() error {
	c.FrameMax, c.sendMax = c.srv.opt.MaxPacketUnauthenticated, math.MaxUint32
	var request packet.Connect
	p, err := c.firstPacket()
	if err == io.EOF {
		return err
	}
	if err == nil {
		err = request.Parse(p)
	}
	if err == nil {
		err = p.CheckHeader(request.Version)
	}
	c.version = request.Version
	if err == nil {
		err = c.connect(&request)
	}
	if err != nil && c.phase == connecting {
		c.SetCloseCause(err)
		// MQTT.js never connects again after a CONNACK that refuses. All clients do after a closed socket.
		if e := reasonOf(err); c.version != 0 && !c.Transient(err) && err != clientid.ErrTakenOver {
			c.send(packet.AppendConnack(nil, c.version, false, connackCode(e.Code), c.reasonString(e.Text, 0)))
		}
		c.close()
	} else if err != nil {
		c.fail(err)
	}
	return nil
}

// connackCode returns the nearest code that a CONNACK may have.
func connackCode(code packet.Code) packet.Code {
	if code == packet.UnspecifiedError || code == packet.ImplementationSpecific {
		return packet.ServerUnavailable
	}
	return code
}

// firstPacket waits for the CONNECT. The error is io.EOF if the client has left or has timed out.
func (c *conn) firstPacket() (packet.Packet, error) {
	for {
		if first := c.In.Peek(1); first != nil && first[0] != byte(packet.TypeConnect)<<4 {
			return packet.Packet{}, packet.Errorf(packet.ProtocolError, "the first packet is no CONNECT")
		}
		if p, raw, err := c.nextPacket(); raw != nil || err != nil {
			c.In.Skip(len(raw))
			return p, err
		}
		if c.Receive() != nil || c.phase == closed {
			return packet.Packet{}, io.EOF
		}
	}
}

// connect accepts a CONNECT, and sends the CONNACK.
func (c *conn) connect(request *packet.Connect) error {
	c.SetService(c.srv.services[c.version])
	if err := c.negotiate(request); err != nil {
		return err
	}
	if err := c.login(request); err != nil {
		return err
	}
	b := c.srv.env.Broker
	if err := cmp.Or(b.Gate().Require(versions.MQTT), c.OpenChannel(&c.channel, 1, c)); err != nil {
		return err
	}
	c.channel.EnableConfirms()
	if c.version < packet.V5 {
		c.channel.Publisher.KeepOrder()
	}
	c.channel.Deliveries.SetPrefetch(int(c.window))
	c.SetBusy(true)
	c.srv.waiting.Add(1)
	defer c.srv.waiting.Add(-1)
	defer awaitTurn(&c.srv.sessionTurns, c.Access().Tenant())()
	will, err := c.willOf(request)
	if err != nil {
		return err
	}
	if will != nil {
		defer will.Message.Release(1)
	}
	present, err := c.openSession(request.CleanStart)
	if err == nil {
		err = c.registerWill(will, request.CleanStart)
	}
	if err != nil {
		return err
	}
	c.send(packet.AppendConnack(nil, c.version, present, packet.Success, c.connackProperties(request)))
	c.Out.Lock()
	c.phase, c.accepted = open, true
	c.Out.Unlock()
	c.SetSilenceMax(c.Heartbeat * 3 / 2) // Spec: 3.1.2.10
	c.AnswerHeartbeats()
	c.EndHandshake(c.Heartbeat)
	return c.resume()
}

// negotiate adopts the client's wishes, as far as the settings allow them.
func (c *conn) negotiate(request *packet.Connect) error {
	opt, properties := &c.srv.opt, request.Properties
	c.bridge = request.Bridge
	c.terse = c.version < packet.V5 || properties.Number(packet.RequestProblemInformation, 1) == 0
	c.sendMax = properties.Number(packet.MaximumPacketSize, packet.LengthMax+packet.HeaderMax)
	c.window = min(uint16(properties.Number(packet.ReceiveMaximum, uint32(opt.Prefetch))), windowMax)
	c.aliasMax = min(uint16(properties.Number(packet.TopicAliasMaximum, 0)), opt.TopicAliasMaximum)
	c.expiry = min(properties.Number(packet.SessionExpiry, 0), opt.MaxSessionExpiry)
	if c.version < packet.V5 && !request.CleanStart {
		c.expiry = opt.MaxSessionExpiry
	}
	c.Heartbeat = time.Duration(request.KeepAlive) * time.Second
	if most := opt.MaxKeepAlive; most > 0 && c.version >= packet.V5 && (c.Heartbeat == 0 || c.Heartbeat > most) {
		c.Heartbeat = most // earlier versions cannot tell the client
	}
	c.ClientID = string(request.ClientID)
	if _, ok := properties.Find(packet.AuthenticationMethod); ok {
		return packet.Errorf(packet.BadAuthenticationMethod, "enhanced authentication is not supported")
	}
	switch {
	case len(c.ClientID) > clientIDMax:
		return packet.Errorf(packet.ClientIDNotValid, "a client id has at most %d bytes", clientIDMax)
	case strings.HasPrefix(c.ClientID, sharePrefix): // its queues could have the name of a group's queue
		return packet.Errorf(packet.ClientIDNotValid, "a client id must not begin with '%s'", sharePrefix)
	case c.ClientID != "":
	case c.version < packet.V5 && !request.CleanStart:
		return packet.Errorf(packet.ClientIDNotValid, "a session that is not clean needs a client id")
	default:
		c.ClientID = amqp.GeneratedName("mqtt-")
	}
	c.Properties = clientProperties(c.ClientID, properties)
	return nil
}

// connackProperties returns the properties of a successful CONNACK.
func (c *conn) connackProperties(request *packet.Connect) (b []byte) {
	opt := &c.srv.opt
	b = packet.AppendNumber(b, packet.SessionExpiry, c.expiry)
	b = packet.AppendNumber(b, packet.MaximumPacketSize, uint32(opt.MaxPacketAuthenticated))
	b = packet.AppendNumber(b, packet.ReceiveMaximum, receiveMax)
	b = packet.AppendNumber(b, packet.TopicAliasMaximum, uint32(opt.TopicAliasMaximum))
	if seconds := uint32(c.Heartbeat / time.Second); seconds != uint32(request.KeepAlive) {
		b = packet.AppendNumber(b, packet.ServerKeepAlive, seconds)
	}
	if len(request.ClientID) == 0 {
		b = packet.AppendData(b, packet.AssignedClientID, c.ClientID)
	}
	return b
}

// login logs the client in, and opens its vhost.
func (c *conn) login(request *packet.Connect) error {
	opt, name, password := &c.srv.opt, request.UserName, request.Password
	var vhost string
	var err error
	switch subject := c.Peer().CertSubject(); {
	case len(name) > 0 || len(password) > 0: // a token needs no name
		if colon := bytes.LastIndexByte(name, ':'); colon >= 0 {
			vhost, name = string(name[:colon]), name[colon+1:]
		}
		err = c.loginWithPassword(string(name), string(password))
	case opt.CertLogin && subject != "":
		vhost = c.mappedVHost("mqtt_default_vhosts", subject)
		err = c.Login("EXTERNAL", nil)
	case opt.Anonymous.User != "":
		err = c.loginWithPassword(opt.Anonymous.User, opt.Anonymous.Password)
	default:
		return packet.Errorf(packet.BadUserNameOrPassword, "a user name is required")
	}
	if refused, ok := errors.AsType[*auth.LoginError](err); ok {
		// The log gets the reason, and the client only the code.
		return errors.Join(&packet.Error{Code: packet.BadUserNameOrPassword}, refused)
	}
	_, port := transport.HostPort(c.Socket().LocalAddr())
	// The handshake has read enough: the limit is set before other goroutines can see it.
	c.FrameMax = min(opt.MaxPacketAuthenticated, int(c.srv.env.MaxMessageSize)+publishOverhead)
	err = c.Open(cmp.Or(vhost, c.mappedVHost("mqtt_port_to_vhost_mapping", strconv.Itoa(port)), opt.VHost))
	if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.NotAllowed && !e.Limit {
		return &packet.Error{Code: packet.NotAuthorized, Text: e.Text}
	}
	return err
}

func (c *conn) loginWithPassword(name, password string) error {
	return c.Login("PLAIN", []byte("\x00"+name+"\x00"+password))
}

// mappedVHost returns the vhost that one of RabbitMQ's global parameters has for a key; "" if there is none.
func (c *conn) mappedVHost(parameter, key string) string {
	value, _ := c.srv.env.Broker.GlobalParameter(parameter)
	mapping, _ := value.(map[string]any)
	vhost, _ := mapping[key].(string)
	return vhost
}
