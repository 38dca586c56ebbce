package preauth

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
)

// HeaderMax is the size of the headers of an HTTP request, in bytes. A token of 64 KiB fits.
const HeaderMax = 96 << 10

// httpInputMax is the input for a request without a login, in bytes. Before a refusal, package http reads up to
// 256 KiB of the body.
const httpInputMax = 512 << 10

// NewHTTPPort is NewPort for an HTTP server.
func (p *Pool) NewHTTPPort(name string) *Port { return p.NewPort(name, httpInputMax) }

// Listener returns a listener that adds the sockets of l to the Pool. secure is nil unless clients use TLS. The server
// must have passed LimitServer.
func (p *Port) Listener(l net.Listener, secure *tls.Config) net.Listener {
	limited := &listener{Listener: l, port: p, secure: secure != nil, stop: make(chan struct{})}
	if secure != nil {
		return tls.NewListener(limited, secure)
	}
	return limited
}

type listener struct {
	net.Listener
	port     *Port
	secure   bool
	stop     chan struct{} // closed by Close
	stopOnce sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := l.port.Add(nc, l.secure, l.stop)
	if c == nil {
		return nil, net.ErrClosed
	}
	return &httpConn{Conn: c}, nil
}

func (l *listener) Close() error {
	l.stopOnce.Do(func() { close(l.stop) })
	return l.Listener.Close()
}

// An httpConn finds out why package http has ended a connection, because that package does not log its limits.
type httpConn struct {
	*Conn
	began    atomic.Bool  // some input has been read
	input    atomic.Int64 // bytes since the last request
	timedOut atomic.Bool  // the last read has

	// owned by the connection's goroutine
	requests int
	handling bool // the present request has reached the handler
}

// Package http finds this method by a type assertion.
var _ interface{ CloseWrite() error } = (*httpConn)(nil)

var errNotHTTP = errors.New("the client does not speak HTTP")

func (c *httpConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	// After its header an AMQP client waits for the server, and package http would wait for the end of the line.
	if n > 0 && !c.began.Swap(true) && bytes.HasPrefix(b[:n], []byte("AMQP\x00")) {
		c.port.Warn("closed before the login: an AMQP client has connected to a port for HTTP", c.RemoteAddr())
		return 0, errNotHTTP // package http answers with 400, and closes the socket
	}
	c.input.Add(int64(n))
	c.timedOut.Store(errors.Is(err, os.ErrDeadlineExceeded))
	return n, err
}

// CloseWrite lets package http end its output before it closes a socket with unread input. Otherwise a reset could
// destroy the answer.
func (c *httpConn) CloseWrite() error {
	if tcp, ok := c.Conn.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return nil
}

func (c *httpConn) changed(state http.ConnState) {
	switch state {
	case http.StateIdle:
		c.handling = false
		c.input.Store(0)
		if c.released.Load() { // each request logs in by itself
			c.Restart()
		} else {
			c.forgetInput()
		}
	case http.StateClosed, http.StateHijacked:
		c.Release()
		switch input := c.input.Load(); {
		case c.handling:
		case input >= HeaderMax:
			c.port.Warn("closed before the login: the headers of the request are too large", c.RemoteAddr())
		case c.timedOut.Load() && (c.requests == 0 || input > 0): // else it was idle between requests
			c.port.Warn("closed before the login: the request has not come in time", c.RemoteAddr())
		}
	}
}

// forgetInput frees the memory of a request that had no login. The socket keeps its age.
func (c *httpConn) forgetInput() {
	c.update(func() { c.Conn.input, c.kept, c.busy = 0, 0, false })
	c.charge() // frees memory, and so does not wait; the next read reports an error
}

// asHTTPConn returns nil if nc is not from a Port's Listener.
func asHTTPConn(nc net.Conn) *httpConn {
	if secure, ok := nc.(*tls.Conn); ok {
		nc = secure.NetConn()
	}
	c, _ := nc.(*httpConn)
	return c
}

type connKey struct{}

// LimitServer limits the headers of s to HeaderMax, and makes s keep the Pool up to date about the sockets from a
// Port's Listener. s must have its Handler, and no ConnState. A handler that authenticates a request calls Release on
// FromRequest; the socket returns to the Pool after that request.
func LimitServer(s *http.Server) {
	handler, connContext := s.Handler, s.ConnContext
	s.MaxHeaderBytes = HeaderMax
	s.ConnContext = func(ctx context.Context, nc net.Conn) context.Context {
		if connContext != nil {
			ctx = connContext(ctx, nc)
		}
		return context.WithValue(ctx, connKey{}, asHTTPConn(nc))
	}
	s.ConnState = func(nc net.Conn, state http.ConnState) {
		if c := asHTTPConn(nc); c != nil {
			c.changed(state)
		}
	}
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c, _ := r.Context().Value(connKey{}).(*httpConn); c != nil {
			c.handling = true
			c.requests++
		}
		handler.ServeHTTP(w, r)
	})
}

// FromRequest returns the socket of a request, nil if that is not from a Port's Listener.
func FromRequest(r *http.Request) *Conn {
	if c, _ := r.Context().Value(connKey{}).(*httpConn); c != nil {
		return c.Conn
	}
	return nil
}
