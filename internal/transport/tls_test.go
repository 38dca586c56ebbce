package transport

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A deaf connection fails to read.
type deaf struct{ net.Conn }

func (deaf) Read([]byte) (int, error) { return 0, io.EOF }

// TestWaitForTurnIsNoTimeout has all turns taken for a minute, as by thousands of other TLS handshakes.
func TestWaitForTurnIsNoTimeout(t *testing.T) {
	cert, err := tls.LoadX509KeyPair("../../testdata/tls/server_cert.pem", "../../testdata/tls/server_key.pem")
	if err != nil {
		t.Fatal(err)
	}
	secure := paced(&tls.Config{Certificates: []tls.Certificate{cert}, SessionTicketsDisabled: true})
	handshake := func(c net.Conn) { tls.Client(c, &tls.Config{InsecureSkipVerify: true}).Handshake() }
	const busy, timeout = time.Minute, 5 * time.Second
	for _, tt := range []struct {
		name   string
		client func(net.Conn)
		ok     bool
		took   time.Duration
	}{
		{"honest", handshake, true, busy},
		{"silent", func(net.Conn) {}, false, timeout},
		{"incomplete hello", func(c net.Conn) { c.Write([]byte{22}) }, false, timeout},
		{"only a hello", func(c net.Conn) { handshake(deaf{c}) }, false, busy + timeout},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newServer(Options{
					Log: slog.New(slog.DiscardHandler), HandshakeTimeout: 2 * timeout, TLSHandshakeTimeout: timeout,
				})
				f.handshakes = make(chan struct{}, 1)
				f.handshakes <- struct{}{}
				time.AfterFunc(busy, func() { <-f.handshakes })
				here, there := net.Pipe()
				defer there.Close()
				go func() { // ends when there is closed
					tt.client(here)
					io.Copy(io.Discard, here)
				}()
				c := newConn(f, there, &Port{TLS: secure}, nil)
				c.extendHandshake(0)
				err := c.handshakeTLS(c.nc.(*tls.Conn))
				if took := time.Since(c.Since); (err == nil) != tt.ok || took != tt.took {
					t.Errorf("after %v: %v", took, err)
				}
				time.Sleep(2 * busy)
				if len(f.handshakes) > 0 {
					t.Error("the handshake has kept its turn")
				}
			})
		})
	}
}

// A reporter is an echo that reports how each connection has begun.
type reporter chan string

type reporting struct {
	*echoing
	to reporter
}

func (r reporter) Open(c *Conn) Handler { return reporting{&echoing{Conn: c}, r} }

func (r reporting) Start(err error) {
	host, _ := HostPort(r.Remote)
	r.to <- fmt.Sprint(host, " ", r.TLS() != nil, r.DetectedTLS, err)
	r.echoing.Start(err)
}

func TestDetectTLS(t *testing.T) {
	cert, err := tls.LoadX509KeyPair("../../testdata/tls/server_cert.pem", "../../testdata/tls/server_key.pem")
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := New(Options{Log: slog.New(slog.DiscardHandler), SocketMax: 100, OutboxMax: 1 << 20})
	defer f.Close(context.Background())
	var hasCertificate atomic.Bool
	began := make(reporter, 1)
	f.ServePort(l, Port{
		Protocol: began, TLS: &tls.Config{Certificates: []tls.Certificate{cert}}, DetectTLS: hasCertificate.Load,
		Proxies: Proxies{Trusted: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}},
	})
	const header = "PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n"
	for _, tt := range []struct {
		certificate, secure bool
		header, input, want string
	}{
		{false, false, "", "x", "127.0.0.1 false false <nil>"},
		{false, true, "", "x", "127.0.0.1 false false " + errNoCertificate.Error()},
		{true, false, "", "x", "127.0.0.1 false false <nil>"},
		{true, false, "", "\x16\x00", "127.0.0.1 false false <nil>"},
		{true, true, "", "x", "127.0.0.1 true true <nil>"},
		{true, false, header, "x", "192.0.2.1 false false <nil>"},
		{true, true, header, "x", "192.0.2.1 true true <nil>"},
	} {
		hasCertificate.Store(tt.certificate)
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(testTimeout))
		io.WriteString(c, tt.header)
		if tt.secure {
			c = tls.Client(c, &tls.Config{InsecureSkipVerify: true})
		}
		io.WriteString(c, tt.input)
		echoed := make([]byte, len(tt.input))
		io.ReadFull(c, echoed)
		if got := <-began; got != tt.want || (string(echoed) == tt.input) != (tt.certificate || !tt.secure) {
			t.Errorf("%+v: %s, and the echo is %q", tt, got, echoed)
		}
	}
}
