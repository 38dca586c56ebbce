package config

import "slices"

// Protocols are the ports of all that clients speak. A protocol is a field here and an entry in protocols.
type Protocols struct {
	Ports       // AMQP 0-9-1
	StreamPorts Ports
}

var protocols = []protocol{
	{"listeners", "AMQP", "default = 5672", "5671", func(c *Config) *Ports { return &c.Ports }},
	{"stream.listeners", "stream protocol", "", "5551", func(c *Config) *Ports { return &c.StreamPorts }},
}

// A protocol is what clients speak at ports of their own.
type protocol struct {
	key       string // that its settings begin with
	name      string
	listeners string // by default, in the clear
	tlsPort   string // the usual one
	ports     func(*Config) *Ports
}

// Ports are where clients of a protocol come in.
type Ports struct {
	Listeners    []Listener // without TLS
	TLSListeners []Listener // with TLS, configured by Config.TLS
}

// HasTLS reports whether clients may come over TLS.
func (c *Config) HasTLS() bool {
	return slices.ContainsFunc(protocols, func(p protocol) bool { return len(p.ports(c).TLSListeners) > 0 })
}

func (p protocol) settings() []Setting {
	return []Setting{
		{Key: p.key + ".tcp.$name", Default: p.listeners,
			Doc: "Address for " + p.name + " connections: `port`, `host:port` or `[ipv6]:port`. $name is any word. " +
				"Without a host, all interfaces.",
			Set:   listener(func(c *Config) *[]Listener { return &p.ports(c).Listeners }),
			Clear: func(c *Config) { p.ports(c).Listeners = nil }},
		{Key: p.key + ".tcp",
			Doc: "`none` disables connections without TLS.",
			Set: none(func(c *Config) { p.ports(c).Listeners = nil })},
		{Key: p.key + ".ssl.$name",
			Doc: "Address for " + p.name + " over TLS, usually " + p.tlsPort + ". " +
				"Requires `ssl_options.certfile` and `ssl_options.keyfile`.",
			Set: listener(func(c *Config) *[]Listener { return &p.ports(c).TLSListeners })},
		{Key: p.key + ".ssl",
			Doc: "`none` disables connections with TLS.",
			Set: none(func(c *Config) { p.ports(c).TLSListeners = nil })},
	}
}
