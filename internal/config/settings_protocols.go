package config

import (
	"cmp"
	"math"
	"slices"
	"strconv"
)

// A Protocol describes the settings of a client protocol. The protocol's package passes it to Register.
type Protocol struct {
	Name  string // begins the keys of its ports, and names its listeners
	Title string // for people

	Port, TLSPort string // the usual ones; "": it shares the ports of AMQP
	Plugin        string // that opens Port in RabbitMQ; may be ""
	KeepAlive     bool   // it has no heartbeats, so TCP has to find dead clients
	DetectsTLS    bool   // with a certificate in ssl_options, its listeners without TLS accept TLS too
	WebSocket     *WebProtocol

	// Settings are all others. They are stored in a type of the protocol's own: see Section.
	Settings []Setting
	// Derive sets the defaults that depend on other settings. It must call Section, so that later calls change nothing.
	Derive func(*Config)
	// Anonymous returns the login of a client without credentials. The User is "" if such a client is refused.
	Anonymous func(*Config) AnonymousLogin
}

var registered []*Protocol

// Register adds the settings of a protocol. It may be called only while the program is initialised.
func Register(p *Protocol) { registered = append(registered, p) }

// Protocols returns the registered protocols. The caller must not change them.
func Protocols() []*Protocol { return registered }

// Section returns the part of c that has the type T. It is zero at first.
func Section[T any](c *Config) *T { return section[T](c, (*T)(nil)) }

func section[T any](c *Config, key any) *T {
	s, ok := c.sections[key]
	if !ok {
		s = new(T)
		c.sections[key] = s
	}
	return s.(*T)
}

// The names of the protocols whose settings this package has itself.
const (
	AMQPName   = "amqp"
	StreamName = "stream"
)

// PortsOf returns the ports of the protocol with a name, which must have ports of its own.
func (c *Config) PortsOf(name string) *Ports {
	switch name {
	case AMQPName:
		return &c.Ports
	case StreamName:
		return &c.StreamPorts
	}
	return section[Ports](c, name)
}

// A PortSet describes a protocol with ports of its own.
type PortSet struct {
	Name, Title string // as in Protocol
	Prefix      string // of its settings
	Port        string // the usual one, without TLS
	OwnProxy    bool   // it has a setting proxy_protocol with its prefix
	DetectsTLS  bool   // as in Protocol

	listeners string // the default listeners without TLS
	unset     string // describes the default if listeners cannot
	tlsPort   string
	keepAlive bool
}

// Listens reports whether clients of p have a port.
func (c *Config) Listens(p *Protocol) bool {
	ports := &c.Ports
	if p.Port != "" {
		ports = c.PortsOf(p.Name)
	}
	if len(ports.Listeners)+len(ports.TLSListeners) > 0 {
		return true
	}
	return p.WebSocket != nil && p.WebSocket.field(c).Port+p.WebSocket.field(c).TLSPort != ""
}

// PortSets returns the protocols with ports of their own, AMQP first.
func PortSets() []PortSet {
	list := []PortSet{
		{Name: AMQPName, Title: "AMQP", Port: "5672", listeners: "default = 5672", tlsPort: "5671"},
		{Name: StreamName, Title: "stream protocol", Prefix: "stream.", Port: "5552", tlsPort: "5551",
			unset: " Default: [5552 if AMQP has 5672](stream-protocol.md#listeners), on the same interfaces."},
	}
	for _, p := range registered {
		if p.Port != "" {
			list = append(list, PortSet{
				Name: p.Name, Title: p.Title, Prefix: p.Name + ".", Port: p.Port, OwnProxy: true, tlsPort: p.TLSPort,
				unset: " The usual port is " + p.Port + ". " + closedWithout(p.Plugin), keepAlive: p.KeepAlive,
				DetectsTLS: p.DetectsTLS,
			})
		}
	}
	return list
}

func (p PortSet) ports(c *Config) *Ports { return c.PortsOf(p.Name) }

// clear removes the listeners without TLS, including the default.
func (p PortSet) clear(c *Config) {
	p.ports(c).Listeners = nil
	if p.Name == StreamName {
		c.Stream.FollowsAMQP = false
	}
}

// closedWithout describes the default of a port that RabbitMQ's plugin opens. plugin may be "".
func closedWithout(plugin string) string {
	if plugin == "" {
		return "Default: closed."
	}
	return "Default: closed, unless `enabled_plugins` has `" + plugin + "`."
}

// deriveProtocols sets the defaults of the protocols that depend on other settings.
func (c *Config) deriveProtocols() {
	c.FirstFrameMax = c.InitialFrameMax
	for _, p := range registered {
		p.Derive(c)
	}
}

// ProtocolLogin returns a protocol's login for clients without credentials. user is "" and password nil if the
// protocol's settings do not have them.
func (c *Config) ProtocolLogin(user string, password *string) AnonymousLogin {
	login := AnonymousLogin{User: cmp.Or(user, c.Anonymous.User), Password: *cmp.Or(password, &c.Anonymous.Password)}
	if login.User == "none" {
		return AnonymousLogin{}
	}
	return login
}

// Ports are the listeners of one protocol.
type Ports struct {
	Listeners    []Listener // without TLS
	TLSListeners []Listener // with TLS, configured by Config.TLS
	TCP          TCP
	// Every connection begins with a PROXY protocol header. The stream protocol uses AMQP's value.
	ProxyProtocol bool
	// for a protocol that tells its clients the addresses of nodes
	Advertised, AdvertisedTLS Advertised
}

// HasTLS reports whether any protocol has a listener that accepts TLS.
func (c *Config) HasTLS() bool {
	return slices.ContainsFunc(PortSets(), func(p PortSet) bool {
		detects := p.DetectsTLS && len(p.ports(c).Listeners) > 0 && c.TLS.CertFile != "" && c.TLS.KeyFile != ""
		return detects || len(p.ports(c).TLSListeners) > 0
	})
}

func (p PortSet) settings() []Setting {
	plain, secure := "", "connections with TLS, usually "+p.tlsPort
	if p.DetectsTLS {
		plain = " With a certificate in `ssl_options`, the port accepts TLS too."
		secure = "connections that must use TLS, usually " + p.tlsPort + " in place of `" + p.Prefix + "listeners.tcp`"
	}
	out := []Setting{
		{Key: p.Prefix + "listeners.tcp.$name", Default: p.listeners,
			Doc: "Address for " + p.Title + " connections: `port`, `host:port` or `[ipv6]:port`. $name is any word. " +
				"Without a host, all interfaces." + plain + p.unset,
			Set:   listener(func(c *Config) *[]Listener { return &p.ports(c).Listeners }),
			Clear: p.clear},
		{Key: p.Prefix + "listeners.tcp",
			Doc: "`none` disables connections without TLS.",
			Set: none(p.clear)},
		{Key: p.Prefix + "listeners.ssl.$name",
			Doc: "Address for " + p.Title + " " + secure + ". " +
				"Requires `ssl_options.certfile` and `ssl_options.keyfile`.",
			Set: listener(func(c *Config) *[]Listener { return &p.ports(c).TLSListeners })},
		{Key: p.Prefix + "listeners.ssl",
			Doc: "`none` disables connections with TLS.",
			Set: none(func(c *Config) { p.ports(c).TLSListeners = nil })},
		{Key: p.Prefix + "tcp_listen_options.nodelay", Default: "true",
			Doc: "Send small packets at once (TCP_NODELAY).",
			Set: Boolean(func(c *Config) *bool { return &p.ports(c).TCP.NoDelay })},
		{Key: p.Prefix + "tcp_listen_options.keepalive", Default: strconv.FormatBool(p.keepAlive),
			Doc: "TCP keepalive on " + p.Title + " connections, in addition to heartbeats.",
			Set: Boolean(func(c *Config) *bool { return &p.ports(c).TCP.KeepAlive })},
		{Key: p.Prefix + "tcp_listen_options.sndbuf", Default: "0",
			Doc: "Size of the socket's send buffer in bytes; 0 is the system's default.",
			Set: Bytes(0, math.MaxInt32, func(c *Config) *int { return &p.ports(c).TCP.SendBuffer })},
		{Key: p.Prefix + "tcp_listen_options.recbuf", Default: "0",
			Doc: "Size of the socket's receive buffer in bytes; 0 is the system's default.",
			Set: Bytes(0, math.MaxInt32, func(c *Config) *int { return &p.ports(c).TCP.ReceiveBuffer })},
	}
	if p.OwnProxy {
		out = append(out, proxyProtocol(p.Prefix, p.Title+" connection",
			func(c *Config) *bool { return &p.ports(c).ProxyProtocol }))
	}
	return out
}

// proxyProtocol returns the setting that demands a PROXY protocol header from each connection of a kind.
func proxyProtocol(prefix, connection string, field func(*Config) *bool) Setting {
	return Setting{Key: prefix + "proxy_protocol", Default: "false",
		Doc: "`true`: every " + connection + " must start with a PROXY protocol header, version 1 or 2, " +
			"which contains the client's address.",
		Set: Boolean(field)}
}
