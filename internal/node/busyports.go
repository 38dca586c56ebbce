package node

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
)

// withBusyPorts adds the other ports that are in use to the error about a port in use. Another broker has all the
// default ports, and the operator would otherwise learn of them one start at a time. The node's ports are closed.
func (n *Node) withBusyPorts(err error) error {
	if !errors.Is(err, syscall.EADDRINUSE) {
		return err
	}
	var busy []string
	probe := func(addr, setting string) {
		if addr == "" || strings.Contains(err.Error(), " "+addr+" ") {
			return
		}
		l, failed := n.machine.Network.Listen(net.ListenConfig{}, addr)
		switch {
		case failed == nil:
			l.Close()
		case errors.Is(failed, syscall.EADDRINUSE):
			busy = append(busy, fmt.Sprintf("%s (%s)", addr, setting))
		}
	}
	cfg := n.Settings()
	for _, p := range configuredPorts(cfg) {
		if !p.optional {
			probe(p.addr, p.setting)
		}
	}
	probe(cfg.Management.Addr(), "management.tcp.port")
	probe(cfg.Management.TLSAddr(), "management.ssl.port")
	probe(cfg.Prometheus.Addr(), "prometheus.tcp.port")
	probe(cfg.Prometheus.TLSAddr(), "prometheus.ssl.port")
	if len(busy) == 0 {
		return err
	}
	return fmt.Errorf("%w; also in use: %s", err, strings.Join(busy, ", "))
}
