package link

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A bufferedConn buffers the small writes of the client library and combines them into few system calls: data written
// during one system call goes out with the next. So the broker at the other end also reads and processes many messages
// at a time.
type bufferedConn struct {
	net.Conn
	in          *frameReader // reads from Conn
	readTimeout atomic.Int64 // nanoseconds from the latest SetReadDeadline to its deadline; 0: no deadline

	mu      sync.Mutex // guards the fields below
	room    sync.Cond  // uses mu; signals that pending has shrunk, or an error
	pending []byte
	spare   []byte
	writing bool // flush is running
	closed  bool
	err     error // why writing has failed for good
}

const (
	pendingMax = 256 << 10   // bytes in pending above which writers wait
	lastWrite  = time.Second // limit for writing pending data when the connection is closed
)

func newBufferedConn(nc net.Conn) *bufferedConn {
	c := &bufferedConn{Conn: nc, in: newFrameReader(nc)}
	c.in.resume = c.renewReadDeadline
	c.room.L = &c.mu
	return c
}

// Write implements net.Conn. The data of one call stay together.
func (c *bufferedConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.pending) > pendingMax && c.err == nil && !c.closed {
		c.room.Wait()
	}
	if c.err != nil {
		return 0, c.err
	}
	if c.closed {
		return 0, net.ErrClosed
	}
	c.pending = append(c.pending, b...)
	if !c.writing {
		c.writing = true
		go c.flush() // ends when pending is empty
	}
	return len(b), nil
}

func (c *bufferedConn) flush() {
	c.mu.Lock()
	for len(c.pending) > 0 && c.err == nil {
		out := c.pending
		c.pending, c.spare = c.spare[:0], nil
		c.mu.Unlock()
		_, err := c.Conn.Write(out)
		c.mu.Lock()
		if cap(out) <= 2*pendingMax {
			c.spare = out
		}
		c.fail(err)
	}
	c.writing = false
	closed := c.closed
	c.mu.Unlock()
	if closed {
		c.Conn.Close()
	}
}

// fail records err unless there was an error before, and wakes waiting writers. The caller holds mu.
func (c *bufferedConn) fail(err error) {
	if c.err == nil {
		c.err = err
	}
	c.room.Broadcast()
}

// Read implements net.Conn. After an error it closes the connection, as a blocked write could last long. Writers get
// the error of the read, and not that the connection is closed: it may be the only reason that a broker gives for
// refusing a login.
func (c *bufferedConn) Read(b []byte) (int, error) {
	n, err := c.in.Read(b)
	if err != nil {
		c.mu.Lock()
		c.fail(err)
		c.mu.Unlock()
		c.Conn.Close()
	}
	return n, err
}

// SetReadDeadline implements net.Conn. The client library calls it after each frame, to detect missed heartbeats.
func (c *bufferedConn) SetReadDeadline(t time.Time) error {
	c.readTimeout.Store(int64(max(time.Until(t), 0)))
	return c.Conn.SetReadDeadline(t)
}

// renewReadDeadline starts the time for the next frame anew. The broker was not silent while nothing was read.
func (c *bufferedConn) renewReadDeadline() {
	if timeout := time.Duration(c.readTimeout.Load()); timeout > 0 {
		c.Conn.SetReadDeadline(time.Now().Add(timeout))
	}
}

// Close implements net.Conn. Pending data are still written, within a time limit.
func (c *bufferedConn) Close() error {
	c.in.limiter.Load().end()
	c.mu.Lock()
	writing := c.writing
	c.closed = true
	c.room.Broadcast()
	c.mu.Unlock()
	if !writing {
		return c.Conn.Close()
	}
	return c.SetWriteDeadline(time.Now().Add(lastWrite)) // flush closes the connection
}
