package cluster

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/memberlist"
)

// maxPacket is the maximum size of a gossip packet, in bytes.
const maxPacket = 64 << 10

// A gossipTransport connects memberlist to the Net: streams begin with the same handshake as all connections, and
// packets use the same port. memberlist encrypts the packets itself.
type gossipTransport struct {
	n         *Net
	advertise net.IP // nil: the address on which the node listens
	packets   chan *memberlist.Packet
	done      chan struct{} // closed when no more packets are received

	ctx  context.Context // ends with Shutdown, or with the Net
	stop context.CancelFunc
}

func newGossipTransport(n *Net, advertise net.IP) *gossipTransport {
	g := &gossipTransport{n: n, advertise: advertise, packets: make(chan *memberlist.Packet), done: make(chan struct{})}
	g.ctx, g.stop = context.WithCancel(n.ctx)
	n.tasks.Go(g.receive)
	return g
}

// receive ends with Shutdown, or when the Net's packet socket is closed.
func (g *gossipTransport) receive() {
	defer close(g.done)
	b := make([]byte, maxPacket)
	for {
		size, from, err := g.n.packets.ReadFrom(b)
		if errors.Is(err, net.ErrClosed) || g.ctx.Err() != nil {
			return
		}
		if err != nil || size == 0 {
			continue
		}
		select {
		case g.packets <- &memberlist.Packet{Buf: slices.Clone(b[:size]), From: from, Timestamp: time.Now()}:
		case <-g.ctx.Done():
			return
		}
	}
}

func (g *gossipTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	host, port, err := net.SplitHostPort(g.n.Addr().String())
	if err != nil {
		return nil, 0, err
	}
	number, err := strconv.Atoi(port)
	if err != nil {
		return nil, 0, err
	}
	ip := g.advertise
	if ip == nil {
		ip = net.ParseIP(host)
	}
	if ip.IsUnspecified() {
		ip, err = ownAddress()
		if err != nil {
			return nil, 0, err
		}
	}
	return ip, number, nil
}

// ownAddress returns an address at which other nodes can probably reach this machine, if none is configured.
func ownAddress() (net.IP, error) {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}
	for _, a := range addresses {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			return n.IP, nil
		}
	}
	return net.IPv4(127, 0, 0, 1), nil
}

func (g *gossipTransport) WriteTo(b []byte, address string) (time.Time, error) {
	to, err := net.ResolveUDPAddr("udp", address)
	if err != nil {
		return time.Time{}, err
	}
	_, err = g.n.packets.WriteTo(b, to)
	return time.Now(), err
}

func (g *gossipTransport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	ctx, stop := context.WithTimeout(g.ctx, timeout)
	defer stop()
	c, _, err := g.n.open(ctx, address, forGossip, nil)
	return c, err
}

func (g *gossipTransport) PacketCh() <-chan *memberlist.Packet { return g.packets }
func (g *gossipTransport) StreamCh() <-chan net.Conn           { return g.n.gossip.conns }

// Shutdown does not close the Net's socket, so that another transport can use it.
func (g *gossipTransport) Shutdown() error {
	g.stop()
	g.n.packets.SetReadDeadline(time.Unix(1, 0)) // wakes receive, if it is still running
	<-g.done
	g.n.packets.SetReadDeadline(time.Time{})
	return nil
}
