package transport

import (
	"bytes"
	"net"
	"net/netip"
	"testing"

	"github.com/pires/go-proxyproto"
)

// The header's size covers the whole header and nothing more, however little has arrived, and parsing does not panic.
func FuzzProxyHeader(f *testing.F) {
	for _, tt := range []struct {
		version  byte
		from, to string
	}{{1, "192.0.2.7:4711", "192.0.2.1:5672"}, {2, "[::1]:4711", "[::2]:5672"}} {
		h := proxyproto.HeaderProxyFromAddrs(tt.version, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(tt.from)),
			net.TCPAddrFromAddrPort(netip.MustParseAddrPort(tt.to)))
		var b bytes.Buffer
		h.WriteTo(&b)
		f.Add(append(b.Bytes(), "AMQP"...))
	}
	f.Add([]byte("PROXY UNKNOWN\r\n"))
	f.Add([]byte("AMQP\x00\x00\x09\x01"))
	f.Fuzz(func(t *testing.T, b []byte) {
		size, more, err := proxyHeaderSize(b)
		if size > maxProxyHeader || more && (size != 0 || err != nil) {
			t.Fatalf("%d, %v, %v", size, more, err)
		}
		for n := range b { // a prefix never contradicts the whole
			s, m, e := proxyHeaderSize(b[:n])
			if !m && (s != size || (e == nil) != (err == nil)) {
				t.Fatalf("%d bytes of %q are a header of %d, all are one of %d", n, b, s, size)
			}
		}
		if size == 0 || size > len(b) {
			return
		}
		remote, local, err := parseProxyHeader(b[:size])
		if err == nil && (remote == nil) != (local == nil) {
			t.Fatalf("%v -> %v", remote, local)
		}
	})
}
