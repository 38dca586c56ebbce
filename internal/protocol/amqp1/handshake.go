package amqp1

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/cluster/versions"
)

// The capabilities of a connection. qpid-jms needs the last three.
const (
	linkPairs       amqp10.Symbol = "LINK_PAIR_V1_0"
	anonymousRelay  amqp10.Symbol = "ANONYMOUS-RELAY"
	delayedDelivery amqp10.Symbol = "DELAYED_DELIVERY"
	sharedSubs      amqp10.Symbol = "SHARED-SUBS"
	soleConnection  amqp10.Symbol = "sole-connection-for-container"
)

// The codes of sasl-outcome. Spec: 5.3.3.6.
const (
	saslOK        = 0
	saslRefused   = 1
	saslTransient = 4
)

const anonymous = "ANONYMOUS"

// vhostPrefix begins a hostname that names a vhost.
const vhostPrefix = "vhost:"

// idleTimeoutMin is the least idle-time-out that a client may ask for. The transport looks at a connection once a
// second.
const idleTimeoutMin = time.Second

// handshakeValuesMax limits the values in a frame of the handshake. A value may take no byte in the frame, and a
// hundred bytes when it is decoded. No user's budget is charged for that yet.
const handshakeValuesMax = 256

// errHungUp means that the client disconnected or timed out.
var errHungUp = errors.New("client disconnected during the handshake")

// handshake takes the connection from accepted to open, or to closing if the client is refused with a close. It reports
// whether one of the two has succeeded.
func (c *conn) handshake() bool {
	c.FrameMax, c.sendMax = max(c.srv.opt.InitialFrameMax, amqp10.FrameMinSize), amqp10.FrameMinSize
	err := c.login()
	var peer amqp10.Open
	if err == nil {
		c.FrameMax = int(c.srv.opt.FrameMax)
		err = c.expect(amqp10.FrameAMQP, &peer)
	}
	if err == nil {
		err = c.open(&peer)
		if err != nil && !expectsHangUp(&peer) {
			// Spec: 2.4.1. Even a refusal begins with open.
			failed := amqp10.Entry{Key: amqp10.Symbol("amqp:connection-establishment-failed"), Value: true}
			c.send(0, c.ownOpen(failed))
			c.fail(err)
			return true
		}
	}
	if err != nil {
		if err != errHungUp {
			c.SetCloseCause(err)
			c.DiscardInput(time.Second) // so that no reset destroys the last answer
		}
		return false
	}
	c.send(0, c.ownOpen())
	c.phase = open
	c.SetSilenceMax(c.srv.opt.IdleTimeout)
	// The client's value is the one that heartbeats serve. Without one they do no harm.
	c.EndHandshake(cmp.Or(time.Duration(peer.IdleTimeOut)*time.Millisecond, c.srv.opt.IdleTimeout))
	return true
}

// expectsHangUp reports whether peer is the open of RabbitMQ's Python client for a named vhost. That client does
// not say its name, and has the default limits of Qpid Proton. Quirk: the client reports a refusal to its
// application only if the socket is closed in place of open, as RabbitMQ does. The reason is then only in the broker's
// log.
func expectsHangUp(peer *amqp10.Open) bool {
	return peer.MaxFrameSize == 1<<15 && peer.ChannelMax == 1<<15-1 && len(peer.Properties) == 0 &&
		strings.HasPrefix(peer.Hostname, vhostPrefix)
}

// login exchanges the protocol headers, with SASL between them. A client that leaves SASL out is anonymous.
func (c *conn) login() error {
	header, err := c.protocolHeader()
	switch {
	case err != nil:
		return err
	case header == amqp10.SASLHeader:
		if err := c.sasl(); err != nil {
			return err
		}
		header, err = c.protocolHeader()
		if err != nil {
			return err
		}
	case !c.loggedIn():
		if err := c.Login(anonymous, nil); err != nil {
			c.Send([]byte(amqp10.SASLHeader)) // Spec: 5.3.1
			return err
		}
	}
	c.Send([]byte(amqp10.ProtocolHeader))
	if header != amqp10.ProtocolHeader {
		return fmt.Errorf("the protocol header %q follows SASL", header)
	}
	return nil
}

func (c *conn) loggedIn() bool { return c.Access().User != nil }

// protocolHeader consumes the next eight bytes.
func (c *conn) protocolHeader() (string, error) {
	const size = len(amqp10.ProtocolHeader)
	for c.In.Want(size) == nil {
		if err := c.read(); err != nil {
			return "", err
		}
	}
	defer c.In.Skip(size)
	return string(c.In.Peek(size)), nil
}

// read reads once during the handshake.
func (c *conn) read() error {
	if n, err := c.Read(); n <= 0 {
		c.RecordReadError(err)
		return errHungUp
	}
	return nil
}

// expect waits for the next frame that is not empty, and decodes it into performative.
func (c *conn) expect(frameType uint8, performative amqp10.Composite) error {
	for {
		f, ok, err := amqp10.NextFrame(&c.In, c.FrameMax)
		switch {
		case err != nil:
			return err
		case !ok:
			if err := c.read(); err != nil {
				return err
			}
		case len(f.Body) == 0:
		case f.Type != frameType:
			return fmt.Errorf("a frame of type %d has come in place of type %d", f.Type, frameType)
		case amqp10.Raw(f.Body).Elements() > handshakeValuesMax:
			return fmt.Errorf("a frame of the handshake has more than %d values", handshakeValuesMax)
		default:
			_, err := performative.Decode(f.Body)
			return err
		}
	}
}

// sasl logs the client in. Spec: 5.3.2.
func (c *conn) sasl() error {
	offer := amqp10.SASLMechanisms{SASLServerMechanisms: amqp10.Symbols{anonymous, "PLAIN"}}
	if !c.loggedIn() {
		offer.SASLServerMechanisms = nil
		for name := range strings.FieldsSeq(c.Mechanisms()) {
			offer.SASLServerMechanisms = append(offer.SASLServerMechanisms, amqp10.Symbol(name))
		}
	}
	c.Send(amqp10.AppendFrame([]byte(amqp10.SASLHeader), amqp10.FrameSASL, 0, &offer))
	var init amqp10.SASLInit
	if err := c.expect(amqp10.FrameSASL, &init); err != nil {
		return err
	}
	if init.Mechanism == "PLAIN" && len(init.InitialResponse) == 0 { // RFC 4422, 5
		c.Send(amqp10.AppendFrame(nil, amqp10.FrameSASL, 0, &amqp10.SASLChallenge{}))
		var answer amqp10.SASLResponse
		if err := c.expect(amqp10.FrameSASL, &answer); err != nil {
			return err
		}
		init.InitialResponse = answer.Response
	}
	var err error
	if !c.loggedIn() {
		err = c.Login(string(init.Mechanism), init.InitialResponse)
	}
	outcome := amqp10.SASLOutcome{Code: saslOK}
	if refused, ok := errors.AsType[*auth.LoginError](err); ok && refused.Undecided {
		outcome.Code = saslTransient
	} else if err != nil {
		outcome.Code = saslRefused
	}
	c.Send(amqp10.AppendFrame(nil, amqp10.FrameSASL, 0, &outcome))
	return err
}

// open applies the client's open. The error is for the client.
func (c *conn) open(peer *amqp10.Open) error {
	opt := &c.srv.opt
	if peer.MaxFrameSize < amqp10.FrameMinSize {
		return faultf(invalidField, "max-frame-size %d is below the minimum of %d", peer.MaxFrameSize,
			amqp10.FrameMinSize)
	}
	c.sendMax = int(min(peer.MaxFrameSize, opt.FrameMax))
	if idle := time.Duration(peer.IdleTimeOut) * time.Millisecond; idle > 0 && idle < idleTimeoutMin {
		return faultf(invalidField, "idle-time-out %d is below the minimum of %d", peer.IdleTimeOut,
			idleTimeoutMin.Milliseconds())
	}
	if err := c.srv.service.Broker.Gate().Require(versions.AMQP10); err != nil {
		return err
	}
	c.Container, c.Heartbeat, c.ChannelMax = peer.ContainerID, opt.IdleTimeout, opt.SessionMax
	c.Properties = propertiesOf(peer.Properties)
	vhost, named := strings.CutPrefix(peer.Hostname, vhostPrefix)
	if !named {
		vhost = opt.DefaultVHost
	}
	if err := c.Open(vhost); err != nil {
		return err
	}
	if peer.DesiredCapabilities.Has(soleConnection) {
		return c.claimContainer()
	}
	return nil
}

// ownOpen returns the broker's open, with further properties.
func (c *conn) ownOpen(more ...amqp10.Entry) *amqp10.Open {
	opt, node := &c.srv.opt, c.srv.service.Broker.Node()
	properties := append(amqp10.Map{{Key: amqp10.Symbol("node"), Value: node}}, more...)
	for _, p := range c.srv.service.ServerProperties().With("version", Version) {
		if c.sendMax >= 2*amqp10.FrameMinSize || p.Name == "product" || p.Name == "version" {
			properties = append(properties, amqp10.Entry{Key: amqp10.Symbol(p.Name), Value: p.Value})
		}
	}
	return &amqp10.Open{
		ContainerID: node, MaxFrameSize: opt.FrameMax, ChannelMax: uint16(opt.SessionMax - 1),
		// Spec: 2.4.5. A peer announces half of its timeout.
		IdleTimeOut:         uint32(min(opt.IdleTimeout.Milliseconds()/2, math.MaxUint32)),
		OfferedCapabilities: amqp10.Symbols{linkPairs, anonymousRelay, delayedDelivery, sharedSubs, soleConnection},
		Properties:          properties,
	}
}

// propertiesOf returns the client's properties that a table can hold.
func propertiesOf(m amqp10.Map) (t amqp.Table) {
	for _, e := range m {
		if f, err := fieldOf(e, 0); err == nil {
			t = append(t, f)
		}
	}
	return slices.Clip(t)
}
