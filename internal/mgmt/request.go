package mgmt

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/logging"
	"github.com/warrenmq/warren/internal/mgmt/ui"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/term"
)

// A request is a request being processed.
type request struct {
	*http.Request
	srv   *Server
	out   http.ResponseWriter
	path  *path
	below string   // escaped path without the prefix
	near  bool     // the request comes from another node, and concerns only this one
	args  []string // values of path's {words}

	user   *auth.Session    // nil for a route that needs no login
	proof  auth.Credentials // with which user has logged in, if any
	ticket *ticket          // nil unless user has logged in by a cookie

	query *view.Query
	past  ranges

	withStats, withTotals bool // see readWishes

	vhost *broker.VHost // for {vhost}; nil if the path has none, or see aboutVHosts

	rows map[uint64][]byte // columns of queues, by number, from the nodes that lead them

	status int // of an answer with a body; 0: 200

	// For the audit log:
	changes []string
	relayed int // status of another node's answer that was passed on; 0: none
}

// aboutVHosts lists the first segments of paths that administrators may use with a vhost that does not exist: in order
// to create it, or because the function returns the error itself.
var aboutVHosts = []string{"vhosts", "vhost-limits", "permissions", "topic-permissions", "definitions"}

// serve finds the route, checks the user's rights, and executes the request. escaped is the path without the prefix.
func (r *request) serve(escaped string) error {
	if escaped == "" || escaped == "/" || strings.HasPrefix(escaped, "/ui/") {
		return r.show(escaped)
	}
	if r.signOn(escaped) {
		return nil
	}
	if name, ok := strings.CutPrefix(escaped, "/cli/"); ok {
		return r.download(name)
	}
	if !strings.HasPrefix(escaped, "/api/") {
		return errNotFound
	}
	r.path, r.args = r.srv.routes.find(strings.TrimPrefix(escaped, "/api"))
	if r.path == nil {
		return errNotFound
	}
	r.allowOrigin()
	if r.Method == http.MethodOptions {
		return r.options()
	}
	rt := r.path.route(r.Method)
	if rt == nil {
		r.out.Header().Set("Allow", r.path.allow())
		r.out.WriteHeader(http.StatusMethodNotAllowed)
		return nil
	}
	if err := r.foreign(); err != nil {
		return err
	}
	if rt.may != anybody {
		if err := r.login(); err != nil {
			return err
		}
		done, err := r.admit(rt)
		if err != nil {
			return err
		}
		defer done()
	}
	err := r.execute(rt)
	if rt.audited() && !r.near {
		r.audit(r.Method+" "+escaped, err)
	}
	return err
}

// execute checks the user's rights, and calls the route's function.
func (r *request) execute(rt *route) (err error) {
	if err := r.allowed(rt.may); err != nil {
		text := fmt.Sprintf("HTTP access denied: user '%s' - %v", logging.Clean(r.user.UserName), err)
		r.srv.opt.Log.Warn(text, "peer", r.RemoteAddr)
		return err
	}
	if at := r.path.arg("vhost"); at >= 0 {
		r.vhost, err = r.srv.opt.Broker.VHost(r.args[at])
		if err != nil && !(rt.may == admin && slices.Contains(aboutVHosts, r.path.segments[0])) {
			if r.Method == http.MethodPut || r.Method == http.MethodPost {
				return errNoVHost
			}
			return errNotFound
		}
	}
	longest := view.MaxPageSize
	if r.near {
		longest = math.MaxInt32
	}
	r.query, err = view.ParseQuery(r.URL.Query(), longest)
	if err != nil {
		return err
	}
	if err := r.readRanges(); err != nil {
		return err
	}
	r.readWishes()
	return rt.do(r)
}

// show serves the web pages, without authentication. The root is the page itself, and its files are below /ui/.
func (r *request) show(escaped string) error {
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		r.out.Header().Set("Allow", "GET, HEAD")
		r.out.WriteHeader(http.StatusMethodNotAllowed)
	case escaped == "": // relative links need the slash
		http.Redirect(r.out, r.Request, r.srv.prefix+"/", http.StatusFound)
	case !ui.Serve(r.out, r.Request, strings.TrimPrefix(strings.TrimPrefix(escaped, "/"), "ui/")):
		return errNotFound
	}
	return nil
}

// arg returns the value of {name} in the path.
func (r *request) arg(name string) string { return r.args[r.path.arg(name)] }

// access returns the user's Access to the path's vhost.
func (r *request) access() broker.Access { return broker.Access{VHost: r.vhost, User: r.user} }

// flag reports whether the query contains name=true.
func (r *request) flag(name string) bool { return r.URL.Query().Get(name) == "true" }

// object answers with one object, whose members put writes.
func (r *request) object(put func(*view.Encoder)) error {
	a := r.answer()
	defer a.close()
	return ignoreGone(view.WriteObject(a, r.query, put))
}

// text answers with a string.
func (r *request) text(s string) error {
	a := r.answer()
	defer a.close()
	_, err := io.WriteString(a, term.JSON(s))
	return ignoreGone(err)
}

// list answers with a list.
func list[T any](r *request, src view.Source[T]) error {
	a := r.answer()
	defer a.close()
	return ignoreGone(view.WriteList(a, r.query, src))
}

// ignoreGone ignores errors from writing to a client that is gone.
func ignoreGone(err error) error {
	var asked *view.Error
	if errors.As(err, &asked) {
		return err
	}
	return nil
}

// put answers a successful change, with status 201 if it created an object and 204 otherwise.
func (r *request) put(created bool) error {
	if created {
		r.out.WriteHeader(http.StatusCreated)
		return nil
	}
	return r.done()
}

// done answers a successful request without a result.
func (r *request) done() error {
	r.out.WriteHeader(http.StatusNoContent)
	return nil
}

// gone returns the error of a deletion: err, or errNotFound if found is false.
func gone(found bool, err error) error {
	if err == nil && !found {
		return errNotFound
	}
	return err
}

// refuse answers with an error.
func (r *request) refuse(err error) { writeFault(r.out, r.Request, asFault(err)) }

func writeFault(w http.ResponseWriter, h *http.Request, f *fault) {
	e := view.NewEncoder()
	e.Object("")
	e.String("error", f.kind)
	e.String("reason", f.reason)
	e.End()
	head := w.Header()
	head.Del("Cache-Control")
	head.Set("Content-Type", "application/json")
	head.Set("Content-Length", strconv.Itoa(len(e.Bytes())))
	w.WriteHeader(f.status)
	if h.Method != http.MethodHead {
		w.Write(e.Bytes())
	}
}
