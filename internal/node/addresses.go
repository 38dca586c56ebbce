package node

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/warrenmq/warren/internal/config"
)

// An Address is a TCP address at which settings make a node listen.
type Address struct {
	Addr    string // host:port; without a host, all interfaces
	Purpose string // for people, such as "AMQP with TLS"
	Setting string // the key that moves it

	optional bool // a default that gives way to a free port
}

// Addresses returns all addresses that cfg asks for, those for clients first.
func Addresses(cfg *config.Config) (list []Address) {
	for _, p := range configuredPorts(cfg) {
		list = append(list, Address{p.addr, p.purpose, p.setting, p.optional})
	}
	add := func(addr, purpose, setting string) { list = append(list, Address{addr, purpose, setting, false}) }
	add(cfg.Management.Addr(), "the web pages", "management.tcp.port")
	add(cfg.Management.TLSAddr(), "the web pages with TLS", "management.ssl.port")
	add(cfg.Prometheus.Addr(), "Prometheus", "prometheus.tcp.port")
	add(cfg.Prometheus.TLSAddr(), "Prometheus with TLS", "prometheus.ssl.port")
	add(cfg.Health.Addr(), "health checks", "warren.health.port")
	if cfg.Cluster.Secret != "" {
		add(cfg.Cluster.Listen, "other nodes", "warren.cluster_listen")
	}
	return slices.DeleteFunc(list, func(a Address) bool { return a.Addr == "" })
}

// withBusyPorts adds the other ports that are in use to the error about a port in use. Another broker has all the
// default ports, and the operator would otherwise learn of them one start at a time. The node's ports are closed.
func (n *Node) withBusyPorts(err error) error {
	if !errors.Is(err, syscall.EADDRINUSE) {
		return err
	}
	var busy []string
	for _, a := range Addresses(n.Settings()) {
		if a.optional || strings.Contains(err.Error(), " "+a.Addr+" ") {
			continue
		}
		l, failed := n.machine.Network.Listen(net.ListenConfig{}, a.Addr)
		switch {
		case failed == nil:
			l.Close()
		case errors.Is(failed, syscall.EADDRINUSE):
			busy = append(busy, fmt.Sprintf("%s (%s)", a.Addr, a.Setting))
		}
	}
	if len(busy) == 0 {
		return err
	}
	return fmt.Errorf("%w; also in use: %s", err, strings.Join(busy, ", "))
}
