package node

import (
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/node/directory"
	"github.com/warrenmq/warren/internal/transport"
)

// A clientProtocol is a client protocol with the ports that serve it.
type clientProtocol struct {
	config.PortSet
	config.Ports
	listener            string            // name of its listeners in the management API
	logName, tlsLogName string            // RabbitMQ's words for them in the log
	defaults            []config.Listener // without TLS; they take another port if theirs is in use
}

// protocols returns the client protocols with ports of their own. AMQP is the first: see Addrs.
func protocols(cfg *config.Config) (list []clientProtocol) {
	for _, set := range config.PortSets() {
		p := clientProtocol{set, *cfg.PortsOf(set.Name), set.Name, set.Title + " TCP", set.Title + " TLS", nil}
		switch set.Name {
		case config.AMQPName:
			p.logName, p.tlsLogName = "TCP", "TLS (SSL)"
		case config.StreamName:
			p.Title, p.logName, p.tlsLogName = "the stream protocol", "Stream TCP", "Stream TLS"
			p.ProxyProtocol, p.defaults = cfg.ProxyProtocol, cfg.DefaultStreamListeners()
		}
		list = append(list, p)
	}
	return list
}

// byHeader returns the protocols that share the ports of AMQP, by the bytes with which their clients begin.
func (n *Node) byHeader() map[string]transport.Protocol {
	all := map[string]transport.Protocol{}
	for _, s := range n.servers {
		for _, header := range s.Headers {
			all[header] = s.Protocol
		}
	}
	return all
}

// A port is a listener for clients.
type port struct {
	net.Listener
	clientProtocol
	web     *config.WebProtocol // nil unless clients use WebSocket
	overTLS bool
	log     *slog.Logger

	addr, purpose, setting string // as configured, for config.ListenError
	optional               bool   // a default port, which gives way to a free one
}

// Accept returns the next client's socket, with the protocol's options set.
func (p port) Accept() (net.Conn, error) {
	c, err := p.Listener.Accept()
	if err == nil {
		compactAddr(c.RemoteAddr())
		compactAddr(c.LocalAddr())
		if err := prepare(c, p.TCP); err != nil {
			p.log.Warn("failed to set socket options", "peer", c.RemoteAddr().String(), "error", err)
		}
	}
	return c, err
}

// compactAddr copies the IP address of a new socket. The original keeps the system call's whole result in memory.
func compactAddr(a net.Addr) {
	if t, ok := a.(*net.TCPAddr); ok {
		t.IP = slices.Clone(t.IP)
	}
}

// ports returns the ports that were opened last; they may be closed by now.
func (n *Node) ports() []port {
	if p := n.opened.Load(); p != nil {
		return *p
	}
	return nil
}

// configuredPorts returns the ports that cfg asks for, without their listeners.
func configuredPorts(cfg *config.Config) (list []port) {
	for _, p := range protocols(cfg) {
		add := func(listeners []config.Listener, like port, key string) {
			for _, l := range listeners {
				like.clientProtocol, like.addr, like.setting = p, l.Addr, p.Prefix+key+l.Name
				list = append(list, like)
			}
		}
		add(p.Listeners, port{purpose: p.Title}, "listeners.tcp.")
		add(p.TLSListeners, port{purpose: p.Title + " with TLS", overTLS: true}, "listeners.ssl.")
		add(p.defaults, port{purpose: p.Title, optional: true}, "listeners.tcp.")
	}
	for _, w := range config.WebProtocols() {
		settings := cfg.WebSocketOf(w.Prefix)
		p := clientProtocol{
			PortSet: config.PortSet{Name: w.Name}, listener: strings.Replace(w.Prefix, "_", "-", 1),
			logName: w.Title + " WebSocket", tlsLogName: w.Title + " WebSocket TLS",
			Ports: config.Ports{TCP: config.TCP{NoDelay: true}, ProxyProtocol: settings.ProxyProtocol},
		}
		plain := port{clientProtocol: p, web: &w, purpose: w.Title + " over WebSocket"}
		secure := plain
		plain.addr, plain.setting = settings.Addr(), w.Prefix+".tcp.port"
		secure.addr, secure.setting, secure.overTLS = settings.TLSAddr(), w.Prefix+".ssl.port", true
		list = append(list, plain, secure)
	}
	return slices.DeleteFunc(list, func(p port) bool { return p.web != nil && p.addr == "" })
}

// listen opens the ports, without accepting clients yet.
func (n *Node) listen() (out []port, err error) {
	before := n.ports()
	for i, p := range configuredPorts(n.cfg) {
		addr := p.addr
		if i < len(before) {
			addr = stableAddr(addr, before[i].Addr())
		}
		if strings.HasPrefix(p.setting, "listeners.tcp.") {
			p.setting = "--listen or " + p.setting
		}
		p.log = n.log.With("category", "connection")
		p.Listener, err = n.listenTCP(addr, p.TCP)
		if err != nil && p.optional {
			n.log.Warn("default port not available: a free one is used", "protocol", p.listener,
				"error", config.ListenError(p.addr, p.purpose, p.setting, err))
			host, _, _ := net.SplitHostPort(addr)
			p.Listener, err = n.listenTCP(net.JoinHostPort(host, "0"), p.TCP)
		}
		if err != nil {
			closeAll(out)
			return nil, config.ListenError(p.addr, p.purpose, p.setting, err)
		}
		out = append(out, p)
	}
	return out, nil
}

// listenTCP listens for clients. It switches off two defaults of package net that cost system calls for each client.
func (n *Node) listenTCP(addr string, o config.TCP) (net.Listener, error) {
	var c net.ListenConfig
	c.SetMultipathTCP(false) // such a client falls back to TCP, as with RabbitMQ
	if !o.KeepAlive {
		c.KeepAlive = -1
	}
	return n.machine.Network.Listen(c, addr)
}

// prepare sets the options of an accepted socket, other than those of listenTCP.
func prepare(c net.Conn, o config.TCP) error {
	t, ok := c.(*net.TCPConn)
	if !ok {
		return nil
	}
	if !o.NoDelay { // package net has switched it on
		if err := t.SetNoDelay(false); err != nil {
			return err
		}
	}
	if o.SendBuffer > 0 {
		if err := t.SetWriteBuffer(o.SendBuffer); err != nil {
			return err
		}
	}
	if o.ReceiveBuffer > 0 {
		return t.SetReadBuffer(o.ReceiveBuffer)
	}
	return nil
}

// accept starts accepting clients at the ports. n.listenMu is held.
func (n *Node) accept(ports []port) {
	n.advertise(ports)
	for _, p := range ports {
		server := n.servers[p.Name]
		clients := transport.Port{Protocol: server.Protocol, Proxies: proxies(n.cfg, p.ProxyProtocol)}
		if p.Name == config.AMQPName {
			clients.Protocol = transport.ByPrefix(server.Protocol, n.byHeader())
		}
		kind := p.logName
		if p.overTLS {
			clients.TLS, kind = n.certificateOf(p).config(), p.tlsLogName
		} else if p.DetectsTLS {
			cert := n.certificateOf(p)
			clients.TLS, clients.DetectTLS = cert.config(), cert.exists
		}
		if p.web != nil {
			clients.WebSocket = webOptions(n.cfg, p.web, server.WebSocket)
		}
		n.log.Info("started " + kind + " listener on " + p.Addr().String())
		n.transport.ServePort(p, clients)
	}
}

// certificateOf returns the certificate of a port with TLS.
func (n *Node) certificateOf(p port) *certificate {
	if p.web != nil {
		return n.certificates.of(p.web.Prefix + ".ssl")
	}
	return n.certificates.of("ssl_options")
}

// listenerName returns the port's protocol in the management API.
func (p port) listenerName() string {
	switch {
	case p.web != nil && p.overTLS:
		return "https/" + p.listener
	case p.web != nil:
		return "http/" + p.listener
	case p.overTLS:
		return p.listener + "/ssl"
	}
	return p.listener
}

// suspend closes the ports; existing connections stay open. n.listenMu is held.
func (n *Node) suspend() {
	n.directory.Suspend()
	n.transport.Suspend()
}

func closeAll[C io.Closer](list []C) {
	for _, c := range list {
		c.Close()
	}
}

// stableAddr returns the address to listen on. If the port of addr is 0, the result is the earlier address before, so
// that the port stays the same when the application restarts. Otherwise, or if before is nil, the result is addr.
func stableAddr(addr string, before net.Addr) string {
	if before != nil && strings.HasSuffix(addr, ":0") {
		return before.String()
	}
	return addr
}

// advertise tells the clients of all nodes about the ports.
func (n *Node) advertise(ports []port) {
	var list []directory.Port
	for _, p := range ports {
		if p.web == nil && p.Name != config.AMQPName {
			list = append(list, directory.Port{
				Protocol: p.Name, Addr: p.Addr(), TLS: p.overTLS, Advertised: p.Advertised,
				AdvertisedTLS: p.AdvertisedTLS,
			})
		}
	}
	var at netip.AddrPort
	if m := n.member.Load(); m != nil {
		at, _ = netip.ParseAddrPort(m.Address()) // gossip has only IP addresses
	}
	n.directory.Publish(list, at.Addr().Unmap())
}
