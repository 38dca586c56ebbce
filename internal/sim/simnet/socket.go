package simnet

import (
	"bytes"
	"cmp"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	window    = 256 << 10        // the default of Network.Window
	keepAlive = 15 * time.Second // after which an idle connection notices that its peer has restarted
)

// A socket is what TCP and UDP share.
type socket struct {
	host *Host
	addr netip.AddrPort

	readable, writable          signal
	input                       []packet // in the order of reading
	readDeadline, writeDeadline time.Time
	closed                      bool
}

type packet struct {
	arrival time.Time // zero while the path is cut
	from    netip.AddrPort
	data    []byte // nil: TCP's FIN
}

// next returns the arrival of the next packet; zero if none is under way.
func (s *socket) next() time.Time {
	if len(s.input) == 0 {
		return time.Time{}
	}
	return s.input[0].arrival
}

func (s *socket) packetFor(to *socket, data []byte) packet {
	n := s.host.net
	if n.Tap != nil {
		n.Tap(s.addr, to.addr, data)
	}
	return packet{n.arrival(s.host, to.host), s.addr, bytes.Clone(data)}
}

// check returns the error of an operation with a deadline.
func (s *socket) check(op string, deadline time.Time) error {
	switch {
	case s.closed:
		return fail(op, net.ErrClosed)
	case reached(deadline):
		return fail(op, os.ErrDeadlineExceeded)
	}
	return nil
}

func (s *socket) SetDeadline(t time.Time) error {
	return cmp.Or(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}
func (s *socket) SetReadDeadline(t time.Time) error  { return s.set(&s.readDeadline, t, &s.readable) }
func (s *socket) SetWriteDeadline(t time.Time) error { return s.set(&s.writeDeadline, t, &s.writable) }

func (s *socket) set(deadline *time.Time, t time.Time, waiting *signal) error {
	s.host.net.mu.Lock()
	defer s.host.net.mu.Unlock()
	*deadline = t
	waiting.broadcast()
	return s.check("set", time.Time{})
}

// A conn is one end of a TCP connection.
type conn struct {
	socket
	peer   *conn
	unread int       // bytes in input
	reset  time.Time // arrival of the peer's RST; zero if there is none
	shut   bool      // by CloseWrite
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.addr) }
func (c *conn) RemoteAddr() net.Addr { return c.peer.LocalAddr() }

func (c *conn) Read(b []byte) (int, error) {
	n := c.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for ; ; n.wait(&c.readable, c.readDeadline, c.next(), c.reset) {
		switch err := c.check("read", c.readDeadline); {
		case err != nil:
			return 0, err
		case reached(c.next()) && c.input[0].data == nil:
			return 0, io.EOF
		case reached(c.next()):
			return c.take(b), nil
		case reached(c.reset):
			return 0, fail("read", syscall.ECONNRESET)
		}
	}
}

// take moves the bytes that have arrived to b.
func (c *conn) take(b []byte) (taken int) {
	for taken < len(b) && reached(c.next()) && c.input[0].data != nil {
		p := &c.input[0]
		k := copy(b[taken:], p.data)
		taken, p.data = taken+k, p.data[k:]
		if len(p.data) == 0 {
			c.input = slices.Delete(c.input, 0, 1)
		}
	}
	c.unread -= taken
	c.peer.writable.broadcast()
	return taken
}

func (c *conn) Write(b []byte) (int, error) {
	n := c.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for ; ; n.wait(&c.writable, c.writeDeadline, c.reset) {
		switch err := c.check("write", c.writeDeadline); {
		case err != nil || len(b) == 0:
			return 0, err
		case reached(c.reset) || c.shut:
			return 0, fail("write", syscall.EPIPE)
		case c.peer.unread < cmp.Or(n.Window, window):
			c.send(b)
			c.probe()
			return len(b), nil
		}
	}
}

func (c *conn) send(data []byte) {
	c.peer.input = append(c.peer.input, c.packetFor(&c.peer.socket, data))
	c.peer.unread += len(data)
	if len(c.peer.input) == 1 {
		c.peer.readable.broadcast()
	}
}

// probe lets a closed peer answer with RST: at once if it has data, and otherwise at the next keep-alive.
func (c *conn) probe() {
	if !c.peer.closed {
		return
	}
	answer := c.host.net.roundTrip(c.host, c.peer.host)
	if answer.IsZero() {
		return
	}
	if c.peer.unread == 0 {
		answer = answer.Add(keepAlive)
	}
	for _, p := range c.input { // the RST overtakes nothing
		if p.arrival.After(answer) {
			answer = p.arrival
		}
	}
	if c.reset.IsZero() || answer.Before(c.reset) {
		c.reset = answer
		c.readable.broadcast()
		c.writable.broadcast()
	}
}

// retransmit repeats the input that a cut has held up.
func (c *conn) retransmit() {
	for i := range c.input {
		if p := &c.input[i]; p.arrival.IsZero() {
			p.arrival = c.host.net.arrival(c.peer.host, c.host)
			c.readable.broadcast()
		}
	}
	c.probe()
}

// CloseWrite is like that of net.TCPConn.
func (c *conn) CloseWrite() error {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	if !c.closed && !c.shut {
		c.shut = true
		c.send(nil)
		c.writable.broadcast()
	}
	return c.check("close", time.Time{})
}

func (c *conn) Close() error {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	defer c.close()
	return c.check("close", time.Time{})
}

func (c *conn) close() {
	if c.closed {
		return
	}
	c.closed = true
	c.readable.broadcast()
	c.writable.broadcast()
	n := c.host.net
	n.conns = slices.DeleteFunc(n.conns, func(other *conn) bool { return other == c })
	if c.host.off { // nobody is left to retransmit
		c.peer.input = slices.DeleteFunc(c.peer.input, func(p packet) bool { return p.arrival.IsZero() })
		return
	}
	c.send(nil)
	c.peer.probe()
}

// A packetConn is a UDP socket.
type packetConn struct{ socket }

// ListenPacket implements machine.Network.
func (h *Host) ListenPacket(address string) (net.PacketConn, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	at, err := bind(h, h.packets, address)
	if err != nil {
		return nil, err
	}
	c := &packetConn{socket{host: h, addr: at}}
	h.packets[at.Port()] = c
	return c, nil
}

func (c *packetConn) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(c.addr) }

func (c *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	n := c.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for ; ; n.wait(&c.readable, c.readDeadline, c.next()) {
		if err := c.check("read", c.readDeadline); err != nil {
			return 0, nil, err
		}
		if reached(c.next()) {
			p := c.input[0]
			c.input = c.input[1:]
			return copy(b, p.data), net.UDPAddrFromAddrPort(p.from), nil
		}
	}
}

func (c *packetConn) WriteTo(b []byte, addr net.Addr) (int, error) {
	n := c.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	at, err := c.host.resolve(addr.String())
	if err := cmp.Or(err, c.check("write", c.writeDeadline)); err != nil {
		return 0, err
	}
	if h := n.hosts[at.Addr()]; h != nil && h.packets[at.Port()] != nil {
		to := h.packets[at.Port()]
		if p := c.packetFor(&to.socket, b); !p.arrival.IsZero() {
			to.input = append(to.input, p)
			slices.SortStableFunc(to.input, func(a, b packet) int { return a.arrival.Compare(b.arrival) })
			to.readable.broadcast()
		}
	}
	return len(b), nil
}

func (c *packetConn) Close() error {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	c.close()
	return nil
}

func (c *packetConn) close() {
	if !c.closed {
		c.closed = true
		delete(c.host.packets, c.addr.Port())
		c.readable.broadcast()
	}
}
