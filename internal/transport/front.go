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

	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/preauth"
	"github.com/warrenmq/warren/internal/socket"
)

// A Protocol handles the connections that a listener accepts.
type Protocol interface {
	// Open returns the Handler of a connection that was just accepted, before anything is read from it.
	Open(*Conn) Handler
}

// A Handler is a protocol's part of a connection. Only Serve may wait for the client.
type Handler interface {
	// Serve is the connection's reader and has its own goroutine. It calls Conn.Begin first and Conn.End last. If
	// Conn.ReadOrRest returns ErrIdle, it returns in between and is called again.
	Serve()
	// Due appends deferred output, such as confirms, to Conn.Out. The writer calls it with Out locked.
	Due()
	// Wrote is called after each write, with the number of bytes. The Outbox is locked.
	Wrote(n int)
	// Sweep checks the protocol's own timeouts. It is called every SweepEvery.
	Sweep(now time.Time)
	// Shutdown asks the reader to notify the client that the node is stopping. It does not block.
	Shutdown()
}

// Options configure a Front. Zero values are not defaults: internal/config has those.
type Options struct {
	Log     *slog.Logger
	Proxies Proxies
	Preauth *preauth.Port // limits sockets until Conn.Ready; nil: no limits

	HandshakeTimeout    time.Duration // until Conn.Ready; 0: none
	TLSHandshakeTimeout time.Duration // part of HandshakeTimeout; 0: no separate limit
	SocketMax           int           // most sockets open at once, logged in or not
	OutboxMax           int           // most unwritten bytes for one client before its consumers have to wait
}

// A Front accepts clients until it is closed.
type Front struct {
	opt           Options
	log           *slog.Logger  // category "connection"
	clock         atomic.Int64  // Unix nanoseconds, set every second
	began         time.Time     // immutable
	swept         atomic.Int64  // time.Duration from began to the last sweep
	missed        atomic.Int64  // total time.Duration by which sweeps were late: see awake
	stop          chan struct{} // closed when Close no longer waits for clients
	handshakes    chan struct{} // has a value for each TLS handshake that has its turn: see pacedConn
	floods        floods
	accepted      atomic.Uint64 // connections so far
	socketMax     atomic.Int64
	delayedLogins atomic.Int64                   // see delayedLoginsMax
	watcher       atomic.Pointer[socket.Watcher] // set by the first Serve; nil if the system has none
	tasks         sync.WaitGroup                 // accept loops, connections, writers, the sweeper and the watcher
	gone          chan struct{}                  // closed when the front is closing and no connection is left

	mu        sync.Mutex       // guards the fields below
	conns     map[uint64]*Conn // by ID
	listeners []net.Listener
	dismissed chan struct{} // of the connections since the last Dismiss
	closing   bool
}

// New creates a Front and starts its sweeper, which runs until Close.
func New(opt Options) *Front {
	f := newFront(opt)
	f.tasks.Add(1)
	go f.sweep() // ends when stop is closed
	return f
}

func newFront(opt Options) *Front {
	f := &Front{
		opt:   opt,
		began: time.Now(),
		conns: make(map[uint64]*Conn),
		stop:  make(chan struct{}),
		gone:  make(chan struct{}),

		dismissed:  make(chan struct{}),
		handshakes: make(chan struct{}, runtime.GOMAXPROCS(0)),
	}
	f.log = opt.Log.With("category", "connection")
	f.clock.Store(clock.Now().UnixNano())
	f.SetSocketMax(opt.SocketMax)
	return f
}

// SetSocketMax changes the limit on open sockets. It affects only new connections.
func (f *Front) SetSocketMax(most int) { f.socketMax.Store(int64(most)) }

// Serve accepts clients of protocol p on l until Close. It does not block. secure is nil unless clients use TLS.
func (f *Front) Serve(l net.Listener, secure *tls.Config, p Protocol) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closing {
		l.Close()
		return
	}
	if secure != nil {
		secure = paced(secure)
	}
	f.listeners = append(f.listeners, l)
	f.watch()
	f.tasks.Add(1)
	go f.accept(l, secure, p) // ends when l is closed
}

// Suspend closes all listeners; existing connections stay open. Call Serve to accept clients again.
func (f *Front) Suspend() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range f.listeners {
		l.Close()
	}
	f.listeners = nil
}

func (f *Front) accept(l net.Listener, secure *tls.Config, p Protocol) {
	defer f.tasks.Done()
	for {
		nc, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			if f.floods.allow(l.Addr().String(), err.Error(), f.clock.Load()) {
				f.log.Error("failed to accept a connection", "address", l.Addr().String(), "error", err)
			}
			select {
			case <-time.After(100 * time.Millisecond): // probably out of file descriptors: do not spin
			case <-f.stop:
				return
			}
			continue
		}
		if secure != nil {
			f.awaitHandshakes()
		}
		var pending *preauth.Conn
		if f.opt.Preauth != nil {
			pending = f.opt.Preauth.Add(nc, secure != nil, f.gone)
			if pending == nil {
				return
			}
		}
		f.admit(newConn(f, nc, secure, pending), p)
	}
}

// admit starts the reader of a new connection, unless too many are open.
func (f *Front) admit(c *Conn, p Protocol) {
	c.handler = p.Open(c)
	// Idle sockets that never log in must not use up SocketMax.
	replaces := c.pending != nil && int64(f.Connections()) >= f.socketMax.Load() && f.opt.Preauth.CloseStalled()
	f.mu.Lock()
	full := int64(len(f.conns)) >= f.socketMax.Load() && !replaces
	if f.closing || full {
		f.mu.Unlock()
		c.abort()
		c.pending.Release()
		const why = "connection refused: ranch_connection_max is reached"
		if full && c.WorthSaying(why) {
			f.log.Warn(why, "peer", c.Remote.String())
		}
		return
	}
	f.conns[c.ID], c.dismissed = c, f.dismissed
	earlier := f.conns[c.ID-restBehind]
	f.tasks.Add(1)
	f.mu.Unlock()
	go c.serve() // ends with the connection, or with its first rest
	if earlier != nil {
		earlier.tire()
	}
}

func (f *Front) drop(c *Conn) {
	c.pending.Release()
	f.mu.Lock()
	delete(f.conns, c.ID)
	if f.closing && len(f.conns) == 0 {
		close(f.gone)
	}
	f.mu.Unlock()
}

// each calls do for every connection.
func (f *Front) each(do func(*Conn)) {
	f.mu.Lock()
	conns := make([]*Conn, 0, len(f.conns))
	for _, c := range f.conns {
		conns = append(conns, c)
	}
	f.mu.Unlock()
	for _, c := range conns {
		do(c)
	}
}

// Each calls do with the Handler of every connection.
func (f *Front) Each(do func(Handler)) { f.each(func(c *Conn) { do(c.handler) }) }

// Dismiss notifies every client that the node is closing its connection. It does not wait, and does not affect later
// clients.
func (f *Front) Dismiss() {
	f.mu.Lock()
	dismissed, conns := f.dismissed, slices.Collect(maps.Values(f.conns))
	f.dismissed = make(chan struct{})
	f.mu.Unlock()
	for _, c := range conns {
		c.handler.Shutdown()
	}
	close(dismissed)
}

// Connections returns the number of open connections.
func (f *Front) Connections() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.conns)
}

// cutTimeout is how long connections may take to end after their sockets are closed. Only a connection that waits for a
// hung disk takes longer.
const cutTimeout = 10 * time.Second

// Close stops accepting, notifies every client that the node is closing its connection, and waits for the clients to
// disconnect. When ctx ends, it closes the remaining sockets. It returns at most cutTimeout later; connections that
// still wait for the disk then end when the disk responds.
func (f *Front) Close(ctx context.Context) {
	f.mu.Lock()
	f.closing = true
	if len(f.conns) == 0 {
		close(f.gone)
	}
	for _, l := range f.listeners {
		l.Close()
	}
	f.mu.Unlock()
	f.Dismiss()
	select {
	case <-f.gone:
	case <-ctx.Done():
		f.each((*Conn).abort)
	}
	if w := f.watcher.Load(); w != nil {
		w.Close()
	}
	close(f.stop)
	ended := make(chan struct{})
	go func() { // ends with the last connection
		f.tasks.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(cutTimeout):
		f.log.Error("connections left behind: the disk hangs", "connections", f.Connections())
	}
}
