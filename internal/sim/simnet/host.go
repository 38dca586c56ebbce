package simnet

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// A Host has one IP address. It implements machine.Network.
type Host struct {
	net *Network
	ip  netip.Addr

	off       bool
	lastPort  uint16 // of a connection
	chosen    uint16 // number of ports that bind has chosen
	listeners map[uint16]*listener
	packets   map[uint16]*packetConn
}

// NewHost adds a host. It panics unless ip is an IP address.
func (n *Network) NewHost(ip string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &Host{
		net: n, ip: netip.MustParseAddr(ip), listeners: map[uint16]*listener{}, packets: map[uint16]*packetConn{},
	}
	n.hosts[h.ip] = h
	return h
}

// CloseAll closes all sockets of the host, as the end of its process does. Without power the peers are not told.
func (h *Host) CloseAll() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	for _, c := range slices.Clone(h.net.conns) {
		if c.host == h {
			c.close()
		}
	}
	for _, l := range h.listeners {
		l.close()
	}
	for _, p := range h.packets {
		p.close()
	}
}

// SetPower switches the host on or off. A host without power neither sends nor answers.
func (h *Host) SetPower(on bool) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.off = !on
	h.net.retransmit()
}

// resolve parses an address. Local names stand for h.
func (h *Host) resolve(address string) (netip.AddrPort, error) {
	name, service, err := net.SplitHostPort(address)
	if err != nil {
		return netip.AddrPort{}, err
	}
	ip, err := netip.ParseAddr(name)
	if name == "" || name == "localhost" || ip.IsUnspecified() {
		ip = h.ip
	} else if err != nil {
		return netip.AddrPort{}, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
	}
	port, err := strconv.ParseUint(service, 10, 16)
	return netip.AddrPortFrom(ip, uint16(port)), err
}

func (h *Host) freeAddr() netip.AddrPort {
	const firstEphemeral = 32768
	h.lastPort = max(h.lastPort+1, firstEphemeral)
	return netip.AddrPortFrom(h.ip, h.lastPort)
}

// bind returns the address for a new socket of h, given the sockets of its kind. For the port 0 it chooses one below
// the operating system's ephemeral ports, because the nodes of warrentest bring such ports to a simulated host.
func bind[S any](h *Host, sockets map[uint16]*S, address string) (netip.AddrPort, error) {
	at, err := h.resolve(address)
	switch {
	case err != nil:
		return at, fail("listen", err)
	case at.Addr() != h.ip:
		return at, fail("listen", syscall.EADDRNOTAVAIL)
	case at.Port() == 0:
		h.chosen++
		return bind(h, sockets, netip.AddrPortFrom(h.ip, 1023+h.chosen).String())
	case sockets[at.Port()] != nil:
		return at, fail("listen", syscall.EADDRINUSE)
	}
	return at, nil
}

// Listen implements machine.Network.
func (h *Host) Listen(_ net.ListenConfig, address string) (net.Listener, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	at, err := bind(h, h.listeners, address)
	if err != nil {
		return nil, err
	}
	l := &listener{host: h, addr: at}
	h.listeners[at.Port()] = l
	return l, nil
}

// Dial implements machine.Network. Of the options it obeys only Control, which gets no socket.
func (h *Host) Dial(ctx context.Context, options net.Dialer, address string) (net.Conn, error) {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	to, err := h.resolve(address)
	if err == nil && options.Control != nil {
		err = options.Control("tcp", to.String(), nil)
	}
	if err == nil {
		err = h.awaitAnswer(ctx, to.Addr())
	}
	if err != nil {
		return nil, fail("dial", err)
	}
	l := n.hosts[to.Addr()].listeners[to.Port()]
	if l == nil {
		return nil, fail("dial", syscall.ECONNREFUSED)
	}
	ours, theirs := h.connect(l.host, to)
	l.backlog = append(l.backlog, theirs)
	l.broadcast()
	return ours, nil
}

// awaitAnswer sends a SYN each second, until one is answered. It releases Network.mu meanwhile.
func (h *Host) awaitAnswer(ctx context.Context, ip netip.Addr) error {
	const tries = 127 // Linux gives up after as many seconds
	for range tries {
		answer, pause := h.net.roundTrip(h, h.net.hosts[ip]), time.Second
		if !answer.IsZero() {
			pause = time.Until(answer)
		}
		h.net.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
		h.net.mu.Lock()
		if ctx.Err() != nil || !answer.IsZero() {
			return ctx.Err()
		}
	}
	return syscall.ETIMEDOUT
}

// DialContext is Dial in the form that client libraries take.
func (h *Host) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return h.Dial(ctx, net.Dialer{}, address)
}

// Pipe implements machine.Network.
func (h *Host) Pipe() (a, b net.Conn, err error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	a, b = h.connect(h, h.freeAddr())
	return a, b, nil
}

func (h *Host) connect(other *Host, at netip.AddrPort) (ours, theirs *conn) {
	ours = &conn{host: h, addr: h.freeAddr()}
	theirs = &conn{host: other, addr: at, peer: ours}
	ours.peer = theirs
	h.net.conns = append(h.net.conns, ours, theirs)
	return ours, theirs
}

type listener struct {
	signal
	host    *Host
	addr    netip.AddrPort
	backlog []*conn
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }
func (l *listener) open() bool     { return l.host.listeners[l.addr.Port()] == l }

func (l *listener) Accept() (net.Conn, error) {
	n := l.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for ; l.open(); n.wait(&l.signal) {
		if len(l.backlog) > 0 {
			c := l.backlog[0]
			l.backlog = l.backlog[1:]
			return c, nil
		}
	}
	return nil, fail("accept", net.ErrClosed)
}

func (l *listener) Close() error {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	l.close()
	return nil
}

func (l *listener) close() {
	if l.open() {
		delete(l.host.listeners, l.addr.Port())
	}
	for _, c := range l.backlog {
		c.close()
	}
	l.broadcast()
}
