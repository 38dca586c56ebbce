package front

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/socket"
)

// A Conn is a client's socket. Unless stated otherwise, only its reader may call its methods.
type Conn struct {
	// immutable
	front     *Front
	handler   Handler
	nc        net.Conn     // sock, or TLS over it
	sock      *socket.Conn // nil for a pipe in a test
	inside    bool         // the client is this process
	writeFunc func()
	dismissed chan struct{} // shared with the other connections of the Front

	ID    uint64    // serial number within the Front
	Since time.Time // when it was accepted

	// Set by Begin, immutable after.

	Remote, Local net.Addr // from the PROXY header, if there is one

	In    amqp.Reader // input that has been read
	Out   Outbox      // output that waits to be written
	ready bool        // the handshake is over

	// atomics
	readBytes atomic.Int64
	reads     atomic.Int64
	heartbeat atomic.Int64 // time.Duration; 0: none
	heardAt   atomic.Int64 // Front.awake at the last input, or the last time that the reader was busy otherwise
	closeBy   atomic.Int64 // deadline for the client to close the socket, Unix nanoseconds; 0: not closing
	reader    atomic.Int32 // whether the reader waits for the socket: busy, reading or mayRest
	silent    atomic.Bool  // closed because of missed heartbeats

	pokes struct {
		sync.Mutex
		list    []func()
		resting bool // there is no reader: see rest
		over    bool // End was called; the reader may read this without the lock
	}
}

// newConn makes the Conn of an accepted socket. secure is nil unless the client uses TLS.
func newConn(f *Front, nc net.Conn, secure *tls.Config, inside bool) *Conn {
	c := &Conn{
		front: f, nc: nc, sock: socket.New(nc), inside: inside,
		ID: f.accepted.Add(1), Since: time.Now(), Remote: nc.RemoteAddr(), Local: nc.LocalAddr(),
	}
	if c.sock != nil {
		c.nc = c.sock
		c.sock.SetWait(false) // only a writer goroutine may wait, and so only it can keep TLS locked
	}
	if secure != nil {
		c.nc = tls.Server(c.nc, secure)
	}
	c.Out.conn = c
	c.writeFunc = func() { c.write(true) }
	c.Heard()
	return c
}

// plain reports whether c is a socket without TLS.
func (c *Conn) plain() bool { return c.nc == net.Conn(c.sock) }

// serve is the reader, until the connection ends or rests.
func (c *Conn) serve() {
	for c.handler.Serve(); !c.pokes.over; c.handler.Serve() {
		if c.rest() {
			return
		}
	}
	c.front.drop(c)
	c.front.tasks.Done()
}

// Begin reads the PROXY header, if one is expected, and performs the TLS handshake. After an error the caller must End
// the connection. From Begin until Ready, reads fail with os.ErrDeadlineExceeded once HandshakeTimeout has passed.
func (c *Conn) Begin() error {
	o := &c.front.opt
	if o.HandshakeTimeout > 0 {
		c.ReadFor(o.HandshakeTimeout)
	}
	if c.inside || c.sock == nil {
		return nil
	}
	t, secure := c.nc.(*tls.Conn)
	if err := c.applyProxyHeader(c.sock.Conn); err != nil || !secure {
		return err
	}
	c.sock.SetWait(true)
	defer c.sock.SetWait(false)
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

// Login is auth.Store.Login for this client. The time that back ends take does not count against HandshakeTimeout.
func (c *Conn) Login(users *auth.Store, mechanism string, response []byte) (*auth.Session, error) {
	socket.WakeMonitor() // verifying a token takes a while
	began := time.Now()
	user, err := users.Login(mechanism, response, c.Peer())
	if limit := c.front.opt.HandshakeTimeout; limit > 0 && !c.ready && time.Since(began) > limit/100 {
		c.ReadFor(limit - began.Sub(c.Since))
	}
	return user, err
}

// Ready ends the handshake and removes its read deadline. If heartbeat is not 0, the client is disconnected after twice
// that time without input, and beat is written to it after half that time without other output.
func (c *Conn) Ready(heartbeat time.Duration, beat string) {
	c.ready = true
	c.Out.beats = beat // the sweeper reads it once there is a heartbeat
	c.heartbeat.Store(int64(heartbeat))
	c.pokes.Lock()
	defer c.pokes.Unlock()
	if len(c.pokes.list) == 0 {
		c.nc.SetReadDeadline(time.Time{})
	}
}

// Socket returns the accepted connection. Use it for the socket's own addresses, and to write a few bytes while the
// Outbox is not in use.
func (c *Conn) Socket() net.Conn { return c.nc }

// TLS returns the TLS state, or nil if the connection is not encrypted. Any goroutine may call it.
func (c *Conn) TLS() *tls.ConnectionState {
	t, ok := c.nc.(*tls.Conn)
	if !ok {
		return nil
	}
	state := t.ConnectionState()
	return &state
}

// Peer describes the client for auth.Store.Login. Call it after Begin.
func (c *Conn) Peer() auth.Peer {
	p := auth.Peer{TLS: c.TLS()}
	if a, ok := c.Remote.(*net.TCPAddr); ok {
		p.Addr, _ = netip.AddrFromSlice(a.IP)
		p.Addr = p.Addr.Unmap()
	}
	return p
}

// Read waits for input and reads into In once. It returns 0 and os.ErrDeadlineExceeded if the reader was poked.
func (c *Conn) Read() (int, error) {
	defer c.reader.Store(busy)
	return c.readAs(reading)
}

// readAs sets c.reader to state, and reads once.
func (c *Conn) readAs(state int32) (int, error) {
	c.reader.Store(state)
	n, err := c.read()
	if n > 0 {
		c.In.Filled(n)
		c.readBytes.Add(int64(n))
		c.reads.Add(1)
		c.Heard()
	}
	return n, err
}

// read reads once. Without TLS the connection holds no buffer while it waits, unless part of a frame has arrived.
func (c *Conn) read() (int, error) {
	if c.plain() {
		return c.sock.ReadInto(&c.In)
	}
	n, err := c.nc.Read(c.In.Space())
	if n == 0 && err == nil {
		err = io.ErrNoProgress
	}
	return n, err
}

// Gone reports whether an error from Begin or Read means that the client closed the socket. If the client had sent
// nothing, that is not a fault: load balancers check ports in this way.
func Gone(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) }

// Poke schedules f to run on the reader, and interrupts the reader's wait for the socket. Any goroutine may call it.
func (c *Conn) Poke(f func()) {
	c.pokes.Lock()
	if !c.pokes.over {
		c.pokes.list = append(c.pokes.list, f)
		c.nc.SetReadDeadline(longAgo)
	}
	c.pokes.Unlock()
	c.wake()
}

// longAgo is a deadline that interrupts a read.
var longAgo = time.Unix(1, 0)

// IsPoked reports whether functions passed to Poke are waiting to run.
func (c *Conn) IsPoked() bool {
	c.pokes.Lock()
	defer c.pokes.Unlock()
	return len(c.pokes.list) > 0
}

// Poked runs the functions passed to Poke, and removes the read deadline.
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

// ReadFor sets the read deadline to d from now, unless a poke is pending. A later poke still interrupts the read.
func (c *Conn) ReadFor(d time.Duration) {
	c.pokes.Lock()
	defer c.pokes.Unlock()
	if len(c.pokes.list) == 0 {
		c.nc.SetReadDeadline(time.Now().Add(d))
	}
}

// CloseIn schedules the socket to be closed after d, unless the client closes it first. Any goroutine may call it.
func (c *Conn) CloseIn(d time.Duration) { c.closeBy.Store(clock.Now().Add(d).UnixNano()) }

// CloseWrite ends the output, so that the client reads the end of the file after all that was written. Input can
// still be read. The Outbox must be Empty.
func (c *Conn) CloseWrite() {
	nc := c.nc
	if c.plain() {
		nc = c.sock.Conn
	}
	if half, ok := nc.(interface{ CloseWrite() error }); !ok || half.CloseWrite() != nil {
		c.abort()
	}
}

// Closing reports whether CloseIn was called. Any goroutine may call it.
func (c *Conn) Closing() bool { return c.closeBy.Load() != 0 }

// End closes the socket. With flush, a running writer finishes its output first. It is the reader's last call.
func (c *Conn) End(flush bool) {
	c.pokes.Lock()
	c.pokes.over = true
	c.pokes.Unlock()
	c.In.Close()
	switch writing := c.Out.end(flush); {
	case !writing:
		c.nc.Close()
	case !flush:
		c.abort()
	}
}

// abort closes the socket without waiting. Any goroutine may call it. It bypasses TLS, whose closing alert would wait
// behind a writer that is stuck with the socket's backlog.
func (c *Conn) abort() {
	if c.sock != nil {
		c.sock.Close()
	} else {
		c.nc.Close()
	}
	c.wake()
}

// Dismissed returns a channel that is closed after Handler.Shutdown was called. A reader must then stop waiting for a
// full queue, which may never have room again.
func (c *Conn) Dismissed() <-chan struct{} { return c.dismissed }

// Stopped returns a channel that is closed when the node no longer waits for its clients. A reader that is waiting for
// anything other than its socket must then give up.
func (c *Conn) Stopped() <-chan struct{} { return c.front.stop }

// WorthSaying reports whether the error why should be logged. It is false if the client's host has caused too many
// recently.
func (c *Conn) WorthSaying(why string) bool {
	host, _ := HostPort(c.Remote)
	return c.front.floods.allow(host, why, c.front.clock.Load())
}

// ReadBytes returns the number of bytes read from the client.
func (c *Conn) ReadBytes() int64 { return c.readBytes.Load() }

// Traffic returns the bytes read and written so far, and the numbers of reads and writes. Out must be locked.
func (c *Conn) Traffic() (read, reads, written, writes int64) {
	return c.readBytes.Load(), c.reads.Load(), c.Out.bytes, c.Out.writes
}

// HostPort splits an address. An address that is not TCP is returned whole as the host, with port 0.
func HostPort(a net.Addr) (string, int) {
	if t, ok := a.(*net.TCPAddr); ok {
		return t.IP.String(), t.Port
	}
	return a.String(), 0
}
