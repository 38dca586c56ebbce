package node

import (
	"net"
	"syscall"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/bubble"
)

// An accepted socket has the configured options, whether they come from the listener or are set afterwards.
func TestSocketOptions(t *testing.T) {
	for _, o := range []config.TCP{{NoDelay: true}, {KeepAlive: true}} {
		l, err := (&Node{machine: machine.OS}).listenTCP("127.0.0.1:0", o)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		client, err := bubble.Dial(t, l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := prepare(c, o); err != nil {
			t.Fatal(err)
		}
		raw, _ := c.(*net.TCPConn).SyscallConn()
		raw.Control(func(fd uintptr) {
			noDelay, _ := syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_NODELAY)
			keepAlive, _ := syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_KEEPALIVE)
			if (noDelay != 0) != o.NoDelay || (keepAlive != 0) != o.KeepAlive {
				t.Errorf("%+v gives TCP_NODELAY %d and SO_KEEPALIVE %d", o, noDelay, keepAlive)
			}
		})
	}
}
