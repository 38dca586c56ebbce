package rest

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// A router finds the route for a request. The router of net/http refuses overlapping paths, such as
// connections/username/{user} and connections/{connection}/channels.
type router struct {
	endpoints []endpoint // sorted by comparePaths, so the first match applies
}

// An endpoint contains all routes that differ only in their methods.
type endpoint struct {
	segments []string
	routes   []Route
}

// newRouter panics if the table is ambiguous, or misuses a flag. The order of the table does not affect routing.
func newRouter(table []Route) router {
	var r router
	for _, route := range table {
		segments := strings.Split(route.Path, "/")
		at, found := slices.BinarySearchFunc(r.endpoints, segments, func(e endpoint, segments []string) int {
			return comparePaths(e.segments, segments)
		})
		if !found {
			r.endpoints = slices.Insert(r.endpoints, at, endpoint{segments: segments})
		}
		e := &r.endpoints[at]
		if !slices.Equal(e.segments, segments) || e.route(route.Method) != nil {
			panic(fmt.Sprintf("rest: %s %s conflicts with %s", route.Method, route.Path, e.routes[0].Path))
		}
		if route.Flags&OptionalVHost != 0 && route.Access != Admin {
			panic(fmt.Sprintf("rest: %s %s has OptionalVHost without Admin", route.Method, route.Path))
		}
		e.routes = append(e.routes, route)
	}
	return r
}

// comparePaths sorts literals before parameters, segment by segment. All parameters are equal, whatever their names.
func comparePaths(a, b []string) int {
	return slices.CompareFunc(a, b, func(a, b string) int {
		switch {
		case isParam(a) && isParam(b):
			return 0
		case isParam(a):
			return 1
		case isParam(b):
			return -1
		}
		return strings.Compare(a, b)
	})
}

func isParam(segment string) bool { return segment[0] == '{' }

// find returns the endpoint that matches an escaped path, with the values of its parameters in order. The path begins
// with a slash; a slash at the end is ignored. The path is split first and unescaped afterwards, so names may contain
// any byte.
func (r *router) find(escaped string) (*endpoint, []string) {
	segments := strings.Split(strings.TrimSuffix(escaped[1:], "/"), "/")
	for i := range r.endpoints {
		e := &r.endpoints[i]
		if !e.matches(segments) {
			continue
		}
		var params []string
		for k, s := range e.segments {
			if isParam(s) {
				v, err := url.PathUnescape(segments[k])
				if err != nil {
					return nil, nil
				}
				params = append(params, v)
			}
		}
		return e, params
	}
	return nil, nil
}

func (e *endpoint) matches(segments []string) bool {
	if len(segments) != len(e.segments) {
		return false
	}
	for i, s := range e.segments {
		if s != segments[i] && !(isParam(s) && validParam(s, segments[i])) {
			return false
		}
	}
	return true
}

// validParam reports whether a parameter may have a value. Only the name of an exchange may be empty: rabbitmqadmin 2
// uses the empty name for the default exchange.
func validParam(param, value string) bool {
	return value != "" || param == "{exchange}" || param == "{source}"
}

// route returns the route for a method, nil if there is none. HEAD is treated like GET.
func (e *endpoint) route(method string) *Route {
	if method == http.MethodHead {
		method = http.MethodGet
	}
	for i := range e.routes {
		if e.routes[i].Method == method {
			return &e.routes[i]
		}
	}
	return nil
}

// allow returns the endpoint's methods in the format of the Allow header.
func (e *endpoint) allow() string {
	var out []string
	for _, route := range e.routes {
		if route.Method == http.MethodGet {
			out = append(out, http.MethodHead)
		}
		out = append(out, route.Method)
	}
	return strings.Join(append(out, http.MethodOptions), ", ")
}

// paramIndex returns the position of {name} among the parameters, -1 if there is none.
func (e *endpoint) paramIndex(name string) int {
	n := 0
	for _, s := range e.segments {
		if isParam(s) {
			if s[1:len(s)-1] == name {
				return n
			}
			n++
		}
	}
	return -1
}
