package rest

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/observability/logging"
)

// Time limits that prevent slow clients from occupying connections.
const (
	headerTimeout = 10 * time.Second
	idleTimeout   = 60 * time.Second
)

// An HTTPServer serves listeners in the background. Each request is marked with the kind of its listener, which
// Request.Local and Request.Forwarded report.
type HTTPServer struct {
	server    http.Server
	listeners sync.WaitGroup
}

// NewHTTPServer returns an HTTPServer without listeners.
func NewHTTPServer(h http.Handler, log *slog.Logger) *HTTPServer {
	return &HTTPServer{server: http.Server{
		Handler:           h,
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       idleTimeout,
		ConnContext:       markSource,
		ErrorLog:          logging.ForHTTP(log),
	}}
}

// Serve returns at once. If l fails before Close, another goroutine calls failed.
func (h *HTTPServer) Serve(l net.Listener, failed func(error)) {
	h.listeners.Go(func() { // ends when l is closed
		if err := h.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			failed(err)
		}
	})
}

// Close closes the listeners and waits for the running requests, which are aborted when ctx ends.
func (h *HTTPServer) Close(ctx context.Context) {
	if h.server.Shutdown(ctx) != nil {
		h.server.Close()
	}
	h.listeners.Wait()
}

// A source is the kind of connection on which a request has arrived. The source follows from the listener alone, so a
// client cannot choose the source.
type source uint8

const (
	fromNetwork source = iota
	fromControlSocket
	fromNode
)

// sourceKey is the key of the source in a connection's context.
type sourceKey struct{}

func markSource(ctx context.Context, c net.Conn) context.Context {
	switch c.(type) {
	case *net.UnixConn, ownConn:
		return context.WithValue(ctx, sourceKey{}, fromControlSocket)
	case nodeConn:
		return context.WithValue(ctx, sourceKey{}, fromNode)
	}
	return ctx
}

func sourceOf(r *http.Request) source {
	s, _ := r.Context().Value(sourceKey{}).(source)
	return s
}

// A nodeListener accepts the connections of other nodes.
type nodeListener struct{ net.Listener }

type nodeConn struct{ net.Conn }

func (l nodeListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return nodeConn{c}, err
}

// An ownListener accepts connections from the node's own process. They count as those of the control socket.
type ownListener struct {
	dialled chan net.Conn
	closed  context.Context
	close   context.CancelFunc
}

type ownConn struct{ net.Conn }

func (l *ownListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.dialled:
		return ownConn{c}, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

func (l *ownListener) Close() error   { l.close(); return nil }
func (l *ownListener) Addr() net.Addr { return &net.UnixAddr{Name: "own", Net: "pipe"} }

// ServeOwn serves the node's own process with the rights of an administrator, until Close. It returns the function
// that opens a connection.
func (s *Server) ServeOwn() (dial func(ctx context.Context, network, address string) (net.Conn, error)) {
	l := &ownListener{dialled: make(chan net.Conn)}
	l.closed, l.close = context.WithCancel(s.closing)
	s.clients.Serve(l, func(error) {}) // it fails only when the server closes
	return func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		select {
		case l.dialled <- server:
			return client, nil
		case <-l.closed.Done():
			return nil, ErrStopped
		}
	}
}
