package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"maps"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/limits/preauth"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/machine/panics"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/machine/sysmon"
)

// A Protocol handles the connections that a listener accepts.
type Protocol interface {
	// Open returns the Handler of a new connection, whose input nobody has consumed. Open does not block.
	Open(*Conn) Handler
}

// A Backlogger is a Protocol whose new connections may have to wait in line.
type Backlogger interface {
	// Backlogged reports whether so many connections wait that further clients should wait in the kernel.
	Backlogged() bool
}

// backlogPause is the time between two accepts of a listener whose Protocol is Backlogged. A waiting connection has a
// stack, and thousands of stacks prolong the collections for which all clients wait. The listener does not stop
// altogether, because the line may be that of a single vhost.
const backlogPause = 2 * time.Millisecond

// A Handler is a protocol's part of a connection. Only Start and Serve, which run on the connection's reader, may wait
// for the client.
type Handler interface {
	// Start is the reader's first call, after the PROXY header and the handshakes of TLS and WebSocket. If one of those
	// has failed, err is the reason, and Start must call Conn.End. Until Conn.EndHandshake, reads fail with
	// os.ErrDeadlineExceeded once HandshakeTimeout has passed.
	Start(err error)
	// Serve reads and handles the client's input, and calls Conn.End last. If Conn.ReadOrPark returns ErrIdle, Serve
	// returns without Conn.End and is called again.
	Serve()
	// Panicked is the reader's last call after a parser has panicked, even before Start. The socket is closed, and the
	// Outbox is not locked. Panicked releases all that the connection holds, and calls Conn.End.
	Panicked(*panics.Panic)
	// AppendDeferred appends deferred output, such as confirms, to Conn.Out. The writer calls it with Out locked.
	AppendDeferred()
	// Wrote is called after each write, with the number of bytes. The Outbox is locked.
	Wrote(n int)
	// Sweep checks the protocol's own timeouts. It is called every SweepEvery. If again is false, the calls may pause
	// until the reader runs or output is appended.
	Sweep(now time.Time) (again bool)
	// Shutdown asks the reader to notify the client that the node is stopping. It does not block.
	Shutdown()
}

// Options configure a Server. Zero values are not defaults: internal/config has those.
type Options struct {
	Network machine.Network // for ConnectInProcess
	Log     *slog.Logger
	Preauth *preauth.Port // limits sockets until Conn.EndHandshake; nil: no limits

	HandshakeTimeout    time.Duration // until Conn.EndHandshake; 0: none
	TLSHandshakeTimeout time.Duration // part of HandshakeTimeout; 0: no separate limit
	SocketMax           int           // most sockets open at once, logged in or not
	OutboxMax           int           // most unwritten bytes for one client before its consumers have to wait

	// Accepted, unless it is nil, is called for each new connection with the number of open connections. It must not
	// block.
	Accepted func(open int)
}

// A Server accepts clients until it is closed.
type Server struct {
	opt           Options
	log           *slog.Logger  // category "connection"
	clock         atomic.Int64  // Unix nanoseconds, set every second
	began         time.Time     // immutable
	swept         atomic.Int64  // time.Duration from began to the last sweep
	suspended     atomic.Int64  // total time.Duration by which sweeps were late: see uptime
	stop          chan struct{} // closed when Close no longer waits for clients
	handshakes    chan struct{} // has a value for each TLS handshake that has its turn: see pacedConn
	logLimiter    logLimiter
	schedule      schedule
	due           []*Conn       // scratch memory of the sweeper
	accepted      atomic.Uint64 // connections so far
	socketMax     atomic.Int64
	delayedLogins atomic.Int64                   // see delayedLoginsMax
	watcher       atomic.Pointer[socket.Watcher] // set with the first socket; nil if the system has none
	tasks         sync.WaitGroup                 // accept loops, connections, writers, the sweeper and the watcher
	drained       chan struct{}                  // closed when the server is closing and no connection is left

	mu        sync.Mutex       // guards the fields below
	conns     map[uint64]*Conn // by ID
	listeners []net.Listener
	shutdown  chan struct{} // of the connections since the last ShutdownConns
	closing   bool
}

// New creates a Server and starts its sweeper, which runs until Close.
func New(opt Options) *Server {
	s := newServer(opt)
	s.tasks.Go(s.sweep) // ends when stop is closed
	return s
}

func newServer(opt Options) *Server {
	s := &Server{
		opt:     opt,
		began:   time.Now(),
		conns:   make(map[uint64]*Conn),
		stop:    make(chan struct{}),
		drained: make(chan struct{}),

		shutdown:   make(chan struct{}),
		handshakes: make(chan struct{}, sysmon.Procs()),
	}
	s.log = opt.Log.With("category", "connection")
	s.clock.Store(clock.Now().UnixNano())
	s.SetSocketMax(opt.SocketMax)
	return s
}

// SetSocketMax changes the limit on open sockets. It affects only new connections.
func (s *Server) SetSocketMax(most int) { s.socketMax.Store(int64(most)) }

// A Port describes the clients of a listener.
type Port struct {
	Protocol  Protocol
	Proxies   Proxies
	TLS       *tls.Config // nil unless clients use TLS
	WebSocket *WebSocket  // nil unless clients use WebSocket

	// DetectTLS, unless it is nil, makes TLS optional: only a client that begins with a handshake gets it. The function
	// reports whether TLS has a certificate now. It is not for WebSocket.
	DetectTLS func() bool
}

// Serve is ServePort for clients without proxies and WebSocket.
func (s *Server) Serve(l net.Listener, secure *tls.Config, p Protocol) {
	s.ServePort(l, Port{Protocol: p, TLS: secure})
}

// ServePort accepts clients on l until Close. It does not block.
func (s *Server) ServePort(l net.Listener, port Port) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		l.Close()
		return
	}
	if port.TLS != nil {
		port.TLS = paced(port.TLS)
	}
	s.listeners = append(s.listeners, l)
	s.tasks.Go(func() { s.accept(l, &port) }) // ends when l is closed
}

// Suspend closes all listeners; existing connections stay open. Call Serve to accept clients again.
func (s *Server) Suspend() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.listeners {
		l.Close()
	}
	s.listeners = nil
}

func (s *Server) accept(l net.Listener, port *Port) {
	for accepted := 1; ; accepted++ {
		nc, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			if s.logLimiter.allow(l.Addr().String(), err.Error(), s.clock.Load()) {
				s.log.Error("failed to accept a connection", "address", l.Addr().String(), "error", err)
			}
			if !pulse.Sleep(s.stop, 100*time.Millisecond) { // probably out of file descriptors: do not spin
				return
			}
			continue
		}
		secure := port.TLS != nil && (port.DetectTLS == nil || port.DetectTLS()) // the limits assume the worst
		if secure {
			s.awaitHandshakes()
		}
		var pending *preauth.Conn
		if s.opt.Preauth != nil {
			pending = s.opt.Preauth.Add(nc, secure, s.drained)
			if pending == nil {
				return
			}
		}
		s.admit(newConn(s, nc, port, pending), port)
		if accepted%socket.YieldEvery == 0 {
			runtime.Gosched()
		}
		if p, ok := port.Protocol.(Backlogger); ok && p.Backlogged() {
			time.Sleep(backlogPause)
		}
	}
}

// admit starts the reader of a new connection, unless too many are open.
func (s *Server) admit(c *Conn, port *Port) {
	c.handler = port.Protocol.Open(c)
	// Idle sockets that never log in must not use up SocketMax.
	replaces := c.pending != nil && int64(s.Connections()) >= s.socketMax.Load() && s.opt.Preauth.CloseStalled()
	s.mu.Lock()
	full := int64(len(s.conns)) >= s.socketMax.Load() && !replaces
	if s.closing || full {
		s.mu.Unlock()
		c.abort()
		c.pending.Release()
		const why = "connection refused: ranch_connection_max is reached"
		if full && c.ShouldLog(why) {
			s.log.Warn(why, "peer", c.Remote.String())
		}
		return
	}
	if c.sock != nil {
		s.startWatcher()
	}
	s.conns[c.ID], c.shutdown = c, s.shutdown
	earlier, open := s.conns[c.ID-parkDistance], len(s.conns)
	s.tasks.Add(1)
	s.mu.Unlock()
	if s.opt.Accepted != nil {
		s.opt.Accepted(open)
	}
	s.schedule.add(c)
	go c.start(port) // ends with the connection, or when it parks
	if earlier != nil {
		earlier.requestPark()
	}
}

func (s *Server) drop(c *Conn) {
	c.pending.Release()
	s.schedule.remove(c)
	s.mu.Lock()
	delete(s.conns, c.ID)
	if s.closing && len(s.conns) == 0 {
		close(s.drained)
	}
	s.mu.Unlock()
}

// each calls do for every connection.
func (s *Server) each(do func(*Conn)) {
	s.mu.Lock()
	conns := slices.AppendSeq(make([]*Conn, 0, len(s.conns)), maps.Values(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		do(c)
	}
}

// Each calls do with the Handler of every connection.
func (s *Server) Each(do func(Handler)) { s.each(func(c *Conn) { do(c.currentHandler()) }) }

// ShutdownConns notifies every client that the node is closing its connection. It does not wait, and does not affect
// later clients.
func (s *Server) ShutdownConns() {
	s.mu.Lock()
	shutdown, conns := s.shutdown, slices.Collect(maps.Values(s.conns))
	s.shutdown = make(chan struct{})
	s.mu.Unlock()
	for _, c := range conns {
		c.currentHandler().Shutdown()
	}
	close(shutdown)
}

// AbortConns closes the sockets of all clients without notifying them. It does not affect later clients, or those in
// this process. ended reports whether the protocols have released all that those clients had.
func (s *Server) AbortConns() (ended func() bool) {
	var aborted []uint64
	s.each(func(c *Conn) {
		if !c.inProcess {
			c.abort()
			aborted = append(aborted, c.ID)
		}
	})
	return func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return !slices.ContainsFunc(aborted, func(id uint64) bool { return s.conns[id] != nil })
	}
}

// Connections returns the number of open connections.
func (s *Server) Connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// abortTimeout is how long connections may take to end after their sockets are closed. Only a connection that waits for
// a hung disk takes longer.
const abortTimeout = 10 * time.Second

// Close stops accepting, notifies every client that the node is closing its connection, and waits for the clients to
// disconnect. When ctx ends, it closes the remaining sockets. It returns at most abortTimeout later; connections that
// still wait for the disk then end when the disk responds.
func (s *Server) Close(ctx context.Context) {
	s.mu.Lock()
	s.closing = true
	if len(s.conns) == 0 {
		close(s.drained)
	}
	for _, l := range s.listeners {
		l.Close()
	}
	s.mu.Unlock()
	s.ShutdownConns()
	select {
	case <-s.drained:
	case <-ctx.Done():
		s.each((*Conn).abort)
	}
	if w := s.watcher.Load(); w != nil {
		w.Close()
	}
	close(s.stop)
	ended := make(chan struct{})
	go func() { // ends with the last connection
		s.tasks.Wait()
		close(ended)
	}()
	if pulse.Sleep(ended, abortTimeout) { // timed out
		s.log.Error("connections left behind: the disk hangs", "connections", s.Connections())
	}
}
