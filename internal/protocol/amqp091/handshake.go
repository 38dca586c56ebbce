package amqp091

import (
	"errors"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/protocol"
)

// silentCloseDelay is how long the socket stays open after a refused login, if the client does not support
// connection.close at that point.
const silentCloseDelay = 3 * time.Second

// handshake takes the connection from accepted to open. It reports whether that succeeded.
func (c *conn) handshake() bool {
	if !c.protocolHeader() {
		return false
	}
	c.FrameMax = c.srv.opt.InitialFrameMax
	err := c.negotiate()
	switch {
	case err == nil:
		c.phase = open
		c.EndHandshake(c.Heartbeat)
		return true
	case errors.Is(err, errHungUp):
		return false
	}
	var fault *amqp.Error
	if errors.As(err, &fault) && fault.Method == amqp.IDConnectionOpen { // this error is sent to the client
		c.logRefused("opening", fault.Text)
		c.refuse(fault)
		return false
	}
	var login *auth.LoginError
	if !errors.As(err, &login) || login.Reply.Code != amqp.AccessRefused {
		// After other handshake errors RabbitMQ closes the socket without a reply, and clients expect that.
		if c.Access().User != nil && fault != nil {
			err = errors.New("failed to negotiate connection parameters: " + fault.Text)
		}
		c.SetCloseCause(err)
		return false
	}
	c.logRefused("starting", login.Mechanism+" login refused: "+login.Reason)
	if !capable(c.Properties, "authentication_failure_close") {
		c.DiscardInput(silentCloseDelay)
		return false
	}
	c.refuse(login.Reply)
	return false
}

// refuse sends connection.close and waits for the answer.
func (c *conn) refuse(e *amqp.Error) {
	c.fail(e)
	c.ReadFor(protocol.CloseTimeout)
	for c.phase != closed {
		if c.takeFrames() != nil || c.phase == closed {
			return
		}
		n, _ := c.Read()
		if n <= 0 {
			return
		}
	}
}

// errHungUp means that the client disconnected or timed out.
var errHungUp = errors.New("client disconnected during the handshake")

// protocolHeader reads the client's first eight bytes. If they name no supported version, it answers with the broker's
// own header and returns false. Spec: 4.2.2.
func (c *conn) protocolHeader() bool {
	for c.In.Peek(8) == nil {
		n, err := c.Read()
		if n <= 0 {
			c.RecordReadError(err)
			return false
		}
	}
	switch string(c.In.Peek(8)) {
	case amqp.ProtocolHeader, "AMQP\x01\x01\x00\x09", "AMQP\x01\x01\x08\x00", "AMQP\x01\x01\x09\x01":
		c.In.Skip(8)
		return true
	}
	c.SetCloseCause(badHeader(string(c.In.Peek(8))))
	c.Socket().SetWriteDeadline(time.Now().Add(protocol.CloseTimeout))
	c.Socket().Write([]byte(amqp.ProtocolHeader))
	return false
}

// badHeader returns the cause for a wrong protocol header. RabbitMQ quotes the header; this names the usual mistakes.
func badHeader(header string) error {
	hint := ""
	switch {
	case strings.HasPrefix(header, "\x16\x03"):
		hint = " the client uses TLS"
	case strings.HasPrefix(header, "GET "):
		hint = " the client uses HTTP"
	case strings.HasPrefix(header, "PROXY "), strings.HasPrefix(header, "\r\n\r\n\x00"):
		hint = " the client sends a PROXY protocol header"
	}
	return errors.New("{bad_header,<<...>>}" + hint)
}

// expect waits for the next method on channel 0, which must be want. It decodes no other method: that might have a
// large table, for which no user is charged yet.
func (c *conn) expect(want amqp.MethodID, state string) (amqp.Method, error) {
	for {
		f, ok, err := amqp.NextFrame(&c.In, c.FrameMax)
		if err != nil {
			return nil, err
		}
		if !ok {
			n, err := c.Read()
			if n <= 0 {
				c.RecordReadError(err)
				return nil, errHungUp
			}
			continue
		}
		switch {
		case f.Type == amqp.FrameHeartbeat && f.Channel == 0:
		case f.Type == amqp.FrameMethod && f.Channel == 0:
			if id := amqp.PeekMethod(f.Payload); id != want {
				text := "unexpected method in connection state " + state
				return nil, &amqp.Error{Code: amqp.CommandInvalid, Text: text, Method: id}
			}
			return amqp.ParseMethod(f.Payload)
		case f.Type == amqp.FrameMethod:
			return nil, &amqp.Error{
				Code: amqp.ChannelError, Text: "unexpected method on channel before the connection is open",
				Method: amqp.PeekMethod(f.Payload),
			}
		default:
			return nil, amqp.Errorf(amqp.UnexpectedFrame, "frame of type %d before the connection is open", f.Type)
		}
	}
}

// negotiate exchanges connection.start, connection.tune and connection.open. Spec: 2.2.4.
func (c *conn) negotiate() error {
	mechanisms := "PLAIN" // for a client that is already logged in; its response is not checked
	loggedIn := c.Access().User != nil
	if !loggedIn {
		mechanisms = c.Mechanisms()
	}
	properties := append(amqp.Table{{Name: "capabilities", Value: capabilities}}, c.srv.service.ServerProperties()...)
	c.send(0, &amqp.ConnectionStart{
		VersionMajor: 0, VersionMinor: 9, ServerProperties: properties, Mechanisms: mechanisms,
		Locales: "en_US",
	})
	m, err := c.expect(amqp.IDConnectionStartOk, "starting")
	if err != nil {
		return err
	}
	start := m.(*amqp.ConnectionStartOk)
	c.Properties = start.ClientProperties
	c.canCancel = capable(c.Properties, "consumer_cancel_notify")
	c.canBlock = capable(c.Properties, "connection.blocked")
	if !loggedIn {
		if err := c.Login(start.Mechanism, []byte(start.Response)); err != nil {
			return err
		}
	}
	if err := c.tune(); err != nil {
		return err
	}
	m, err = c.expect(amqp.IDConnectionOpen, "opening")
	if err != nil {
		return err
	}
	open := m.(*amqp.ConnectionOpen)
	if err := c.Open(open.VirtualHost); err != nil {
		err.(*amqp.Error).Method = amqp.IDConnectionOpen
		return err
	}
	c.send(0, &amqp.ConnectionOpenOk{})
	return nil
}

// tune negotiates the limits. The client may lower the offered values.
func (c *conn) tune() error {
	o := &c.srv.opt
	channelMax := c.srv.service.Limits().ChannelMax
	c.send(0, &amqp.ConnectionTune{
		ChannelMax: channelMax, FrameMax: o.FrameMax, Heartbeat: uint16(o.Heartbeat / time.Second),
	})
	m, err := c.expect(amqp.IDConnectionTuneOk, "tuning")
	if err != nil {
		return err
	}
	ok := m.(*amqp.ConnectionTuneOk)
	if err := within("frame_max", ok.FrameMax, o.FrameMax, amqp.FrameMinSize); err != nil {
		return err
	}
	if err := within("channel_max", uint32(ok.ChannelMax), uint32(channelMax), 1); err != nil {
		return err
	}
	c.FrameMax, c.ChannelMax = int(ok.FrameMax), int(ok.ChannelMax)
	c.Heartbeat = time.Duration(ok.Heartbeat) * time.Second
	return nil
}

// within checks a negotiated value as RabbitMQ does: 0 means no limit, and is allowed only if 0 was offered.
func within(field string, asked, offered, least uint32) error {
	suffix := ""
	if asked == 0 {
		suffix = " (no limit)"
	}
	switch {
	case asked != 0 && asked < least:
		return &amqp.Error{Code: amqp.NotAllowed, Method: amqp.IDConnectionTuneOk, Text: amqp.Errorf(amqp.NotAllowed,
			"negotiated %s = %d%s is lower than the minimum allowed value (%d)", field, asked, suffix, least).Text}
	case offered != 0 && (asked == 0 || asked > offered):
		return &amqp.Error{Code: amqp.NotAllowed, Method: amqp.IDConnectionTuneOk, Text: amqp.Errorf(amqp.NotAllowed,
			"negotiated %s = %d%s is higher than the maximum allowed value (%d)", field, asked, suffix, offered).Text}
	}
	return nil
}

// capabilities is the table of that name in the server properties. It is never changed.
var capabilities any = amqp.Table{
	{Name: "publisher_confirms", Value: true},
	{Name: "exchange_exchange_bindings", Value: true},
	{Name: "basic.nack", Value: true},
	{Name: "consumer_cancel_notify", Value: true},
	{Name: "connection.blocked", Value: true},
	{Name: "consumer_priorities", Value: true},
	{Name: "authentication_failure_close", Value: true},
	{Name: "per_consumer_qos", Value: true},
	{Name: "direct_reply_to", Value: true},
	{Name: "consumer_selectors", Value: true}, // Warren's own: RabbitMQ ignores x-selector without an error
}

// capable reports whether the client's properties announce a capability.
func capable(properties amqp.Table, name string) bool {
	caps, _ := properties.Lookup("capabilities")
	t, _ := caps.(amqp.Table)
	v, _ := t.Lookup(name)
	return v == true
}
