package front

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"syscall"

	"github.com/pires/go-proxyproto"
)

// Proxies are the load balancers whose connections begin with a PROXY protocol header, which has the client's address.
type Proxies struct {
	Always  bool           // every connection must have one
	Trusted []netip.Prefix // connections from there may have one
}

// expect reports whether a connection from peer may begin with a header.
func (p Proxies) expect(peer net.Addr) bool {
	if p.Always {
		return true
	}
	if len(p.Trusted) == 0 {
		return false
	}
	t, ok := peer.(*net.TCPAddr)
	if !ok {
		return false
	}
	addr := t.AddrPort().Addr().Unmap()
	for _, n := range p.Trusted {
		if n.Contains(addr) {
			return true
		}
	}
	return false
}

// maxProxyHeader is the longest header that is read, bytes. The addresses need a hundred; the rest is what proxies add.
const maxProxyHeader = 16 << 10

// applyProxyHeader reads the header of a proxy, if one is due, and takes the client's address from it. That comes before TLS.
func (c *Conn) applyProxyHeader(tcp net.Conn) error {
	if !c.front.opt.Proxies.expect(c.Remote) {
		return nil
	}
	b, err := takeProxyHeader(tcp)
	if err != nil {
		return err
	}
	if b == nil {
		if c.front.opt.Proxies.Always {
			return errors.New("there is no PROXY protocol header, and proxy_protocol asks for one")
		}
		return nil
	}
	remote, local, err := parseProxyHeader(b)
	if err == nil && remote != nil {
		c.Remote, c.Local = remote, local
	}
	return err
}

// takeProxyHeader reads a header off tcp and nothing behind it. It returns nil if the connection does not begin with one.
func takeProxyHeader(tcp net.Conn) ([]byte, error) {
	sc, ok := tcp.(syscall.Conn)
	if !ok {
		return nil, nil // a pipe of a test
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil, err
	}
	buf := make([]byte, 256)
	var size int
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
			size, more, fault = proxyHeaderSize(buf[:n])
			if size > len(buf) {
				buf = make([]byte, size)
				continue
			}
			if more || size > n {
				return false // until more has come
			}
			return true
		}
	})
	if err != nil {
		return nil, err
	}
	if fault != nil || size == 0 {
		return nil, fault
	}
	_, err = io.ReadFull(tcp, buf[:size])
	return buf[:size], err
}

// proxySignature begins a header of version 2, proxyWord one of version 1.
const (
	proxySignature = "\r\n\r\n\x00\r\nQUIT\n"
	proxyWord      = "PROXY "
)

// proxyHeaderSize returns the length of the header that b begins with, 0 if it begins with none; more says that b is too short
// to tell.
func proxyHeaderSize(b []byte) (size int, more bool, err error) {
	begins := func(with string) bool { return string(b[:min(len(b), len(with))]) == with[:min(len(b), len(with))] }
	switch {
	case begins(proxyWord):
		if end := bytes.IndexByte(b[:min(len(b), 107)], '\n'); end >= 0 {
			return end + 1, false, nil
		}
		if len(b) >= 107 {
			return 0, false, errors.New("the PROXY protocol header does not end")
		}
		return 0, true, nil
	case begins(proxySignature):
		if len(b) < 16 {
			return 0, true, nil
		}
		size = 16 + int(binary.BigEndian.Uint16(b[14:]))
		if size > maxProxyHeader {
			return 0, false, fmt.Errorf("the PROXY protocol header has %d bytes, more than %d", size, maxProxyHeader)
		}
		return size, false, nil
	}
	return 0, false, nil
}

// parseProxyHeader returns the addresses of the client and of what it connected to, nil if the proxy speaks for itself or
// does not know.
func parseProxyHeader(b []byte) (remote, local net.Addr, err error) {
	h, err := proxyproto.Read(bufio.NewReaderSize(bytes.NewReader(b), len(b)))
	if err != nil {
		return nil, nil, fmt.Errorf("the PROXY protocol header cannot be read: %w", err)
	}
	from, to, ok := h.TCPAddrs()
	if !ok || h.Command.IsLocal() {
		return nil, nil, nil
	}
	return from, to, nil
}
