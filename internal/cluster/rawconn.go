package cluster

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"sync"

	"github.com/warrenmq/warren/internal/machine/socket"
)

// A rawConn is the socket below TLS. crypto/tls makes a system call for each record of 16 KiB, which costs a busy link
// more than the encryption does. A rawConn can read and write many records at a time.
type rawConn struct {
	net.Conn
	in   io.Reader    // the socket, after the bytes that were already taken from it
	sock *socket.Conn // of a link; nil for other connections, and for those without a file descriptor

	mu        sync.Mutex // guards the fields below: the reader writes too, for example alerts
	gathering bool
	out       []byte
}

// rawConnOf returns the rawConn below conn, or nil if conn has no TLS.
func rawConnOf(conn net.Conn) *rawConn {
	if s, ok := conn.(*tls.Conn); ok {
		return s.NetConn().(*rawConn)
	}
	return nil
}

// becomeLink makes c read ahead, and use the system calls of package socket. The handshake must be over, and no other
// goroutine may use c yet.
func (c *rawConn) becomeLink() {
	c.sock = socket.New(c.Conn)
	if c.sock != nil {
		c.in = c.sock
	}
	c.in = bufio.NewReaderSize(c.in, pieceSize)
}

func (c *rawConn) Read(b []byte) (int, error) { return c.in.Read(b) }

func (c *rawConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.gathering {
		return c.write(b)
	}
	c.out = append(c.out, b...)
	return len(b), nil
}

func (c *rawConn) write(b []byte) (int, error) {
	if c.sock != nil {
		return c.sock.Write(b)
	}
	return c.Conn.Write(b)
}

// gather holds back all writes until flush.
func (c *rawConn) gather() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gathering = true
}

func (c *rawConn) flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, err := c.write(c.out)
	c.gathering, c.out = false, c.out[:0]
	return err
}
