package mgmt

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/auth/oauth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/preauth"
	"github.com/warrenmq/warren/internal/scrub"
)

// Options are the parameters of New.
type Options struct {
	Broker   *broker.Broker
	Users    *auth.Store
	Log      *slog.Logger
	Host     Host
	API      config.API
	Scrubber *scrub.Scrubber
	SignOn   []*oauth.Client // nil: there is no single sign-on

	Node    string // this node's name
	Version string // of the compatible RabbitMQ
}

// A Server serves HTTP requests until it is closed.
type Server struct {
	opt    Options
	prefix string // precedes /api; "" or "/something"
	routes router
	http   *httpServer // for clients
	nodes  *httpServer // for other nodes, which have proved who they are
	audit  *slog.Logger
	mqctl  program

	ownKey        func() []byte                   // loaded on first use, so that a node without logins writes no key
	attemptsReset atomic.Pointer[[]broker.Logins] // at their last reset, if any

	admission admission

	changing sync.Mutex // held during changes that require a certain version of an object, see unchanged

	life context.Context // ends when the server begins to close: aborts answers that would never end
	end  context.CancelFunc

	inside sync.RWMutex // read-locked during each request, so that Close also waits for those from a Door
	closed bool         // guarded by inside
}

// Time limits that prevent slow clients from occupying connections.
const (
	headerTimeout = 10 * time.Second
	bodyTimeout   = 5 * time.Second // for the body of an unauthenticated request
	answerTimeout = 5 * time.Minute // for the answer to an unauthenticated request, which may be mqctl's program
	idleTimeout   = 60 * time.Second
)

// New returns a Server without listeners.
func New(opt Options) *Server {
	s := &Server{opt: opt, prefix: opt.API.PathPrefix, routes: newRouter(slices.Concat(routes, operations, clustering))}
	s.life, s.end = context.WithCancel(context.Background())
	s.http, s.nodes = newHTTP(s, opt.Log), newHTTP(s, opt.Log)
	preauth.LimitServer(&s.http.server)
	s.ownKey, s.audit = sync.OnceValue(s.loadKey), auditLog(opt.Log)
	return s
}

// An httpServer serves the listeners of a Server or a Door in the background.
type httpServer struct {
	server    http.Server
	listeners sync.WaitGroup
}

func newHTTP(h http.Handler, log *slog.Logger) *httpServer {
	return &httpServer{server: http.Server{
		Handler:           h,
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       idleTimeout,
		ConnContext:       markLocal,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}}
}

// serve returns at once. It calls failed if l fails before close.
func (h *httpServer) serve(l net.Listener, failed func(error)) {
	h.listeners.Go(func() { // ends when l is closed
		if err := h.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			failed(err)
		}
	})
}

// close closes the listeners and waits for the running requests, which are aborted when ctx ends.
func (h *httpServer) close(ctx context.Context) {
	if h.server.Shutdown(ctx) != nil {
		h.server.Close()
	}
	h.listeners.Wait()
}

// localKey marks the context of requests on a Unix socket.
type localKey struct{}

func markLocal(ctx context.Context, c net.Conn) context.Context {
	switch c.(type) {
	case *net.UnixConn:
		return context.WithValue(ctx, localKey{}, true)
	case nearConn:
		return context.WithValue(ctx, nearKey{}, true)
	}
	return ctx
}

// Serve serves requests on l until Close. It returns at once. On a Unix socket, users without a name are
// administrators: the listener only accepts trusted clients. Any other listener should be from a preauth.Port.
func (s *Server) Serve(l net.Listener) { s.serve(s.http, l) }

// ServeNodes serves requests of other nodes, and trusts the user names in them. l must not accept anybody else.
func (s *Server) ServeNodes(l net.Listener) { s.serve(s.nodes, nearListener{l}) }

func (s *Server) serve(h *httpServer, l net.Listener) {
	h.serve(l, func(err error) {
		s.opt.Log.Error("management API listener failed", "address", l.Addr().String(), "error", err)
	})
}

// Close stops accepting requests and waits for the running ones, which are aborted when ctx ends.
func (s *Server) Close(ctx context.Context) {
	s.end()
	s.http.close(ctx)
	s.nodes.close(ctx)
	left := make(chan struct{})
	go func() { // ends with the last request
		s.inside.Lock()
		s.closed = true
		s.inside.Unlock()
		close(left)
	}()
	select {
	case <-left:
	case <-ctx.Done(): // a request may be waiting for a disk that does not respond
	}
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, h *http.Request) {
	path, ok := strings.CutPrefix(h.URL.EscapedPath(), s.prefix)
	near := h.Context().Value(nearKey{}) != nil
	if near || !ok && h.Context().Value(localKey{}) != nil {
		path, ok = h.URL.EscapedPath(), true // the operator may omit the prefix
	}
	if !ok {
		path = "/outside"
	}
	s.inside.RLock()
	defer s.inside.RUnlock()
	if s.closed {
		writeFault(w, h, errStopped)
		return
	}
	r := &request{Request: h, srv: s, out: w, below: path, near: near}
	for name, value := range s.opt.API.Headers {
		w.Header().Set(name, value)
	}
	w.Header().Set("Vary", "accept, accept-encoding, origin")
	r.limitTime()
	if err := r.serve(path); err != nil {
		r.refuse(err)
	}
}

// limitTime limits the time for the body and the answer, until liftLimits. The library reads the rest of a refused
// body.
func (r *request) limitTime() {
	control := http.NewResponseController(r.out)
	control.SetWriteDeadline(time.Now().Add(answerTimeout))
	if r.ContentLength != 0 {
		control.SetReadDeadline(time.Now().Add(bodyTimeout))
	}
}

// liftLimits ends the limits for requests without a login.
func (r *request) liftLimits() {
	control := http.NewResponseController(r.out)
	control.SetReadDeadline(time.Time{})
	control.SetWriteDeadline(time.Time{})
	preauth.FromRequest(r.Request).Release()
}
