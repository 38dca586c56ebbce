package transport

import (
	"crypto/tls"
	"errors"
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
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/preauth"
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
	input input

	pending *preauth.Conn // limits the socket until Ready; nil after it, and for a socket without limits
	waited  time.Duration // for the node, during the handshake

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

// newConn makes the Conn of an accepted socket. secure is from paced, or nil without TLS. pending may be nil.
func newConn(f *Front, nc net.Conn, secure *tls.Config, pending *preauth.Conn) *Conn {
	c := &Conn{
		front: f, nc: nc, sock: socket.New(nc), pending: pending,
		ID: f.accepted.Add(1), Since: time.Now(), Remote: nc.RemoteAddr(), Local: nc.LocalAddr(),
	}
	if c.sock != nil {
		c.nc = c.sock
		c.sock.SetWait(false) // only a writer goroutine may wait, and so only it can keep TLS locked
	}
	if secure != nil {
		c.nc = tls.Server(&pacedConn{countedConn: countedConn{c.nc, pending}}, secure)
	}
	c.Out.conn = c
	c.writeFunc = func() { c.write(true) }
	c.Heard()
	return c
}

// A countedConn is the socket below TLS. It reports to pending, which may be nil, so that the limits before the login
// include the TLS handshake.
type countedConn struct {
	net.Conn
	pending *preauth.Conn
}

func (c countedConn) Read(b []byte) (int, error) { return c.pending.Count(c.Conn.Read(b)) }

func (c countedConn) Write(b []byte) (int, error) {
	c.pending.Touch()
	return c.Conn.Write(b)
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
	c.extendHandshake(0)
	if c.inside || c.sock == nil {
		return nil
	}
	t, secure := c.nc.(*tls.Conn)
	if err := c.applyProxyHeader(c.sock.Conn); err != nil || !secure {
		return err
	}
	c.sock.SetWait(true)
	defer c.sock.SetWait(false)
	return c.handshakeTLS(t)
}

// Login is auth.Store.Login for this client. The time that back ends take does not count against HandshakeTimeout.
// Login also waits for the Delay of a refusal. software is for auth.Peer.
func (c *Conn) Login(users *auth.Store, software, mechanism string, response []byte) (*auth.Session, error) {
	socket.WakeMonitor() // verifying a token takes a while
	began := time.Now()
	c.SetBusy(true)
	peer := c.Peer()
	peer.Software = software
	peer.Wait = func(d time.Duration) bool { return c.delay(preauth.Admission, d) }
	user, err := users.Login(mechanism, response, peer)
	c.SetBusy(false)
	if err == nil {
		c.pending.Restart()
	}
	var refused *auth.LoginError
	if errors.As(err, &refused) && refused.Delay > 0 {
		c.delay(preauth.Refusal, refused.Delay)
	}
	if took := time.Since(began); !c.ready && took > c.front.opt.HandshakeTimeout/100 {
		c.extendHandshake(took)
	}
	return user, err
}

// extendHandshake sets the read deadline for HandshakeTimeout, after the client has waited for the node for d more.
func (c *Conn) extendHandshake(d time.Duration) {
	c.waited += d
	if limit := c.front.opt.HandshakeTimeout; limit > 0 {
		c.ReadFor(limit + c.waited - time.Since(c.Since))
	}
}

// SetBusy says whether the handshake is waiting for the node instead of the client, so that the socket does not count
// as stalled.
func (c *Conn) SetBusy(busy bool) { c.pending.SetBusy(busy) }

// delayedLoginsMax limits the open connections that log in again and wait for the check of a password. The preauth.Pool
// does not count them, and each of them is a guess. A client that is refused can still get in by a new connection.
const delayedLoginsMax = 32

// delay waits for d. It returns false at once when the connection is to end.
func (c *Conn) delay(why preauth.Delay, d time.Duration) bool {
	switch {
	case c.ready && why == preauth.Refusal:
		d = min(d, auth.OpenDelayMax)
	case c.ready:
		delayed := c.front.delayedLogins.Add(1)
		defer c.front.delayedLogins.Add(-1)
		if delayed > delayedLoginsMax {
			return false
		}
	}
	end := c.pending.Delay(why)
	defer end()
	select {
	case <-time.After(d):
		return true
	case <-c.pending.Closed():
	case <-c.dismissed:
	}
	return false
}

// Ready ends the handshake and removes its read deadline. If heartbeat is not 0, the client is disconnected after twice
// that time without input, and beat is written to it after half that time without other output.
func (c *Conn) Ready(heartbeat time.Duration, beat string) {
	c.pending.Release()
	c.ready, c.pending = true, nil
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
	if !c.awaitInputBudget() {
		return 0, os.ErrDeadlineExceeded
	}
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
	if c.pending != nil {
		if err := c.beforePendingRead(); err != nil {
			return 0, err
		}
	}
	if c.plain() {
		return c.pending.Count(c.sock.ReadInto(&c.In))
	}
	n, err := c.nc.Read(c.In.Space())
	if n == 0 && err == nil {
		err = io.ErrNoProgress
	}
	return n, err
}

// beforePendingRead prepares a read before Ready. The header of a frame is enough to make In take a large buffer, so
// that buffer is charged.
func (c *Conn) beforePendingRead() error {
	if c.ReadBytes() > 0 {
		c.pending.Touch() // the client's time begins now
	}
	if c.In.Peek(1) == nil {
		c.In.Shrink()
		return nil
	}
	c.In.Space()
	return c.pending.SetBuffer(len(c.In.Buffer().Bytes()))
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

// PokeWithin is like Poke, for a function that the client must not be able to put off by keeping the reader waiting.
// If f has not begun after d, the socket is closed.
func (c *Conn) PokeWithin(d time.Duration, f func()) {
	late := time.AfterFunc(d, func() { c.CloseIn(0) })
	c.Poke(func() {
		late.Stop()
		f()
	})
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
	c.input.resize(0)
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

// InProcess reports whether the client is this process, see Front.Admit.
func (c *Conn) InProcess() bool { return c.inside }

// Blameless reports whether the connection's end says nothing about its unacknowledged messages: the node is closing
// all connections, or the client is one of the node's own links, which no message can crash.
func (c *Conn) Blameless() bool {
	select {
	case <-c.dismissed:
		return true
	default:
		return c.inside
	}
}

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
