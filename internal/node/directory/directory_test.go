package directory

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/transport"
)

// An asker is a protocol that reports the address which each client would be given.
type asker struct {
	directory protocol.Directory
	told      chan protocol.Address
}

type asking struct {
	transport.Handler // for the methods that are not called
	asker
	conn *transport.Conn
}

func (a asker) Open(c *transport.Conn) transport.Handler { return asking{asker: a, conn: c} }

func (a asking) Start(error) {
	a.told <- a.directory.Self(a.conn)
	a.conn.End(false)
}

func (asking) Sweep(time.Time) bool { return false }
func (asking) Shutdown()            {}

func TestAddressForDetectedTLS(t *testing.T) {
	cert, err := tls.LoadX509KeyPair("../../../testdata/tls/server_cert.pem", "../../../testdata/tls/server_key.pem")
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := &Directory{Host: "name"}
	a := asker{d.Of("other"), make(chan protocol.Address, 1)}
	s := transport.New(transport.Options{Log: slog.New(slog.DiscardHandler), SocketMax: 10})
	defer s.Close(context.Background())
	s.ServePort(l, transport.Port{
		Protocol: a, TLS: &tls.Config{Certificates: []tls.Certificate{cert}}, DetectTLS: func() bool { return true },
	})
	_, port := transport.HostPort(l.Addr())
	for advertised, want := range map[config.Advertised]protocol.Address{
		{}:                   {Host: "localhost", Port: port},
		{Host: "h"}:          {Host: "h", Port: port},
		{Host: "h", Port: 1}: {Host: "h", Port: 1},
	} {
		d.Publish([]Port{{Protocol: "other", Addr: l.Addr(), Advertised: advertised}}, netip.Addr{})
		c, err := tls.Dial("tcp", l.Addr().String(), &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		if got := <-a.told; got != want {
			t.Errorf("with %v the address is %v, want %v", advertised, got, want)
		}
		c.Close()
	}
}
