package event

import (
	"encoding/binary"
	"net/netip"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/connection"
)

// ConnectionCreated publishes the event for an opened connection.
func (e *Emitter) ConnectionCreated(c connection.Client) {
	e.Emit("connection.created", func() amqp.Table {
		i := c.Connection()
		s := i.Security()
		t := amqp.Table{
			{Name: "name", Value: i.Name},
			{Name: "pid", Value: i.Name},
			{Name: "node", Value: e.Node},
			{Name: "vhost", Value: i.VHost},
			{Name: "user", Value: i.User},
			{Name: "type", Value: "network"},
			{Name: "protocol", Value: i.Protocol.Term},
			{Name: "auth_mechanism", Value: i.Mechanism},
			{Name: "host", Value: address(i.Host)},
			{Name: "port", Value: int64(i.Port)},
			{Name: "peer_host", Value: address(i.PeerHost)},
			{Name: "peer_port", Value: int64(i.PeerPort)},
			{Name: "timeout", Value: int64(i.Heartbeat.Seconds())},
			{Name: "frame_max", Value: int64(i.FrameMax)},
			{Name: "channel_max", Value: int64(i.ChannelMax)},
			{Name: "connected_at", Value: i.ConnectedAt.UnixMilli()},
			{Name: "client_properties", Value: arguments(i.Properties)},
			{Name: "ssl", Value: i.TLS != nil},
			{Name: "ssl_protocol", Value: s.Protocol},
			{Name: "ssl_key_exchange", Value: s.KeyExchange},
			{Name: "ssl_cipher", Value: s.Cipher},
			{Name: "ssl_hash", Value: s.Hash},
			{Name: "peer_cert_subject", Value: s.Subject},
			{Name: "peer_cert_issuer", Value: s.Issuer},
			{Name: "peer_cert_validity", Value: s.Validity},
			performedBy(c),
		}
		if _, ok := c.(connection.SessionClient); ok {
			t = append(t, amqp.Field{Name: "container_id", Value: i.Container})
		}
		return append(t, userProvided(i.Properties)...)
	})
}

// ConnectionClosed publishes the event for a closed connection.
func (e *Emitter) ConnectionClosed(c connection.Client) {
	e.Emit("connection.closed", func() amqp.Table {
		i := c.Connection()
		return append(amqp.Table{
			{Name: "name", Value: i.Name},
			{Name: "pid", Value: i.Name},
			{Name: "node", Value: e.Node},
			{Name: "client_properties", Value: arguments(i.Properties)},
		}, userProvided(i.Properties)...)
	})
}

// userProvided returns the connection name that the client has set, if any.
func userProvided(properties amqp.Table) amqp.Table {
	if name, ok := properties.Lookup("connection_name"); ok {
		return amqp.Table{{Name: "user_provided_name", Value: name}}
	}
	return nil
}

// address formats an IP address as in events, as an Erlang term: 127.0.0.1 is {127,0,0,1}.
func address(ip string) string {
	a, err := netip.ParseAddr(ip)
	if err != nil {
		return ip
	}
	var parts []string
	if a.Is4() {
		parts = strings.Split(ip, ".")
	} else {
		for b := a.As16(); len(parts) < 8; {
			parts = append(parts, strconv.Itoa(int(binary.BigEndian.Uint16(b[2*len(parts):]))))
		}
	}
	return "{" + strings.Join(parts, ",") + "}"
}

// Channel publishes the event for an opened or closed channel of c.
func (e *Emitter) Channel(c connection.Client, number int, open bool) {
	if !open {
		e.Emit("channel.closed", func() amqp.Table {
			return amqp.Table{{Name: "pid", Value: connection.ChannelName(c.Name(), number)}, performedBy(c)}
		})
		return
	}
	e.Emit("channel.created", func() amqp.Table {
		name := connection.ChannelName(c.Name(), number)
		return amqp.Table{
			{Name: "name", Value: name},
			{Name: "pid", Value: name},
			{Name: "connection", Value: c.Name()},
			{Name: "number", Value: int64(number)},
			{Name: "user", Value: c.User()},
			{Name: "vhost", Value: c.VHost()},
			performedBy(c),
		}
	})
}

// ConsumerCreated publishes the event for a new consumer on connection c.
func (e *Emitter) ConsumerCreated(c connection.Client, i *connection.ConsumerInfo) {
	e.Emit("consumer.created", func() amqp.Table {
		return append(consumerFields(c, i), amqp.Table{
			{Name: "ack_required", Value: i.AckRequired},
			{Name: "exclusive", Value: i.Exclusive},
			{Name: "prefetch_count", Value: int64(i.Prefetch)},
			{Name: "arguments", Value: arguments(i.Arguments)},
		}...)
	})
}

// ConsumerDeleted publishes the event for a cancelled consumer. c is nil if the client has not cancelled it.
func (e *Emitter) ConsumerDeleted(c connection.Client, i *connection.ConsumerInfo) {
	e.Emit("consumer.deleted", func() amqp.Table { return consumerFields(c, i) })
}

func consumerFields(c connection.Client, i *connection.ConsumerInfo) amqp.Table {
	return amqp.Table{
		{Name: "consumer_tag", Value: i.Tag},
		{Name: "queue", Value: i.Queue},
		{Name: "channel", Value: i.ChannelName()},
		{Name: "vhost", Value: i.VHost},
		performedBy(c),
	}
}

// A Login describes an attempt to log in.
type Login struct {
	Protocol       connection.Protocol
	Connection     string // name of the connection
	User           string // see auth.LoginError
	Mechanism      string
	Host, PeerHost string
	PeerPort       int
	TLS            bool
	Refused        string // reason for the log; "" if it succeeded
}

// LoginAttempt publishes the event for an attempt to log in.
func (e *Emitter) LoginAttempt(l *Login) {
	event := "user.authentication.success"
	if l.Refused != "" {
		event = "user.authentication.failure"
	}
	e.Emit(event, func() amqp.Table {
		t := amqp.Table{
			{Name: "name", Value: l.User},
			{Name: "connection_name", Value: l.Connection},
			{Name: "connection_type", Value: "network"},
			{Name: "protocol", Value: l.Protocol.Term},
			{Name: "auth_mechanism", Value: l.Mechanism},
			{Name: "host", Value: address(l.Host)},
			{Name: "peer_host", Value: address(l.PeerHost)},
			{Name: "peer_port", Value: int64(l.PeerPort)},
			{Name: "ssl", Value: l.TLS},
		}
		if l.Refused != "" {
			t = append(t, amqp.Field{Name: "error", Value: l.Refused})
		}
		return t
	})
}
