package front

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
)

// A Conn is a client's socket. Methods that say nothing else are for its reader.
type Conn struct {
	// immutable
	front     *Front
	handler   Handler
	nc        net.Conn
	raw       syscall.RawConn // nil with TLS
	inside    bool            // the client is this process
	readFunc  func(fd uintptr) bool
	writeFunc func()

	ID    uint64    // the front's count of connections
	Since time.Time // it was accepted

	// Set by Begin, immutable after.

	Remote, Local net.Addr // as a proxy says, if there is one

	In  amqp.Reader // what was read
	Out Outbox      // what waits to be written

	n       int // result of the last read
	readErr error

	// atomics
	readBytes atomic.Int64
	reads     atomic.Int64
	heartbeat atomic.Int64 // time.Duration; 0: none
	heardAt   atomic.Int64 // Front.awake when the client last said something, or was not listened to
	reading   atomic.Bool  // the reader waits for the socket
	closeBy   atomic.Int64 // Unix nanoseconds when the socket is closed if the client has not done so; 0: not closing
	silent    atomic.Bool  // cut, for it missed its heartbeats

	pokes struct {
		sync.Mutex
		list []func()
		over bool
	}
}

func newConn(f *Front, nc net.Conn, inside bool) *Conn {
	c := &Conn{front: f, nc: nc, inside: inside, ID: f.accepted.Add(1), Since: time.Now(), Remote: nc.RemoteAddr(), Local: nc.LocalAddr()}
	c.Out.conn = c
	c.writeFunc = c.write
	if sc, ok := nc.(syscall.Conn); ok { // crypto/tls's are none
		c.raw, _ = sc.SyscallConn()
		c.readFunc = c.tryRead
	}
	c.Heard()
	return c
}

func (c *Conn) serve() {
	defer c.front.tasks.Done()
	defer c.front.drop(c)
	c.handler.Serve()
}

// Begin reads a proxy's header, if one is due, and makes the TLS handshake. After an error the connection is to End. From
// here on reads fail with os.ErrDeadlineExceeded when the handshake's time is over, until Ready.
func (c *Conn) Begin() error {
	o := &c.front.opt
	if o.HandshakeTimeout > 0 {
		c.ReadFor(o.HandshakeTimeout)
	}
	if c.inside {
		return nil
	}
	t, secure := c.nc.(*tls.Conn)
	tcp := c.nc
	if secure {
		tcp = t.NetConn()
	}
	if err := c.applyProxyHeader(tcp); err != nil || !secure {
		return err
	}
	ctx := context.Background()
	if o.TLSHandshakeTimeout > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, o.TLSHandshakeTimeout)
		defer cancel()
	}
	if err := t.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("TLS handshake failed: %w", err)
	}
	return nil
}

// Ready ends the handshake: reads wait for ever. With a heartbeat the client is cut when it has been silent for twice as
// long, and beat is written to it when there was no other output for half as long; 0 is none.
func (c *Conn) Ready(heartbeat time.Duration, beat string) {
	c.Out.beats = beat // the sweeper reads it once there is a heartbeat
	c.heartbeat.Store(int64(heartbeat))
	c.pokes.Lock()
	defer c.pokes.Unlock()
	if len(c.pokes.list) == 0 {
		c.nc.SetReadDeadline(time.Time{})
	}
}

// Socket returns the connection as it was accepted: for its own addresses, and to write to while the Outbox is not in use.
func (c *Conn) Socket() net.Conn { return c.nc }

// TLS returns the state of TLS, nil in the clear. Any goroutine may call it.
func (c *Conn) TLS() *tls.ConnectionState {
	t, ok := c.nc.(*tls.Conn)
	if !ok {
		return nil
	}
	state := t.ConnectionState()
	return &state
}

// Peer describes the client for auth.Store.Login, once Begin is done.
func (c *Conn) Peer() auth.Peer {
	p := auth.Peer{TLS: c.TLS()}
	if a, ok := c.Remote.(*net.TCPAddr); ok {
		p.Addr, _ = netip.AddrFromSlice(a.IP)
		p.Addr = p.Addr.Unmap()
	}
	return p
}

// Read waits for the socket and reads into In once. It returns 0 with os.ErrDeadlineExceeded when the reader was poked.
func (c *Conn) Read() (int, error) {
	c.reading.Store(true)
	n, err := c.read()
	c.reading.Store(false)
	if n > 0 {
		c.In.Filled(n)
		c.readBytes.Add(int64(n))
		c.reads.Add(1)
		c.Heard()
	}
	return n, err
}

func (c *Conn) read() (int, error) {
	if c.raw == nil {
		n, err := c.nc.Read(c.In.Space())
		if n == 0 && err == nil {
			err = io.ErrNoProgress
		}
		return n, err
	}
	c.n, c.readErr = 0, nil
	if err := c.raw.Read(c.readFunc); err != nil {
		return 0, err
	}
	return c.n, c.readErr
}

// tryRead reads without waiting. False means that there is nothing to read: then the connection holds no buffer while it
// waits, unless a frame has begun to arrive.
func (c *Conn) tryRead(fd uintptr) bool {
	for {
		n, err := syscall.Read(int(fd), c.In.Space())
		switch {
		case err == syscall.EAGAIN:
			c.In.Shrink()
			return false
		case err == syscall.EINTR:
			continue
		case err != nil:
			c.n, c.readErr = 0, os.NewSyscallError("read", err)
		case n == 0:
			c.n, c.readErr = 0, io.EOF
		default:
			c.n, c.readErr = n, nil
		}
		return true
	}
}

// Gone reports whether an error of Begin or Read means that the client closed the socket. Without a byte before, it was a
// check of the port, as load balancers make them, and no fault.
func Gone(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) }

// Poke has the reader call f soon: it interrupts the reader's waiting for the socket. Any goroutine may call it.
func (c *Conn) Poke(f func()) {
	c.pokes.Lock()
	defer c.pokes.Unlock()
	if c.pokes.over {
		return
	}
	c.pokes.list = append(c.pokes.list, f)
	c.nc.SetReadDeadline(time.Unix(1, 0))
}

// IsPoked reports whether functions of Poke wait for the reader.
func (c *Conn) IsPoked() bool {
	c.pokes.Lock()
	defer c.pokes.Unlock()
	return len(c.pokes.list) > 0
}

// Poked calls the functions of Poke.
func (c *Conn) Poked() {
	c.pokes.Lock()
	list := c.pokes.list
	c.pokes.list = nil
	c.nc.SetReadDeadline(time.Time{})
	c.pokes.Unlock()
	for _, f := range list {
		f()
	}
}

// ReadFor lets reads wait until d is over, or until the reader is poked if it is not already.
func (c *Conn) ReadFor(d time.Duration) {
	c.pokes.Lock()
	defer c.pokes.Unlock()
	if len(c.pokes.list) == 0 {
		c.nc.SetReadDeadline(time.Now().Add(d))
	}
}

// CloseIn has the socket closed when d is over, if the client does not do it. Any goroutine may call it.
func (c *Conn) CloseIn(d time.Duration) { c.closeBy.Store(time.Now().Add(d).UnixNano()) }

// Closing reports whether CloseIn was called. Any goroutine may ask.
func (c *Conn) Closing() bool { return c.closeBy.Load() != 0 }

// End closes the socket, with flush after the output that the writer is at work on. The reader calls it last.
func (c *Conn) End(flush bool) {
	c.pokes.Lock()
	c.pokes.over = true
	c.pokes.Unlock()
	c.In.Close()
	if !c.Out.end(flush) {
		c.nc.Close()
	}
}

// Stopped is closed when the node waits for no client any more: a reader that waits for something else gives up.
func (c *Conn) Stopped() <-chan struct{} { return c.front.stop }

// WorthSaying reports whether to log what is wrong with the connection, or whether its client's host has said so too often.
func (c *Conn) WorthSaying(why string) bool {
	host, _ := HostPort(c.Remote)
	return c.front.floods.allow(host, why, c.front.clock.Load())
}

// ReadBytes returns how much the client has sent.
func (c *Conn) ReadBytes() int64 { return c.readBytes.Load() }

// Traffic returns what was read and written so far: bytes, and system calls. Out is locked.
func (c *Conn) Traffic() (read, reads, written, writes int64) {
	return c.readBytes.Load(), c.reads.Load(), c.Out.bytes, c.Out.writes
}

// HostPort takes an address apart; one that is not TCP's is all host.
func HostPort(a net.Addr) (string, int) {
	if t, ok := a.(*net.TCPAddr); ok {
		return t.IP.String(), t.Port
	}
	return a.String(), 0
}
