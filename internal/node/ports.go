package node

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/transport"
)

// A clientProtocol is a client protocol with the ports that serve it.
type clientProtocol struct {
	name                string // name of its listeners in the management API
	title, prefix       string // its name in errors, and the prefix of its settings
	logName, tlsLogName string // RabbitMQ's words for them in the log
	config.Ports
	defaults []config.Listener         // without TLS; they take another port if theirs is in use
	handler  func() transport.Protocol // not called before the node serves clients
}

// The names of the listeners whose addresses the nodes tell clients.
const (
	streamProtocol = "stream"
	kafkaProtocol  = "kafka"
)

// protocols returns all client protocols of the node. AMQP is the first: see Addrs.
func (n *Node) protocols(cfg *config.Config) []clientProtocol {
	streamPorts := cfg.StreamPorts
	streamPorts.ProxyProtocol = cfg.ProxyProtocol
	return []clientProtocol{
		{"amqp", "AMQP", "", "TCP", "TLS (SSL)", cfg.Ports, nil, func() transport.Protocol {
			return n.amqp1.Beside(n.amqp)
		}},
		{streamProtocol, "the stream protocol", "stream.", "Stream TCP", "Stream TLS", streamPorts,
			cfg.DefaultStreamListeners(), func() transport.Protocol { return n.streams }},
		{"mqtt", "MQTT", "mqtt.", "MQTT TCP", "MQTT TLS", cfg.MQTTPorts, nil,
			func() transport.Protocol { return n.mqtt }},
		{"stomp", "STOMP", "stomp.", "STOMP TCP", "STOMP TLS", cfg.STOMPPorts, nil,
			func() transport.Protocol { return n.stomp }},
		{kafkaProtocol, "Kafka's protocol", "kafka.", "Kafka TCP", "Kafka TLS", cfg.KafkaPorts, nil,
			func() transport.Protocol { return n.kafka }},
	}
}

// A port is a listener for clients.
type port struct {
	net.Listener
	clientProtocol
	web     *webProtocol // nil unless clients use WebSocket
	overTLS bool
	log     *slog.Logger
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

// listen opens the ports, without accepting clients yet.
func (n *Node) listen() (out []port, err error) {
	before := n.ports()
	for _, p := range n.protocols(n.cfg) {
		configured := slices.Concat(p.Listeners, p.TLSListeners)
		for i, l := range slices.Concat(configured, p.defaults) {
			addr := l.Addr
			if at := len(out); at < len(before) {
				addr = stableAddr(addr, before[at].Addr())
			}
			overTLS := i >= len(p.Listeners) && i < len(configured)
			nl, err := n.listenTCP(addr, p.TCP)
			if err != nil && i >= len(configured) {
				n.log.Warn("default port not available: a free one is used", "protocol", p.name,
					"error", p.listenError(l, overTLS, err))
				host, _, _ := net.SplitHostPort(addr)
				nl, err = n.listenTCP(net.JoinHostPort(host, "0"), p.TCP)
			}
			if err != nil {
				closeAll(out)
				return nil, p.listenError(l, overTLS, err)
			}
			out = append(out, port{nl, p, nil, overTLS, n.log.With("category", "connection")})
		}
	}
	return n.listenWeb(out, before)
}

// listenError returns the error for a listener of the protocol that cannot be opened.
func (p clientProtocol) listenError(l config.Listener, overTLS bool, err error) error {
	if overTLS {
		return listenError(l.Addr, p.title+" with TLS", p.prefix+"listeners.ssl."+l.Name, err)
	}
	setting := p.prefix + "listeners.tcp." + l.Name
	if p.prefix == "" {
		setting = "--listen or " + setting
	}
	return listenError(l.Addr, p.title, setting, err)
}

// listenError says why addr cannot be opened for a purpose, and names the setting that moves the listener. Errors that
// are not about the address are returned unchanged.
func listenError(addr, purpose, setting string, err error) error {
	var failed *net.OpError
	if !errors.As(err, &failed) || failed.Op != "listen" {
		return err
	}
	remedy := "choose another address"
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		remedy = "another broker probably runs: stop it, or choose another port"
	case errors.Is(err, syscall.EACCES):
		remedy = "choose a port above 1023"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		remedy = "choose an address of this machine"
	}
	return fmt.Errorf("cannot listen on %s for %s: %w; %s with %s", addr, purpose, failed.Err, remedy, setting)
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
	n.directory.publish(n.advertiser(ports))
	for _, p := range ports {
		clients := transport.Port{Protocol: p.handler(), Proxies: proxies(n.cfg, p.ProxyProtocol)}
		kind := p.logName
		if p.overTLS {
			clients.TLS, kind = n.certificateOf(p).config(), p.tlsLogName
		}
		if p.web != nil {
			clients.WebSocket = p.web.options()
		}
		n.log.Info("started " + kind + " listener on " + p.Addr().String())
		n.transport.ServePort(p, clients)
	}
}

// certificateOf returns the certificate of a port with TLS.
func (n *Node) certificateOf(p port) *certificate {
	if p.web != nil {
		return p.web.certificate
	}
	return &n.certificates.clients
}

// listenerName returns the port's protocol in the management API.
func (p port) listenerName() string {
	switch {
	case p.web != nil && p.overTLS:
		return "https/" + p.name
	case p.web != nil:
		return "http/" + p.name
	case p.overTLS:
		return p.name + "/ssl"
	}
	return p.name
}

// suspend closes the ports; existing connections stay open. n.listenMu is held.
func (n *Node) suspend() {
	n.directory.suspend()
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
