package transport

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/preauth"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/machine/socket"
)

// A Conn is a client's socket. Unless stated otherwise, only its reader may call its methods.
type Conn struct {
	// immutable
	server    *Server
	sock      *socket.Conn // nil for a pipe in a test
	writeFunc func()
	shutdown  chan struct{} // shared with the other connections of the Server

	ID    uint64    // serial number within the Server
	Since time.Time // when it was accepted

	// handler changes at most once, before the first output: see ByPrefix. The reader and the writer read the field
	// directly; other goroutines call currentHandler.
	handler Handler

	// Set before Handler.Start, immutable after.

	// nc is sock, TLS over it, or a webSocket over either. Before Handler.Start, other goroutines than the reader need
	// the lock of the interrupts or of Out.
	nc            net.Conn
	Remote, Local net.Addr // from the PROXY header, if there is one
	inProcess     bool     // the client is this process
	overWebSocket bool     // set by newConn, so any goroutine may read it
	DetectedTLS   bool     // the client uses TLS on a port that does not require it

	established bool            // the handshake is over
	slot        int32           // in the Server's schedule, which guards it
	In          amqp.ReadBuffer // input that has been read
	Out         Outbox          // output that waits to be written
	input       input
	parkedAt    int64 // readBytes at the last call of park

	pending *preauth.Conn // limits the socket until EndHandshake; nil after it, and for a socket without limits
	waited  time.Duration // for the node, during the handshake

	silenceMax time.Duration // see SetSilenceMax; the sweeper reads it once there is a heartbeat

	// atomics
	readBytes        atomic.Int64
	reads            atomic.Int64
	heartbeat        atomic.Int64 // time.Duration; 0: none
	aliveAt          atomic.Int64 // Server.uptime at the last input, or when the reader was last busy
	closeBy          atomic.Int64 // deadline for the client to close the socket, Unix nanoseconds; 0: not closing
	reader           atomic.Int32 // whether the reader waits for the socket: busy, reading or mayPark
	postponed        atomic.Bool  // sweeps may leave the connection out: see schedule
	missedHeartbeats atomic.Bool  // closed because of missed heartbeats

	interrupts struct {
		sync.Mutex
		list    []func()
		arrived chan struct{} // closed by the next Interrupt; nil unless AwaitInterrupt has waited
		parked  bool          // there is no reader: see park
		over    bool          // End was called; the reader may read this without the lock
	}
}

// newConn makes the Conn of an accepted socket. The port's TLS is from paced. pending may be nil.
func newConn(s *Server, nc net.Conn, port *Port, pending *preauth.Conn) *Conn {
	c := &Conn{
		server: s, nc: nc, sock: socket.New(nc), pending: pending,
		ID: s.accepted.Add(1), Since: time.Now(), Remote: nc.RemoteAddr(), Local: nc.LocalAddr(),
	}
	if c.sock != nil {
		c.nc = c.sock
		c.sock.SetWait(false) // only a writer goroutine may wait, and so only it can keep TLS locked
	}
	if port.TLS != nil && port.DetectTLS == nil {
		c.startTLS(port.TLS)
	}
	if port.WebSocket != nil {
		c.nc, c.overWebSocket = &webSocket{Conn: c.nc, conn: c, options: port.WebSocket}, true
	}
	c.Out.conn = c
	c.writeFunc = func() { c.write(true) }
	c.MarkAlive()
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

// plain reports whether c is a socket without TLS and WebSocket.
func (c *Conn) plain() bool { return c.nc == net.Conn(c.sock) }

// serve is the reader, until the connection ends or parks.
func (c *Conn) serve() {
	for !c.interrupts.over {
		c.guard(func() { c.handler.Serve() })
		if !c.interrupts.over && c.park() {
			return
		}
	}
	c.server.drop(c)
	c.server.tasks.Done()
}

// currentHandler returns the connection's Handler. Any goroutine may call it.
func (c *Conn) currentHandler() Handler {
	c.interrupts.Lock()
	defer c.interrupts.Unlock()
	return c.handler
}

// Socket returns the accepted connection. Use it for the socket's own addresses, and to write a few bytes while the
// Outbox is not in use.
func (c *Conn) Socket() net.Conn { return c.nc }

// tlsConn returns nil if the connection is not encrypted.
func (c *Conn) tlsConn() *tls.Conn {
	t, _ := c.stream().(*tls.Conn)
	return t
}

// stream returns the socket, or TLS over it.
func (c *Conn) stream() net.Conn {
	if w := c.webSocket(); w != nil {
		return w.Conn
	}
	return c.nc
}

// TLS returns the TLS state, or nil if the connection is not encrypted. From Handler.Start on, any goroutine may
// call it.
func (c *Conn) TLS() *tls.ConnectionState {
	t := c.tlsConn()
	if t == nil {
		return nil
	}
	state := t.ConnectionState()
	return &state
}

// Read waits for input and reads into In once. It returns 0 and os.ErrDeadlineExceeded if the reader was interrupted.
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
		c.MarkAlive()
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
	if w := c.webSocket(); w != nil {
		return w.read()
	}
	n, err := c.nc.Read(c.In.Space())
	if n == 0 && err == nil {
		err = io.ErrNoProgress
	}
	return n, err
}

// beforePendingRead prepares a read before EndHandshake. The header of a frame is enough to make In take a large
// buffer, so that buffer is charged.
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

// IsDisconnect reports whether an error of Handler.Start or Read means that the client closed the socket. If the client
// had sent nothing, that is not a fault: load balancers check ports in this way.
func IsDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}

// ProbeHangUp reports whether the client is gone. A reader that does not read for a long time calls it regularly.
//
// The end of a client's input may be stuck behind unread data. But a closed socket answers output with a reset. So
// ProbeHangUp sends a heartbeat after a second without output, even if the client has asked for none. AMQP 0-9-1 allows
// that in section 4.2.7: such a client must discard the heartbeat.
func (c *Conn) ProbeHangUp() bool {
	c.Out.sendHeartbeat(time.Now(), SweepEvery)
	return c.HungUp()
}

// HungUp reports whether the client is known to have ended its output, or the socket is closed. Any goroutine may call
// it while Out is not locked.
func (c *Conn) HungUp() bool {
	if c.sock != nil {
		return c.sock.HungUp()
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	return c.Out.dead
}

// CloseIn schedules the socket to be closed after d, unless the client closes it first. Any goroutine may call it.
func (c *Conn) CloseIn(d time.Duration) {
	c.closeBy.Store(clock.Now().Add(d).UnixNano())
	c.resumeSweeps()
}

// PostponeClose adds d to the time of CloseIn, if there is one. It is for a reader that keeps its client waiting.
func (c *Conn) PostponeClose(d time.Duration) {
	if by := c.closeBy.Load(); by != 0 {
		c.closeBy.CompareAndSwap(by, by+int64(d)) // a concurrent CloseIn wins
	}
}

// CloseWrite ends the output, so that the client reads the end of the file after all that was written. Input can
// still be read. The Outbox must be Empty.
func (c *Conn) CloseWrite() {
	if w := c.webSocket(); w != nil {
		w.finish()
	}
	nc := c.stream()
	if nc == net.Conn(c.sock) {
		nc = c.sock.Conn
	}
	if half, ok := nc.(interface{ CloseWrite() error }); !ok || half.CloseWrite() != nil {
		c.abort()
	}
}

// ReadArrived reads input that has arrived, and reports whether there was any. It waits only for the rest of a frame
// that has begun. After the time until the result is false. Pending interrupts are run first.
func (c *Conn) ReadArrived(until time.Time) bool {
	for time.Now().Before(until) {
		c.RunInterrupts()
		waits := c.In.Len() > 0 || c.sock != nil && c.sock.Readable()
		if waits {
			c.ReadFor(time.Until(until))
		} else {
			c.ReadFor(0) // the read still returns input that TLS has buffered
		}
		if n, err := c.Read(); n > 0 || !waits || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n > 0
		}
	}
	return false
}

// DiscardInput reads and discards input until the client closes the socket or the reader is interrupted, for at most d.
// Call it between a last answer and End: closing a socket with unread input resets it, which may destroy that answer.
func (c *Conn) DiscardInput(d time.Duration) {
	c.ReadFor(d)
	for {
		c.In.Close()
		if n, err := c.Read(); n <= 0 || err != nil {
			return
		}
	}
}

// Closing reports whether CloseIn was called. Any goroutine may call it.
func (c *Conn) Closing() bool { return c.closeBy.Load() != 0 }

// End closes the socket. With flush, a running writer finishes its output first. It is the reader's last call.
func (c *Conn) End(flush bool) {
	c.interrupts.Lock()
	c.interrupts.over = true
	c.interrupts.Unlock()
	c.In.Close()
	c.input.resize(0)
	switch writing := c.Out.end(flush); {
	case !writing:
		c.nc.Close()
	case !flush:
		c.abort()
	}
}

// Reset closes the socket so that the client's read fails, instead of reaching the end of its input. Unsent output is
// lost. Call End afterwards.
func (c *Conn) Reset() {
	if c.sock != nil {
		if tcp, ok := c.sock.Conn.(*net.TCPConn); ok {
			tcp.SetLinger(0) // after an error the close is an ordinary one
		}
	}
	c.abort()
}

// abort closes the socket without waiting. Any goroutine may call it. It bypasses TLS, whose closing alert would wait
// behind a writer that is stuck with the socket's backlog.
func (c *Conn) abort() {
	if w := c.webSocket(); w != nil {
		w.end()
	}
	if c.sock != nil {
		c.sock.Close()
	} else {
		c.stream().Close()
	}
	c.unpark()
}

// ShuttingDown returns a channel that is closed after Handler.Shutdown was called. A reader must then stop waiting for
// a full queue, which may never have room again.
func (c *Conn) ShuttingDown() <-chan struct{} { return c.shutdown }

// IsShuttingDown reports whether the node is closing this connection along with all others. It is true before
// Handler.Shutdown is called, because the connection may end before the channel of ShuttingDown is closed.
func (c *Conn) IsShuttingDown() bool {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	return c.shutdown != c.server.shutdown
}

// InProcess reports whether the client is this process, see Server.ServeInProcess.
func (c *Conn) InProcess() bool { return c.inProcess }

// Stopped returns a channel that is closed when the node no longer waits for its clients. A reader that is waiting for
// anything other than its socket must then give up.
func (c *Conn) Stopped() <-chan struct{} { return c.server.stop }

// ShouldLog reports whether the error why should be logged. It is false if the client's host has caused too many
// recently.
func (c *Conn) ShouldLog(why string) bool {
	host, _ := HostPort(c.Remote)
	return c.server.logLimiter.allow(host, why, c.server.clock.Load())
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
