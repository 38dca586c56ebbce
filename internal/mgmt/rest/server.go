package rest

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/internal/limits/preauth"
	"github.com/warrenmq/warren/internal/mgmt/statistics"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/observability/lograte"
)

// An Authenticator finds out who has sent a request. Only the Server calls the Authenticator: handlers cannot reach it.
type Authenticator interface {
	// HideCredentials returns a copy of r without the headers that carry credentials. The copy's context keeps the
	// credentials for the other methods. The Authenticator may use w to set headers until the request ends.
	HideCredentials(w http.ResponseWriter, r *http.Request) *http.Request
	// Login sets r.User, or returns the error for the client. Login may wait for a back end, or delay a refusal.
	Login(r *Request) error
	// ForwardCredentials adds the headers with which another node logs in the user of r.
	ForwardCredentials(r *Request, header http.Header)
	// ServeSSO serves the steps of single sign-on, which are outside /api. The result says whether r is such a step.
	ServeSSO(r *Request) bool
}

// Options are the parameters of New.
type Options struct {
	Broker *broker.Broker
	Log    *slog.Logger
	Host   Host
	API    config.API
	Node   string // this node's name

	Authenticator Authenticator
	Routes        []Route
	// Static serves the paths outside /api, without a login. path is escaped, and lacks the prefix of the settings.
	Static func(w http.ResponseWriter, r *http.Request, path string) error
}

// A Server serves HTTP requests until it is closed.
type Server struct {
	opt     Options
	router  router
	clients *HTTPServer
	nodes   *HTTPServer // for other nodes, which have proved who they are
	audit   AuditLog

	guard    *Guard
	refusals lograte.Limiter[[2]string] // by host and line

	smallRequests, largeRequests fair.Queue // see Request.admit

	conditional sync.Mutex // held from the check of an ETag to the end of the change, see IfMatch

	closing      context.Context // ends when the server begins to close: aborts responses that would never end
	beginClosing context.CancelFunc

	active sync.RWMutex // read-locked during each request, so that Close also waits for the control socket's requests
	closed bool         // guarded by active
}

// New returns a Server without listeners. New panics if two routes have the same method and match the same paths.
func New(opt Options) *Server {
	s := &Server{opt: opt, router: newRouter(opt.Routes), audit: NewAuditLog(opt.Log)}
	s.guard = &Guard{Broker: opt.Broker, Log: opt.Log}
	s.closing, s.beginClosing = context.WithCancel(context.Background())
	s.clients = NewHTTPServer(s, opt.Log)
	s.nodes = NewHTTPServer(s, opt.Log)
	preauth.LimitServer(&s.clients.server)
	return s
}

// Serve serves requests on l in the background, until Close. On a Unix socket a request without credentials has the
// rights of an administrator, so such a listener must accept only trusted clients. Any other listener should be from a
// preauth.Port.
func (s *Server) Serve(l net.Listener) { s.listen(s.clients, l) }

// ServeNodes serves requests of other nodes, and trusts the user names in the requests. l must not accept anybody else.
func (s *Server) ServeNodes(l net.Listener) { s.listen(s.nodes, nodeListener{l}) }

func (s *Server) listen(h *HTTPServer, l net.Listener) {
	h.Serve(l, func(err error) {
		s.opt.Log.Error("management API listener failed", "address", l.Addr().String(), "error", err)
	})
}

// Close stops accepting requests and waits for the running requests, which are aborted when ctx ends.
func (s *Server) Close(ctx context.Context) {
	s.beginClosing()
	s.clients.Close(ctx)
	s.nodes.Close(ctx)
	idle := make(chan struct{})
	go func() { // ends with the last request
		s.active.Lock()
		s.closed = true
		s.active.Unlock()
		close(idle)
	}()
	select {
	case <-idle:
	case <-ctx.Done(): // a request may be waiting for a disk that does not respond
	}
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, h *http.Request) {
	defer s.guard.Recover(h)
	source := sourceOf(h)
	path, ok := strings.CutPrefix(h.URL.EscapedPath(), s.opt.API.PathPrefix)
	if source == fromNode || !ok && source == fromControlSocket {
		path, ok = h.URL.EscapedPath(), true // the operator may omit the prefix
	}
	if !ok {
		path = "/outside"
	}
	s.active.RLock()
	defer s.active.RUnlock()
	if s.closed {
		WriteError(w, h, ErrStopped)
		return
	}
	r := &Request{Request: s.opt.Authenticator.HideCredentials(w, h), srv: s, out: w, path: path, source: source}
	for name, value := range s.opt.API.Headers {
		w.Header().Set(name, value)
	}
	w.Header().Set("Vary", "accept, accept-encoding, origin")
	r.setPreauthDeadlines()
	if err := s.serve(r); err != nil {
		WriteError(r.out, r.Request, err)
	}
}

// serve finds the route of a request, logs the user in, and executes the request.
func (s *Server) serve(r *Request) error {
	if !strings.HasPrefix(r.path, "/api/") {
		if s.opt.Authenticator.ServeSSO(r) {
			return nil
		}
		return s.opt.Static(r.out, r.Request, r.path)
	}
	r.endpoint, r.params = s.router.find(strings.TrimPrefix(r.path, "/api"))
	if r.endpoint == nil {
		return ErrNotFound
	}
	r.allowOrigin()
	if r.Method == http.MethodOptions {
		return r.writeOptions()
	}
	r.route = r.endpoint.route(r.Method)
	if r.route == nil {
		r.SetHeader("Allow", r.endpoint.allow())
		r.out.WriteHeader(http.StatusMethodNotAllowed)
		return nil
	}
	if err := r.checkOrigin(); err != nil {
		return err
	}
	if r.route.Access != Public {
		if err := s.opt.Authenticator.Login(r); err != nil {
			return err
		}
		done, err := r.admit()
		if err != nil {
			return err
		}
		defer done()
		r.pacer = s.opt.Broker.Pools.Streams.Scheduler.Background(r.User.UserName)
		r.pacer.Step()
		defer r.pacer.Rest()
	}
	err := s.execute(r)
	if r.route.audited() && !r.Forwarded() {
		r.Audit(r.Method+" "+r.path, err)
	}
	return err
}

// LogRefusal logs why a request is refused, but the same line only once a minute for each host. text may have names
// that the client has chosen.
func (r *Request) LogRefusal(text string, attrs ...any) {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	text = logging.Clean(text)
	if skipped, ok := r.srv.refusals.Allow([2]string{host, logging.Clean(fmt.Sprint(text, attrs))}); ok {
		r.Log().Warn(text, slices.Concat(attrs, []any{"peer", r.RemoteAddr}, skipped)...)
	}
}

// execute checks the user's access, parses the parameters that all routes share, and calls the handler.
func (s *Server) execute(r *Request) (err error) {
	if err := r.Authorize(r.route.Access); err != nil {
		r.LogRefusal(fmt.Sprintf("HTTP access denied: user '%s' - %v", r.User.UserName, err))
		return err
	}
	if name, ok := r.LookupParam("vhost"); ok {
		r.VHost, err = s.opt.Broker.VHost(name)
		if err != nil && !r.RouteHas(OptionalVHost) {
			if r.Method == http.MethodPut || r.Method == http.MethodPost {
				return ErrNoVHost
			}
			return ErrNotFound
		}
	}
	maxPageSize := view.MaxPageSize
	if r.Forwarded() { // the other node needs the page that its client has asked for, and all earlier pages
		maxPageSize = math.MaxInt32
	}
	query := r.URL.Query()
	r.query, err = view.ParseQuery(query, maxPageSize)
	if err != nil {
		return err
	}
	r.Stats, err = statistics.ParseOptions(query, &s.opt.API)
	if err != nil {
		return err
	}
	return r.route.Handler(r)
}
