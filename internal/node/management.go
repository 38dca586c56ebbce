package node

import (
	"crypto/tls"
	"net"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt"
	"github.com/warrenmq/warren/internal/mgmt/groups"
	"github.com/warrenmq/warren/internal/mgmt/messages"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/status"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/internal/store/scrub"
)

// openManagement creates the management API and opens its ports, unless they are disabled. No request is answered
// before serveManagement.
func (n *Node) openManagement(
	name string, users *auth.Store, scrubber *scrub.Scrubber, before []service,
) ([]net.Listener, error) {
	ports, err := n.openServices("management", n.cfg.Management, n.certificates.of("management.ssl"), before, "http",
		"https")
	if err != nil {
		return nil, err
	}
	n.mgmt = mgmt.New(mgmt.Options{
		Broker: n.broker, Users: users, Log: n.log, Host: n, API: n.cfg.API, Node: name, Version: CompatibleVersion,
		SSO: signOnClients(n.cfg, users), Scrubber: scrubber, Extensions: n.apiExtensions(), WarrenVersion: Version,
		SchemaRegistry: n.cfg.SchemaRegistry,
	})
	return ports, nil
}

// apiExtensions returns what the diagnosis, the backups and the protocols add to the management API.
func (n *Node) apiExtensions() []mgmt.Extension {
	own := func(*messages.API) []rest.Route { return append(n.checker.Routes(), n.backups.Routes()...) }
	all := []mgmt.Extension{{Routes: own}}
	for _, p := range plugin.All() {
		all = append(all, p.API)
	}
	return all
}

// monitorGroups samples the lag of all groups, until the node stops.
func (n *Node) monitorGroups() {
	groups.Monitor(n.broker, mgmt.GroupKinds(n.apiExtensions()), n.checker.Interval, n.stop)
}

// serveManagement starts answering management requests. All parts of the node must exist by now.
func (n *Node) serveManagement(ports []net.Listener) {
	for _, l := range ports {
		n.mgmt.Serve(l)
	}
	if m := n.member.Load(); m != nil {
		n.mgmt.ServeNodes(m.Net.Requests())
	}
}

// openServices opens the plain and TLS ports of an HTTP service, unless they are disabled. before lists the services
// that were open before the application was stopped.
func (n *Node) openServices(
	key string, cfg config.HTTP, cert *certificate, before []service, plain, secure string,
) (ports []net.Listener, err error) {
	limits := n.preauth.NewHTTPPort(key)
	for _, p := range []service{{protocol: plain}, {protocol: secure, secure: true}} {
		addr, setting := cfg.Addr(), key+".tcp.port"
		if p.secure {
			addr, setting = cfg.TLSAddr(), key+".ssl.port"
		}
		if addr == "" {
			continue
		}
		for _, s := range before {
			if s.protocol == p.protocol {
				addr = stableAddr(addr, s.addr)
			}
		}
		l, err := n.machine.Network.Listen(net.ListenConfig{}, addr)
		if err != nil {
			closeAll(ports)
			return nil, config.ListenError(addr, key, setting, err)
		}
		p.addr = l.Addr()
		n.services = append(n.services, p)
		n.log.Info("accepting "+key+" requests", "address", p.addr.String(), "tls", p.secure)
		var secure *tls.Config
		if p.secure {
			secure = cert.config()
		}
		ports = append(ports, limits.Listener(l, secure))
	}
	return ports, nil
}

// A service is the address of an HTTP listener.
type service struct {
	protocol string // RabbitMQ's name for it
	addr     net.Addr
	secure   bool
}

// ManagementAddr returns the address of the management API, preferring plain HTTP. It is nil if the API is disabled.
func (n *Node) ManagementAddr() net.Addr {
	for _, s := range n.services {
		if s.protocol == "http" || s.protocol == "https" {
			return s.addr
		}
	}
	return nil
}

// Listeners implements mgmt.Host.
func (n *Node) Listeners() (out []status.Listener) {
	for _, p := range n.ports() {
		l := status.Listener{Protocol: p.listenerName(), Addr: p.Addr()}
		if p.overTLS {
			l.Certificates = n.certificateOf(p).chain()
		}
		out = append(out, l)
	}
	for _, s := range n.services {
		l := status.Listener{Protocol: s.protocol, Addr: s.addr}
		switch s.protocol {
		case "https":
			l.Certificates = n.certificates.of("management.ssl").chain()
		case "https/prometheus":
			l.Certificates = n.certificates.of("prometheus.ssl").chain()
		}
		out = append(out, l)
	}
	return out
}

// LogFiles implements mgmt.Host.
func (n *Node) LogFiles() []string { return n.logs.Destinations() }
