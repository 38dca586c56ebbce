package broker

import (
	"encoding/binary"
	"net/netip"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// Events about clients: see event_definitions.go.

// EmitConnectionCreated publishes the event for an opened connection.
func (b *Broker) EmitConnectionCreated(c Client) {
	b.Event("connection.created", func() amqp.Table {
		i := c.Connection()
		s := i.Security()
		t := amqp.Table{
			{Name: "name", Value: i.Name},
			{Name: "pid", Value: i.Name},
			{Name: "node", Value: b.opt.Node},
			{Name: "vhost", Value: i.VHost},
			{Name: "user", Value: i.User},
			{Name: "type", Value: "network"},
			{Name: "protocol", Value: i.Protocol.Term},
			{Name: "auth_mechanism", Value: i.Mechanism},
			{Name: "host", Value: eventAddress(i.Host)},
			{Name: "port", Value: int64(i.Port)},
			{Name: "peer_host", Value: eventAddress(i.PeerHost)},
			{Name: "peer_port", Value: int64(i.PeerPort)},
			{Name: "timeout", Value: int64(i.Heartbeat.Seconds())},
			{Name: "frame_max", Value: int64(i.FrameMax)},
			{Name: "channel_max", Value: int64(i.ChannelMax)},
			{Name: "connected_at", Value: i.ConnectedAt.UnixMilli()},
			{Name: "client_properties", Value: eventArguments(i.Properties)},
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
		if _, ok := c.(SessionClient); ok {
			t = append(t, amqp.Field{Name: "container_id", Value: i.Container})
		}
		return append(t, userProvided(i.Properties)...)
	})
}

// emitConnectionClosed publishes the event for a closed connection.
func (b *Broker) emitConnectionClosed(c Client) {
	b.Event("connection.closed", func() amqp.Table {
		i := c.Connection()
		return append(amqp.Table{
			{Name: "name", Value: i.Name},
			{Name: "pid", Value: i.Name},
			{Name: "node", Value: b.opt.Node},
			{Name: "client_properties", Value: eventArguments(i.Properties)},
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

// eventAddress formats an IP address as in events, as an Erlang term: 127.0.0.1 is {127,0,0,1}.
func eventAddress(ip string) string {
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

// EmitChannel publishes the event for an opened or closed channel of c.
func (b *Broker) EmitChannel(c Client, number int, open bool) {
	if !open {
		b.Event("channel.closed", func() amqp.Table {
			return amqp.Table{{Name: "pid", Value: channelName(c.Name(), number)}, performedBy(c)}
		})
		return
	}
	b.Event("channel.created", func() amqp.Table {
		name := channelName(c.Name(), number)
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

// EmitConsumerCreated publishes the event for a new consumer on connection c.
func (b *Broker) EmitConsumerCreated(c Client, i *ConsumerInfo) {
	b.Event("consumer.created", func() amqp.Table {
		return append(consumerFields(c, i), amqp.Table{
			{Name: "ack_required", Value: i.AckRequired},
			{Name: "exclusive", Value: i.Exclusive},
			{Name: "prefetch_count", Value: int64(i.Prefetch)},
			{Name: "arguments", Value: eventArguments(i.Arguments)},
		}...)
	})
}

// EmitConsumerDeleted publishes the event for a cancelled consumer. c is nil if the client has not cancelled it.
func (b *Broker) EmitConsumerDeleted(c Client, i *ConsumerInfo) {
	b.Event("consumer.deleted", func() amqp.Table { return consumerFields(c, i) })
}

func consumerFields(c Owner, i *ConsumerInfo) amqp.Table {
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
	Protocol       Protocol
	Connection     string // name of the connection
	User           string // as sent by the client
	Mechanism      string
	Host, PeerHost string
	PeerPort       int
	TLS            bool
	Refused        string // reason for the log; "" if it succeeded
}

// EmitLogin publishes the event for an attempt to log in.
func (b *Broker) EmitLogin(l *Login) {
	event := "user.authentication.success"
	if l.Refused != "" {
		event = "user.authentication.failure"
	}
	b.Event(event, func() amqp.Table {
		t := amqp.Table{
			{Name: "name", Value: l.User},
			{Name: "connection_name", Value: l.Connection},
			{Name: "connection_type", Value: "network"},
			{Name: "protocol", Value: l.Protocol.Term},
			{Name: "auth_mechanism", Value: l.Mechanism},
			{Name: "host", Value: eventAddress(l.Host)},
			{Name: "peer_host", Value: eventAddress(l.PeerHost)},
			{Name: "peer_port", Value: int64(l.PeerPort)},
			{Name: "ssl", Value: l.TLS},
		}
		if l.Refused != "" {
			t = append(t, amqp.Field{Name: "error", Value: l.Refused})
		}
		return t
	})
}
