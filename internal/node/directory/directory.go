// Package directory tells clients at which addresses they reach the nodes. The clients of the stream protocol and of
// Kafka ask for them.
package directory

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/mirror"
)

// A Port is a listener for the clients of a protocol.
type Port struct {
	Protocol                  string
	Addr                      net.Addr
	TLS                       bool
	Advertised, AdvertisedTLS config.Advertised // of the protocol
}

// Publish describes this node with its ports, for its own clients and for the other nodes. ip is the address at which
// the other nodes reach it; zero on a standalone node.
func (d *Directory) Publish(ports []Port, ip netip.Addr) {
	a := &advertiser{host: d.Host}
	if d.OwnMachine {
		a.container = findContainer()
	}
	a.Others = map[string]*listenerPair{}
	for _, p := range ports {
		if p.Protocol != config.StreamName && a.Others[p.Protocol] == nil {
			a.Others[p.Protocol] = new(listenerPair)
		}
		pair := a.pair(p.Protocol)
		pair.Plain.Advertised, pair.TLS.Advertised = p.Advertised, p.AdvertisedTLS
		e := a.listenerSet(route{protocol: p.Protocol, secure: p.TLS})
		e.Listeners = append(e.Listeners, addrPort(p.Addr))
	}
	a.IP = ip
	a.deriveHosts(&a.Plain, &a.TLS)
	for _, pair := range a.Others {
		a.deriveHosts(&pair.Plain, &pair.TLS)
	}
	d.publish(a)
}

// deriveHosts sets the fixed hosts of one protocol's listeners that the settings leave open.
func (a *advertiser) deriveHosts(plain, secure *listenerSet) {
	secure.Host = cmp.Or(secure.Host, plain.Host)
	if !a.IP.IsValid() {
		return
	}
	secure.Host = cmp.Or(secure.Host, a.host) // certificates have names
	own := func(p netip.Prefix) bool { return p.Addr() == a.IP }
	if !a.IP.IsLoopback() && !slices.ContainsFunc(ownNetworks(), own) { // behind NAT
		plain.Host = cmp.Or(plain.Host, a.host)
	}
}

// A Directory has the addresses of the nodes for all protocols. Set its exported fields before the first use.
type Directory struct {
	Name, Host string  // of this node, and the host in that name
	OwnMachine bool    // the node is not inside another program
	Cluster    Cluster // nil on a standalone node

	now atomic.Pointer[advertiser] // set before the first client is accepted
}

// A Cluster is the other nodes, and the placement of the queues.
type Cluster interface {
	Self() mirror.NodeID
	OtherNodes() []mirror.NodeID
	Up(mirror.NodeID) bool
	Decision(mirror.GroupID) *mirror.Decision
	Copies(queue uint64) rest.Copies
	PublishEndpoints(Endpoints)
	EndpointsOf(mirror.NodeID) *Endpoints // nil if they are not known
}

// A protocolDirectory is the protocol.Directory of one protocol.
type protocolDirectory struct {
	*Directory
	protocol string
}

// Of returns the directory for a protocol.
func (d *Directory) Of(name string) protocol.Directory { return protocolDirectory{d, name} }

// publish makes a the description of this node, for its own clients and for the other nodes.
func (d *Directory) publish(a *advertiser) {
	d.now.Store(a)
	if d.Cluster != nil {
		d.Cluster.PublishEndpoints(a.Endpoints)
	}
}

// Suspend stops all nodes from sending clients to this one, until the next publish.
func (d *Directory) Suspend() {
	a := *d.now.Load()
	a.listenerPair, a.Others = *a.closed(), maps.Clone(a.Others)
	for name, pair := range a.Others {
		a.Others[name] = pair.closed()
	}
	d.publish(&a)
}

// Self implements protocol.Directory.
func (d protocolDirectory) Self(c *transport.Conn) protocol.Address {
	at, _ := d.now.Load().self(d.routeOf(c))
	return at
}

// Locate implements protocol.Directory. This node stands in for a leader whose address it cannot give. If this
// node's listeners are suspended, a mirror stands in.
func (d protocolDirectory) Locate(
	q *broker.Queue, c *transport.Conn,
) (leader protocol.Address, ok bool, replicas []protocol.Address) {
	a, r, m := d.now.Load(), d.routeOf(c), d.Cluster
	self, only := a.self(r)
	if m == nil {
		return self, true, nil
	}
	decision := m.Decision(mirror.GroupID(q.Number()))
	if decision == nil || !m.Up(decision.Leader.Node) {
		return leader, false, nil
	}
	if only {
		return self, true, nil
	}
	open, me := !a.listenerSet(r).Closed, m.Self()
	var all []protocol.Address // the first is named as the leader
	add := func(n mirror.NodeID) {
		at, ok := self, n == me && open
		if s := m.EndpointsOf(n); s != nil && m.Up(n) {
			at, ok = a.other(s, r)
		}
		if ok && !slices.Contains(all, at) {
			all = append(all, at)
		}
	}
	add(decision.Leader.Node)
	if all == nil {
		add(me)
	}
	for _, one := range decision.InSync {
		if slices.Contains(decision.Targets, one.Node) {
			add(one.Node)
		}
	}
	if all == nil {
		return self, true, nil
	}
	return all[0], true, all[1:]
}

func (d protocolDirectory) routeOf(c *transport.Conn) route {
	r := route{protocol: d.protocol, local: addrPort(c.Local), remote: addrPort(c.Remote)}
	r.proxied = r.remote != addrPort(c.Socket().RemoteAddr())
	if t := c.TLS(); t != nil {
		r.secure, r.serverName = !c.DetectedTLS, t.ServerName
	}
	return r
}

// addrPort converts a TCP address, with IPv4 in its short form.
func addrPort(a net.Addr) netip.AddrPort {
	t, _ := a.(*net.TCPAddr) // nil gives zero
	return netip.AddrPortFrom(t.AddrPort().Addr().Unmap(), t.AddrPort().Port())
}

// soleNodeID is the id of a standalone node for clients, and of any node that is a client's only address.
// Behind a load balancer the client's next connection may reach another node, which must seem to be the same.
const soleNodeID = 0

// Nodes implements protocol.Directory.
func (d protocolDirectory) Nodes(c *transport.Conn) []protocol.Node {
	a, r, m := d.now.Load(), d.routeOf(c), d.Cluster
	self, only := a.self(r)
	sole := []protocol.Node{{ID: soleNodeID, Address: self}}
	if m == nil || only {
		return sole
	}
	nodes := []protocol.Node{{ID: int32(m.Self()), Address: self}}
	for _, n := range m.OtherNodes() {
		s := m.EndpointsOf(n)
		if s == nil {
			continue
		}
		switch at, ok := a.other(s, r); {
		case ok && at == self: // the nodes advertise a load balancer
			return sole
		case ok && m.Up(n):
			nodes = append(nodes, protocol.Node{ID: int32(n), Address: at})
		}
	}
	if len(nodes) > 1 && a.listenerSet(r).Closed {
		return nodes[1:]
	}
	return nodes
}

// Placement implements protocol.Directory.
func (d protocolDirectory) Placement(q *broker.Queue) (p protocol.Placement, ok bool) {
	m := d.Cluster
	if m == nil {
		return protocol.Placement{Leader: soleNodeID}, true
	}
	decision := m.Decision(mirror.GroupID(q.Number()))
	if decision == nil || !m.Up(decision.Leader.Node) {
		return p, false
	}
	p.Leader = int32(decision.Leader.Node)
	for _, n := range decision.Targets {
		p.Replicas = append(p.Replicas, int32(n))
	}
	for _, one := range decision.InSync {
		if slices.Contains(decision.Targets, one.Node) {
			p.InSync = append(p.InSync, int32(one.Node))
		}
	}
	return p, true
}

// LacksReplicas implements protocol.Directory.
func (d protocolDirectory) LacksReplicas(q *broker.Queue) bool {
	if d.Cluster == nil {
		return false
	}
	decision := d.Cluster.Decision(mirror.GroupID(q.Number()))
	return decision != nil && decision.Leader.Node != 0 && !decision.CanConfirm
}

// Members implements protocol.Directory.
func (d protocolDirectory) Members(q *broker.Queue) (leader string, members []string) {
	c := d.Cluster
	if c == nil {
		return d.Name, []string{d.Name}
	}
	if q.IsPartitioned() {
		q = q.Partitions()[0]
	}
	copies := c.Copies(q.Number())
	return copies.Leader, copies.Members()
}
