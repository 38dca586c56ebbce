package rest

import (
	"net/http"

	"github.com/warrenmq/warren/internal/broker"
)

// A Handler reads the parameters of a request, does one thing, and writes the response. A handler that returns an error
// must not have written a response: the server converts the error with AsError.
type Handler func(*Request) error

// With returns a handler that passes the result of find to do. An error of find ends the request.
func With[T any](find func(*Request) (T, error), do func(*Request, T) error) Handler {
	return func(r *Request) error {
		found, err := find(r)
		if err != nil {
			return err
		}
		return do(r, found)
	}
}

// WithQueue is With for the path's queue.
func WithQueue(do func(*Request, *broker.Queue) error) Handler { return With((*Request).Queue, do) }

// A Route is one call of the API.
type Route struct {
	Method string // a route for GET also serves HEAD
	// Path is relative to /api/. A segment {name} is a parameter, which matches any segment. If several paths match a
	// request, the leftmost segment in which they differ decides: a literal wins over a parameter.
	Path    string
	Access  Access
	Handler Handler
	Flags   Flags
}

// Flags are the exceptions from the usual treatment of a route's requests.
type Flags uint8

// The flags of routes.
const (
	// Large marks requests that hold messages, or a whole vhost's definitions. A user may run only few at a time.
	Large Flags = 1 << iota
	// Audited puts a GET into the audit log, which has all other methods by default. The flag is for responses with
	// secrets, such as the hashes of passwords.
	Audited
	// Unaudited keeps a POST out of the audit log. The flag is for requests that change no definition, or that come as
	// often as clients publish.
	Unaudited
	// OptionalVHost calls the handler with a nil Request.VHost if the path's vhost does not exist. The handler creates
	// the vhost, or returns an error of its own. The flag is for routes with the Access Admin only.
	OptionalVHost
	// FormLogin takes the user's name and password from a form in the body.
	FormLogin
	// QueryLogin also accepts the user's name and password in the query parameter auth.
	QueryLogin
)

// Get returns a route for the methods GET and HEAD.
func Get(path string, access Access, h Handler, flags ...Flags) Route {
	return newRoute(http.MethodGet, path, access, h, flags)
}

// Put returns a route for the method PUT.
func Put(path string, access Access, h Handler, flags ...Flags) Route {
	return newRoute(http.MethodPut, path, access, h, flags)
}

// Post returns a route for the method POST.
func Post(path string, access Access, h Handler, flags ...Flags) Route {
	return newRoute(http.MethodPost, path, access, h, flags)
}

// Patch returns a route for the method PATCH.
func Patch(path string, access Access, h Handler, flags ...Flags) Route {
	return newRoute(http.MethodPatch, path, access, h, flags)
}

// Delete returns a route for the method DELETE.
func Delete(path string, access Access, h Handler, flags ...Flags) Route {
	return newRoute(http.MethodDelete, path, access, h, flags)
}

func newRoute(method, path string, access Access, h Handler, flags []Flags) Route {
	route := Route{Method: method, Path: path, Access: access, Handler: h}
	for _, f := range flags {
		route.Flags |= f
	}
	return route
}
