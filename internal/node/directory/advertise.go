package directory

import (
	"cmp"
	"net/netip"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/protocol"
)

// This file decides which addresses clients are given, in the protocols that name nodes.
// docs/reference/stream-protocol.md has the rules for operators.
//
// A client takes a node's address from Metadata, connects to it, and compares it with the address in the answer to
// Open. If the two differ, the client reconnects for ever. So a node may name another node only by an address that the
// other node reports on a connection to that address: a fixed host, or an IP address that the other node listens on. In
// case of doubt a node names only itself, which is always correct because every node serves all streams.

// Endpoints are what a node tells the other nodes about its listeners.
type Endpoints struct {
	IP           netip.Addr               // at which the other nodes reach it; zero on a standalone node
	listenerPair                          // of the stream protocol
	Others       map[string]*listenerPair `json:",omitempty"` // by protocol
}

// A listenerPair is a node's listeners for one protocol.
type listenerPair struct{ Plain, TLS listenerSet }

// closed returns a copy of p whose listeners are suspended.
func (p listenerPair) closed() *listenerPair {
	p.Plain.Closed, p.TLS.Closed = true, true
	return &p
}

// pair returns the listeners for a protocol.
func (s *Endpoints) pair(protocol string) *listenerPair {
	if protocol == config.StreamName {
		return &s.listenerPair
	}
	if p := s.Others[protocol]; p != nil {
		return p
	}
	return new(listenerPair)
}

// A listenerSet is a node's listeners for one protocol with TLS, or those without.
type listenerSet struct {
	config.Advertised // Host is fixed if it is set
	Listeners         []netip.AddrPort
	Closed            bool // the listeners are suspended
}

// listenerSet returns the listeners for the clients that come like r.
func (s *Endpoints) listenerSet(r route) *listenerSet {
	if r.secure {
		return &s.pair(r.protocol).TLS
	}
	return &s.pair(r.protocol).Plain
}

// A route is the way by which a client has reached this node.
type route struct {
	local, remote netip.AddrPort // from the PROXY header, if there is one
	proxied       bool
	secure        bool // the port requires TLS
	protocol      string
	serverName    string // from the TLS handshake
}

// An advertiser chooses addresses for the clients of one node. It is immutable.
type advertiser struct {
	Endpoints
	host      string     // from the node's name
	container *container // nil if the node is not in one
}

// self returns this node's address for a client. only means that the client probably reaches no other node.
func (a *advertiser) self(r route) (at protocol.Address, only bool) {
	e, ip, single := a.listenerSet(r), r.local.Addr(), !a.IP.IsValid()
	at = protocol.Address{Host: hostText(ip), Port: cmp.Or(e.Port, int(r.local.Port()))}
	switch {
	case e.Host != "":
		return e.fixed(), false
	case r.proxied, single && r.serverName != "":
		at.Host = cmp.Or(r.serverName, at.Host)
		return at, true
	case a.published(r):
		at.Host = "localhost"
		return at, true
	case single && a.translated(r), r.secure && at.Host != "localhost": // Java sends no SNI for names without a dot
		at.Host = a.host
	}
	return at, false
}

// published reports whether a client has come from the container's host, through a published port.
func (a *advertiser) published(r route) bool {
	from := r.remote.Addr()
	if a.container == nil || !a.listenerSet(r).Listeners[0].Addr().IsUnspecified() {
		return false
	}
	// Without root, Podman connects from the container's own address. So does a client inside the container, to which
	// another node of a cluster may have named this address.
	return from == a.container.gateway || from == r.local.Addr() && !a.IP.IsValid()
}

// translated reports whether a client has probably connected to another address than the node sees, because of NAT.
func (a *advertiser) translated(r route) bool {
	from := r.remote.Addr()
	if a.container != nil {
		return !a.container.neighbour(from)
	}
	return r.local.Addr().IsPrivate() && from.IsGlobalUnicast() && !from.IsPrivate() && !sharedSpace.Contains(from)
}

// sharedSpace has the addresses of RFC 6598, which many clusters of Kubernetes and VPNs use like private ones.
var sharedSpace = netip.MustParsePrefix("100.64.0.0/10")

// other returns another node's address for a client of this node. ok is false if the client might not reach the
// address.
func (a *advertiser) other(s *Endpoints, r route) (at protocol.Address, ok bool) {
	e, local := s.listenerSet(r), r.local.Addr()
	if e.Closed || len(e.Listeners) == 0 {
		return at, false
	}
	if e.Host != "" {
		return e.fixed(), true
	}
	sameMachine := s.IP == a.IP || s.IP.IsLoopback()
	sameNetwork := local == a.IP && !local.IsLoopback() // the client reaches this node as the others do
	for _, l := range e.Listeners {
		ip := l.Addr()
		switch {
		case ip.IsUnspecified() && sameMachine:
			ip = local
		case ip.IsUnspecified():
			ip = s.IP
		}
		if sameMachine && (ip == local || ip.IsLoopback() && local.IsLoopback()) || sameNetwork && ip == s.IP {
			return protocol.Address{Host: hostText(ip), Port: cmp.Or(e.Port, int(l.Port()))}, true
		}
	}
	return at, false
}

// fixed returns the address of a listenerSet that has a Host and a listener.
func (e *listenerSet) fixed() protocol.Address {
	return protocol.Address{Host: e.Host, Port: cmp.Or(e.Port, int(e.Listeners[0].Port()))}
}

// hostText returns the text of ip. Both addresses of localhost get that name, since a client may connect to either.
func hostText(ip netip.Addr) string {
	if ip == netip.IPv6Loopback() || ip == netip.AddrFrom4([4]byte{127, 0, 0, 1}) {
		return "localhost"
	}
	return ip.String()
}
