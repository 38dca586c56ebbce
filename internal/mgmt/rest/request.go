package rest

import (
	"context"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/internal/mgmt/statistics"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// A Request is a request being processed, with the means to respond. A Request is valid until its handler returns.
type Request struct {
	*http.Request // without the headers that carry credentials

	User  *auth.Session      // nil for a Public route
	VHost *broker.VHost      // for {vhost}; nil if the path has none, or see OptionalVHost
	Stats statistics.Options // the statistics that the client has asked for

	srv      *Server
	source   source
	path     string // escaped, without the prefix
	endpoint *endpoint
	route    *Route
	params   []string // values of the endpoint's parameters
	query    *view.Query
	pacer    fair.Pacer // zero for a Public route

	out    http.ResponseWriter
	status int // of a response with a body; 0: 200

	// For the audit log:
	changes    []string
	peerStatus int // status of another node's response that was passed on; 0: none
}

// Broker returns this node's broker.
func (r *Request) Broker() *broker.Broker { return r.srv.opt.Broker }

// Node returns this node's name.
func (r *Request) Node() string { return r.srv.opt.Node }

// Log returns the node's log.
func (r *Request) Log() *slog.Logger { return r.srv.opt.Log }

// Local reports whether the request has come through the control socket.
func (r *Request) Local() bool { return r.source == fromControlSocket }

// Forwarded reports whether the request has come from another node. Such a request concerns only this node.
func (r *Request) Forwarded() bool { return r.source == fromNode }

// ClientName returns the client's name in the firehose and in traces.
func (r *Request) ClientName() string {
	if r.Local() {
		return "mqctl" // a peer of the control socket has no address
	}
	return "HTTP " + r.RemoteAddr
}

// Stopping returns a channel that is closed when the broker begins to stop. A stop waits for all requests to end.
func (r *Request) Stopping() <-chan struct{} { return r.srv.closing.Done() }

// UntilStopped returns a context that ends with the request, or when the broker begins to stop.
func (r *Request) UntilStopped() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(r.Context())
	unregister := context.AfterFunc(r.srv.closing, cancel)
	return ctx, func() {
		unregister()
		cancel()
	}
}

// PathPrefix returns the part of all paths that precedes /api: "" or "/something".
func (r *Request) PathPrefix() string { return r.srv.opt.API.PathPrefix }

// Path returns the escaped path, without the PathPrefix.
func (r *Request) Path() string { return r.path }

// RouteHas reports whether the request's route has a flag.
func (r *Request) RouteHas(flag Flags) bool { return r.route.Flags&flag != 0 }

// Param returns the unescaped value of {name} in the path. Param panics if the route has no such parameter.
func (r *Request) Param(name string) string { return r.params[r.endpoint.paramIndex(name)] }

// HasParam reports whether the route's path has {name}.
func (r *Request) HasParam(name string) bool { return r.endpoint.paramIndex(name) >= 0 }

// LookupParam is like Param, for a handler that also serves routes without the parameter.
func (r *Request) LookupParam(name string) (value string, ok bool) {
	at := r.endpoint.paramIndex(name)
	if at < 0 {
		return "", false
	}
	return r.params[at], true
}

// ExchangeParam is like Param, for the name of an exchange. See ExchangeName.
func (r *Request) ExchangeParam(name string) string { return ExchangeName(r.Param(name)) }

// ExchangeName converts the name of an exchange in a request to its real name: amq.default stands for "".
func ExchangeName(name string) string {
	if name == "amq.default" {
		return ""
	}
	return name
}

// Queue returns the path's queue, or ErrNotFound.
func (r *Request) Queue() (*broker.Queue, error) {
	q, ok := r.VHost.Table().Queue(r.Param("queue"))
	if !ok {
		return nil, ErrNotFound
	}
	return q.Value.(*broker.Queue), nil
}

// QueuePart is Queue for a call about the messages or the leader of one queue. In a partitioned queue such a call
// concerns the partition that the query names.
func (r *Request) QueuePart() (*broker.Queue, error) {
	q, err := r.Queue()
	if err != nil {
		return nil, err
	}
	parts, given := q.Partitions(), r.URL.Query().Get("partition")
	switch index, err := strconv.Atoi(given); {
	case parts == nil && given == "":
		return q, nil
	case parts == nil:
		return nil, BadRequest("the queue has no partitions")
	case err != nil || index < 0 || index >= len(parts):
		return nil, BadRequest("the queue is partitioned: name a partition from 0 to %d", len(parts)-1)
	default:
		return parts[index], nil
	}
}

// QueueOrPart is Queue for a call that covers all partitions, unless the query names a partition.
func (r *Request) QueueOrPart() (*broker.Queue, error) {
	if r.URL.Query().Has("partition") {
		return r.QueuePart()
	}
	return r.Queue()
}

// QueryBool reports whether the query contains name=true.
func (r *Request) QueryBool(name string) bool { return r.URL.Query().Get(name) == "true" }

// QueryInt parses a whole number in the query. A number below least is an error. A number above most counts as most.
func (r *Request) QueryInt(name string, otherwise, least, most int64) (int64, error) {
	s := r.URL.Query().Get(name)
	if s == "" {
		return otherwise, nil
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < least {
		return 0, BadRequest("%s is no number from %d", name, least)
	}
	return min(n, most), nil
}

// OnlyQuery returns an error if the query has a parameter twice, or a parameter that is not known.
func (r *Request) OnlyQuery(known ...string) error {
	query := r.URL.Query()
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !slices.Contains(known, name) {
			return BadRequest("there is no '%s', only %q", name, known)
		}
		if len(query[name]) > 1 {
			return BadRequest("%s is given twice", name)
		}
	}
	return nil
}

// Partitions returns the streams of the super stream in the path's parameter name, each stream once. The error is
// ErrNotFound for any other name.
func (r *Request) Partitions() (streams []*broker.Queue, err error) {
	t := r.VHost.Table()
	x, ok := t.Exchange(r.Param("name"))
	if !ok || !x.IsSuperStream() {
		return nil, ErrNotFound
	}
	seen := map[string]bool{}
	for _, p := range t.Partitions(x) {
		if q, ok := t.Queue(p.Destination); ok && !seen[p.Destination] {
			seen[p.Destination] = true
			streams = append(streams, broker.QueueOf(q))
		}
	}
	return streams, nil
}
