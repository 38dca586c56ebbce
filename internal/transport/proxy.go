package transport

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"github.com/pires/go-proxyproto"
)

// Proxies describes the load balancers whose connections begin with a PROXY protocol header, which contains the
// client's address.
type Proxies struct {
	Always  bool           // every connection must have a header
	Trusted []netip.Prefix // connections from these networks may have a header
}

// expect reports whether a connection from peer may begin with a header.
func (p Proxies) expect(peer net.Addr) bool {
	t, ok := peer.(*net.TCPAddr)
	has := func(n netip.Prefix) bool { return n.Contains(t.AddrPort().Addr().Unmap()) }
	return p.Always || ok && slices.ContainsFunc(p.Trusted, has)
}

// maxProxyHeader is the longest header accepted, in bytes. The addresses need about 100; the rest is for the extensions
// that proxies add.
const maxProxyHeader = 16 << 10

// applyProxyHeader reads the PROXY header, if one is expected, and sets the addresses from it. The header precedes TLS.
func (c *Conn) applyProxyHeader(proxies *Proxies, tcp net.Conn) error {
	if !proxies.expect(c.Remote) {
		return nil
	}
	b, err := c.takeProxyHeader(tcp)
	if err != nil {
		return err
	}
	if b == nil {
		if proxies.Always {
			return errors.New("missing PROXY protocol header, required by proxy_protocol")
		}
		return nil
	}
	remote, local, err := parseProxyHeader(b)
	if err == nil && remote != nil {
		c.Remote, c.Local = remote, local
	}
	return err
}

// takeProxyHeader reads a header from tcp, and no byte beyond it. It returns nil if the connection does not begin with
// one.
func (c *Conn) takeProxyHeader(tcp net.Conn) ([]byte, error) {
	var size int
	err := peek(tcp, 256, func(b []byte) (more bool, err error) {
		size, more, err = proxyHeaderSize(b)
		return more, err
	})
	if err != nil || size == 0 {
		return nil, err
	}
	if err := c.pending.SetBuffer(size); err != nil {
		return nil, err
	}
	header := make([]byte, size)
	_, err = io.ReadFull(countedConn{tcp, c.pending}, header)
	return header, err
}

// peek shows the first bytes of the input to look, at most n, until look needs no more. It consumes nothing.
func peek(tcp net.Conn, n int, look func([]byte) (more bool, err error)) error {
	sc, ok := tcp.(syscall.Conn)
	if !ok {
		return nil // a pipe in a test
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return err
	}
	buf := make([]byte, n)
	var fault error
	err = raw.Read(func(fd uintptr) bool {
		for {
			n, _, err := syscall.Recvfrom(int(fd), buf, syscall.MSG_PEEK)
			switch {
			case err == syscall.EAGAIN:
				return false
			case err == syscall.EINTR:
				continue
			case err != nil:
				fault = err
				return true
			case n == 0:
				fault = io.EOF
				return true
			}
			more := false
			more, fault = look(buf[:n])
			return !more // else wait for more input
		}
	})
	return cmp.Or(err, fault)
}

// proxySignature begins a header of version 2, proxyWord one of version 1.
const (
	proxySignature = "\r\n\r\n\x00\r\nQUIT\n"
	proxyWord      = "PROXY "
)

// proxyHeaderSize returns the length of the header at the start of b, or 0 if there is none. more is true if b is too
// short to decide.
func proxyHeaderSize(b []byte) (size int, more bool, err error) {
	begins := func(with string) bool { return string(b[:min(len(b), len(with))]) == with[:min(len(b), len(with))] }
	switch {
	case begins(proxyWord):
		if end := bytes.IndexByte(b[:min(len(b), 107)], '\n'); end >= 0 {
			return end + 1, false, nil
		}
		if len(b) >= 107 {
			return 0, false, errors.New("unterminated PROXY protocol header")
		}
		return 0, true, nil
	case begins(proxySignature):
		if len(b) < 16 {
			return 0, true, nil
		}
		size = 16 + int(binary.BigEndian.Uint16(b[14:]))
		if size > maxProxyHeader {
			return 0, false, fmt.Errorf("PROXY protocol header too long: %d bytes, limit %d", size, maxProxyHeader)
		}
		return size, false, nil
	}
	return 0, false, nil
}

// parseProxyHeader returns the client's address and the address that it connected to. Both are nil if the connection is
// the proxy's own, or if the header has no TCP addresses.
func parseProxyHeader(b []byte) (remote, local net.Addr, err error) {
	h, err := proxyproto.Read(bufio.NewReaderSize(bytes.NewReader(b), len(b)))
	if err != nil {
		return nil, nil, fmt.Errorf("malformed PROXY protocol header: %w", err)
	}
	from, to, ok := h.TCPAddrs()
	if !ok || h.Command.IsLocal() {
		return nil, nil, nil
	}
	return from, to, nil
}
