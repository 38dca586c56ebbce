package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/front"
)

// A protocol is a client protocol with the ports that serve it.
type protocol struct {
	name string // name of its listeners in the management API
	config.Ports
	speak func() front.Protocol // not called before the node serves clients
}

// protocols returns all client protocols of the node. AMQP is the first: see Addrs.
func (n *Node) protocols() []protocol {
	return []protocol{
		{"amqp", n.cfg.Ports, func() front.Protocol { return n.server }},
		{"stream", n.cfg.StreamPorts, func() front.Protocol { return n.streams }},
	}
}

// A port is a listener for clients.
type port struct {
	net.Listener
	protocol
	overTLS bool
}

// listen opens the configured ports, without accepting clients yet.
func (n *Node) listen() (out []port, err error) {
	for _, p := range n.protocols() {
		for i, l := range slices.Concat(p.Listeners, p.TLSListeners) {
			addr := l.Addr
			if at := len(out); at < len(n.ports) {
				addr = again(addr, n.ports[at].Addr())
			}
			nl, err := listenTCP(addr, n.cfg.TCP)
			if err != nil {
				closeAll(out)
				return nil, fmt.Errorf("listen on %s: %w", l.Addr, err)
			}
			out = append(out, port{nl, p, i >= len(p.Listeners)})
		}
	}
	return out, nil
}

// listenTCP listens for clients. It switches off two defaults of package net that cost system calls for each client.
func listenTCP(addr string, o config.TCP) (net.Listener, error) {
	var c net.ListenConfig
	c.SetMultipathTCP(false) // such a client falls back to TCP, as with RabbitMQ
	if !o.KeepAlive {
		c.KeepAlive = -1
	}
	return c.Listen(context.Background(), "tcp", addr)
}

// accept starts accepting clients at the ports.
func (n *Node) accept(ports []port) {
	for _, p := range ports {
		var secure *tls.Config
		kind := "TCP"
		if p.overTLS {
			secure, kind = n.certificates.clients.config(), "TLS (SSL)"
		}
		n.log.Info("started " + kind + " listener on " + p.Addr().String())
		n.front.Serve(p.Listener, secure, p.speak())
	}
}

func closeAll[C io.Closer](list []C) {
	for _, c := range list {
		c.Close()
	}
}

// again returns the address to listen on. That is addr, unless its port is 0 and before is set: then it is before, so
// that the port stays the same when the application restarts.
func again(addr string, before net.Addr) string {
	if before != nil && strings.HasSuffix(addr, ":0") {
		return before.String()
	}
	return addr
}
