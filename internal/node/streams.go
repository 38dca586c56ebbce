package node

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/kafka"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/mirror"
)

// openStreams creates the servers of the stream protocol and of Kafka's protocol.
func (n *Node) openStreams() {
	cfg := &n.cfg.Stream
	n.directory = &directory{member: n.member.Load()}
	n.streams = rabbitstream.New(n.sessions, rabbitstream.Options{
		Directory: n.directory, FrameMax: cfg.FrameMax, Heartbeat: cfg.Heartbeat,
		Credits: cfg.Credits, Unblock: min(cfg.Unblock, cfg.Credits), VerifyChecksums: cfg.VerifyChecksums,
	})
	n.kafka = kafka.New(n.sessions, kafka.Options{
		Kafka: n.cfg.Kafka, Directory: n.directory, VerifyChecksums: cfg.VerifyChecksums,
	})
}

// advertiser describes the node with the listeners for these two protocols among ports.
func (n *Node) advertiser(ports []port) *advertiser {
	a := &advertiser{host: hostOf(nodeName(n.cfg))}
	if !n.machine.Shared {
		a.container = findContainer()
	}
	a.Plain.Advertised, a.TLS.Advertised = n.cfg.Stream.Advertised, n.cfg.Stream.AdvertisedTLS
	a.KafkaPlain.Advertised, a.KafkaTLS.Advertised = n.cfg.Kafka.Advertised, n.cfg.Kafka.AdvertisedTLS
	for _, p := range ports {
		if p.name == streamProtocol || p.name == kafkaProtocol {
			e := a.listenerSet(route{secure: p.overTLS, kafka: p.name == kafkaProtocol})
			e.Listeners = append(e.Listeners, addrPort(p.Addr()))
		}
	}
	if m := n.member.Load(); m != nil {
		at, _ := netip.ParseAddrPort(m.address()) // gossip has only IP addresses
		a.IP = at.Addr().Unmap()
	}
	a.deriveHosts(&a.Plain, &a.TLS)
	a.deriveHosts(&a.KafkaPlain, &a.KafkaTLS)
	return a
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

// A directory implements rabbitstream.Directory and kafka.Directory.
type directory struct {
	member *member                    // nil on a standalone node
	now    atomic.Pointer[advertiser] // set before the first client is accepted
}

// publish makes a the description of this node, for its own clients and for the other nodes.
func (d *directory) publish(a *advertiser) {
	d.now.Store(a)
	if d.member != nil {
		d.member.endpoints.publish(a.streamEndpoints)
	}
}

// suspend stops all nodes from sending clients to this one, until the next publish.
func (d *directory) suspend() {
	a := *d.now.Load()
	a.Plain.Closed, a.TLS.Closed, a.KafkaPlain.Closed, a.KafkaTLS.Closed = true, true, true, true
	d.publish(&a)
}

// Self implements rabbitstream.Directory.
func (d *directory) Self(c *transport.Conn) protocol.Address {
	at, _ := d.now.Load().self(routeOf(c))
	return at
}

// Locate implements rabbitstream.Directory. This node stands in for a leader whose address it cannot give. If this
// node's listeners are suspended, a mirror stands in.
func (d *directory) Locate(
	q *broker.Queue, c *transport.Conn,
) (leader protocol.Address, ok bool, replicas []protocol.Address) {
	a, r, m := d.now.Load(), routeOf(c), d.member
	self, only := a.self(r)
	if m == nil {
		return self, true, nil
	}
	decision := m.group.Decision(group(q.Number()))
	if decision == nil || !m.group.Up(decision.Leader.Node) {
		return leader, false, nil
	}
	if only {
		return self, true, nil
	}
	open, me := !a.Plain.Closed, m.Self()
	var all []protocol.Address // the first is named as the leader
	add := func(n mirror.NodeID) {
		at, ok := self, n == me && open
		if s := m.endpoints.of(m.nodes.id(n)); s != nil && m.group.Up(n) {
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

func routeOf(c *transport.Conn) route {
	r := route{local: addrPort(c.Local), remote: addrPort(c.Remote)}
	r.proxied = r.remote != addrPort(c.Socket().RemoteAddr())
	if t := c.TLS(); t != nil {
		r.secure, r.serverName = true, t.ServerName
	}
	return r
}

// addrPort converts a TCP address, with IPv4 in its short form.
func addrPort(a net.Addr) netip.AddrPort {
	t, _ := a.(*net.TCPAddr) // nil gives zero
	return netip.AddrPortFrom(t.AddrPort().Addr().Unmap(), t.AddrPort().Port())
}
