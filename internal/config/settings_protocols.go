package config

import (
	"math"
	"slices"
)

// Protocols has the ports of all client protocols. A protocol is a field here and an entry in protocols.
type Protocols struct {
	Ports       // AMQP 0-9-1 and 1.0
	StreamPorts Ports
}

var protocols = []protocol{
	{name: "AMQP", listeners: "default = 5672", tlsPort: "5671",
		ports: func(c *Config) *Ports { return &c.Ports },
		clear: func(c *Config) { c.Listeners = nil }},
	{prefix: "stream.", name: "stream protocol", tlsPort: "5551",
		unset: " Default: [5552 if AMQP has 5672](stream-protocol.md#listeners), on the same interfaces.",
		ports: func(c *Config) *Ports { return &c.StreamPorts },
		clear: func(c *Config) { c.StreamPorts.Listeners, c.Stream.FollowsAMQP = nil, false }},
}

// A protocol is a client protocol with ports of its own.
type protocol struct {
	prefix    string // of its settings
	name      string
	listeners string // the default listeners without TLS
	unset     string // describes the default if listeners cannot
	tlsPort   string // the usual port for TLS
	ports     func(*Config) *Ports
	clear     func(*Config) // removes the listeners without TLS, including the default
}

// Ports are the listeners of one protocol.
type Ports struct {
	Listeners    []Listener // without TLS
	TLSListeners []Listener // with TLS, configured by Config.TLS
	TCP          TCP
}

// HasTLS reports whether any protocol has a listener with TLS.
func (c *Config) HasTLS() bool {
	return slices.ContainsFunc(protocols, func(p protocol) bool { return len(p.ports(c).TLSListeners) > 0 })
}

func (p protocol) settings() []Setting {
	return []Setting{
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
		{Key: p.prefix + "tcp_listen_options.keepalive", Default: "false",
			Doc: "TCP keepalive on " + p.name + " connections, in addition to heartbeats.",
			Set: boolean(func(c *Config) *bool { return &p.ports(c).TCP.KeepAlive })},
		{Key: p.prefix + "tcp_listen_options.sndbuf", Default: "0",
			Doc: "Size of the socket's send buffer in bytes; 0 is the system's default.",
			Set: bytes(0, math.MaxInt32, func(c *Config) *int { return &p.ports(c).TCP.SendBuffer })},
		{Key: p.prefix + "tcp_listen_options.recbuf", Default: "0",
			Doc: "Size of the socket's receive buffer in bytes; 0 is the system's default.",
			Set: bytes(0, math.MaxInt32, func(c *Config) *int { return &p.ports(c).TCP.ReceiveBuffer })},
	}
}
