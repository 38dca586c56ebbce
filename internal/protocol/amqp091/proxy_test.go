package amqp091

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/pires/go-proxyproto"
	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/transport"
)

// dialWith connects and sends a PROXY header first.
func (h *host) dialWith(header string, login string, secure bool) (*client.Connection, error) {
	scheme := "amqp"
	if secure {
		scheme = "amqps"
	}
	url := scheme + "://" + login + "@" + h.addr + "/"
	return client.DialConfig(url, client.Config{Dial: func(network, addr string) (net.Conn, error) {
		c, err := net.Dial(network, addr)
		if err == nil {
			_, err = io.WriteString(c, header)
		}
		return c, err
	}, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}})
}

func proxied(version byte, from, to string) string {
	tcp := func(addr string) net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(addr)) }
	h := proxyproto.HeaderProxyFromAddrs(version, tcp(from), tcp(to))
	var b bytes.Buffer
	h.WriteTo(&b)
	return b.String()
}

// The client address from a trusted proxy is used for the connection's name, and for users who may log in only from
// this machine.
func TestProxyProtocol(t *testing.T) {
	here := []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	elsewhere := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	v1 := proxied(1, "192.0.2.7:4711", "192.0.2.1:5672")
	local := "\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00"
	for _, tt := range []struct {
		name    string
		proxies transport.Proxies
		header  string
		login   string
		want    string // the connection's name; "" is refused
	}{
		{"version 1", transport.Proxies{Always: true}, v1, "app:app", "192.0.2.7:4711 -> 192.0.2.1:5672"},
		{"version 2", transport.Proxies{Always: true}, proxied(2, "192.0.2.7:4711", "192.0.2.1:5672"), "app:app",
			"192.0.2.7:4711 -> 192.0.2.1:5672"},
		{"IPv6", transport.Proxies{Trusted: here}, proxied(2, "[2001:db8::7]:4711", "[2001:db8::1]:5672"), "app:app",
			"[2001:db8::7]:4711 -> [2001:db8::1]:5672"},
		{"the proxy's own check", transport.Proxies{Always: true}, local, "app:app", "127.0.0.1:"},
		{"an unknown client", transport.Proxies{Always: true}, "PROXY UNKNOWN\r\n", "app:app", "127.0.0.1:"},
		{"no header where one is due", transport.Proxies{Always: true}, "", "app:app", ""},
		{"no header where one may be", transport.Proxies{Trusted: here}, "", "app:app", "127.0.0.1:"},
		{"a header from who is not trusted", transport.Proxies{Trusted: elsewhere}, v1, "app:app", ""},
		{"a header where none is known", transport.Proxies{}, v1, "app:app", ""},
		{"nonsense", transport.Proxies{Always: true}, "PROXY TCP4 here there 1 2\r\n", "app:app", ""},
		{"guest from elsewhere", transport.Proxies{Always: true}, v1, "guest:guest", ""},
		{"guest from here", transport.Proxies{Always: true}, proxied(1, "127.0.0.1:4711", "192.0.2.1:5672"),
			"guest:guest", "127.0.0.1:4711"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel() // refusing a login takes its time
			h := start(t, func(o *options) { o.Proxies = tt.proxies })
			h.user("app", auth.Permission{})
			c, err := h.dialWith(tt.header, tt.login, false)
			if err != nil {
				if tt.want != "" {
					t.Error(err)
				}
				return
			}
			defer c.Close()
			clients := h.broker.Clients.All()
			if len(clients) != 1 || tt.want == "" || !strings.HasPrefix(clients[0].Name(), tt.want) {
				t.Errorf("the client is let in and called %s, want %q", clients[0].Name(), tt.want)
			}
			if info := clients[0].Connection(); !strings.Contains(info.Name, info.PeerHost) {
				t.Errorf("%s comes from %s", info.Name, info.PeerHost)
			}
		})
	}
}

// The header comes before TLS, and may come in pieces.
func TestProxyProtocolWithTLS(t *testing.T) {
	cert, err := tls.LoadX509KeyPair("../../../testdata/tls/server_cert.pem", "../../../testdata/tls/server_key.pem")
	must(t, err)
	h := start(t, func(o *options) { o.Proxies.Always = true })
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	secure := &tls.Config{Certificates: []tls.Certificate{cert}}
	h.transport.ServePort(l, transport.Port{Protocol: h.server, TLS: secure, Proxies: h.proxies})
	h.addr = l.Addr().String()
	h.user("app", auth.Permission{})
	c, err := h.dialWith(proxied(2, "192.0.2.7:4711", "192.0.2.1:5671"), "app:app", true)
	must(t, err)
	defer c.Close()
	if name := h.broker.Clients.All()[0].Name(); name != "192.0.2.7:4711 -> 192.0.2.1:5671" {
		t.Errorf("the client is called %s", name)
	}
}
