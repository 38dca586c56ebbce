package config

import (
	"math"
	"slices"
	"strconv"
)

// Protocols has the ports of all client protocols. A protocol is a field here and an entry in protocols or in
// webProtocols.
type Protocols struct {
	Ports       // AMQP 0-9-1 and 1.0
	StreamPorts Ports
	MQTTPorts   Ports
	STOMPPorts  Ports
	KafkaPorts  Ports

	WebMQTT, WebSTOMP, WebAMQP WebSocket
}

var protocols = []protocol{
	{name: "AMQP", listeners: "default = 5672", tlsPort: "5671",
		ports: func(c *Config) *Ports { return &c.Ports },
		clear: func(c *Config) { c.Listeners = nil }},
	{prefix: "stream.", name: "stream protocol", tlsPort: "5551",
		unset: " Default: [5552 if AMQP has 5672](stream-protocol.md#listeners), on the same interfaces.",
		ports: func(c *Config) *Ports { return &c.StreamPorts },
		clear: func(c *Config) { c.StreamPorts.Listeners, c.Stream.FollowsAMQP = nil, false }},
	{prefix: "mqtt.", name: "MQTT", tlsPort: "8883", ownProxy: true,
		unset: " The usual port is 1883. " + closedWithout("rabbitmq_mqtt"),
		ports: func(c *Config) *Ports { return &c.MQTTPorts },
		clear: func(c *Config) { c.MQTTPorts.Listeners = nil }},
	{prefix: "stomp.", name: "STOMP", tlsPort: "61614", ownProxy: true,
		unset: " The usual port is 61613. " + closedWithout("rabbitmq_stomp"),
		ports: func(c *Config) *Ports { return &c.STOMPPorts },
		clear: func(c *Config) { c.STOMPPorts.Listeners = nil }},
	{prefix: "kafka.", name: "Kafka", tlsPort: "9093", ownProxy: true, keepAlive: true,
		unset: " The usual port is 9092. Default: closed.",
		ports: func(c *Config) *Ports { return &c.KafkaPorts },
		clear: func(c *Config) { c.KafkaPorts.Listeners = nil }},
}

// closedWithout describes the default of a port that RabbitMQ's plugin opens.
func closedWithout(plugin string) string {
	return "Default: closed, unless `enabled_plugins` has `" + plugin + "`."
}

// A protocol is a client protocol with ports of its own.
type protocol struct {
	prefix    string // of its settings
	name      string
	listeners string // the default listeners without TLS
	unset     string // describes the default if listeners cannot
	tlsPort   string // the usual port for TLS
	ownProxy  bool   // it has a setting proxy_protocol with its prefix
	keepAlive bool   // it has no heartbeats, so TCP has to find dead clients
	ports     func(*Config) *Ports
	clear     func(*Config) // removes the listeners without TLS, including the default
}

// Ports are the listeners of one protocol.
type Ports struct {
	Listeners    []Listener // without TLS
	TLSListeners []Listener // with TLS, configured by Config.TLS
	TCP          TCP
	// Every connection begins with a PROXY protocol header. The stream protocol uses AMQP's value.
	ProxyProtocol bool
}

// HasTLS reports whether any protocol has a listener with TLS.
func (c *Config) HasTLS() bool {
	return slices.ContainsFunc(protocols, func(p protocol) bool { return len(p.ports(c).TLSListeners) > 0 })
}

func (p protocol) settings() []Setting {
	out := []Setting{
		{Key: p.prefix + "listeners.tcp.$name", Default: p.listeners,
			Doc: "Address for " + p.name + " connections: `port`, `host:port` or `[ipv6]:port`. $name is any word. " +
				"Without a host, all interfaces." + p.unset,
			Set:   listener(func(c *Config) *[]Listener { return &p.ports(c).Listeners }),
			Clear: p.clear},
		{Key: p.prefix + "listeners.tcp",
			Doc: "`none` disables connections without TLS.",
			Set: none(p.clear)},
		{Key: p.prefix + "listeners.ssl.$name",
			Doc: "Address for " + p.name + " connections with TLS, usually " + p.tlsPort + ". " +
				"Requires `ssl_options.certfile` and `ssl_options.keyfile`.",
			Set: listener(func(c *Config) *[]Listener { return &p.ports(c).TLSListeners })},
		{Key: p.prefix + "listeners.ssl",
			Doc: "`none` disables connections with TLS.",
			Set: none(func(c *Config) { p.ports(c).TLSListeners = nil })},
		{Key: p.prefix + "tcp_listen_options.nodelay", Default: "true",
			Doc: "Send small packets at once (TCP_NODELAY).",
			Set: boolean(func(c *Config) *bool { return &p.ports(c).TCP.NoDelay })},
		{Key: p.prefix + "tcp_listen_options.keepalive", Default: strconv.FormatBool(p.keepAlive),
			Doc: "TCP keepalive on " + p.name + " connections, in addition to heartbeats.",
			Set: boolean(func(c *Config) *bool { return &p.ports(c).TCP.KeepAlive })},
		{Key: p.prefix + "tcp_listen_options.sndbuf", Default: "0",
			Doc: "Size of the socket's send buffer in bytes; 0 is the system's default.",
			Set: bytes(0, math.MaxInt32, func(c *Config) *int { return &p.ports(c).TCP.SendBuffer })},
		{Key: p.prefix + "tcp_listen_options.recbuf", Default: "0",
			Doc: "Size of the socket's receive buffer in bytes; 0 is the system's default.",
			Set: bytes(0, math.MaxInt32, func(c *Config) *int { return &p.ports(c).TCP.ReceiveBuffer })},
	}
	if p.ownProxy {
		out = append(out, proxyProtocol(p.prefix, p.name+" connection",
			func(c *Config) *bool { return &p.ports(c).ProxyProtocol }))
	}
	return out
}

// proxyProtocol returns the setting that demands a PROXY protocol header from each connection of a kind.
func proxyProtocol(prefix, connection string, field func(*Config) *bool) Setting {
	return Setting{Key: prefix + "proxy_protocol", Default: "false",
		Doc: "`true`: every " + connection + " must start with a PROXY protocol header, version 1 or 2, " +
			"which contains the client's address.",
		Set: boolean(field)}
}
