package rest

import (
	"net/http"
	"slices"
	"strconv"
	"time"
)

// checkOrigin returns an error for a change requested by a web page of another origin, unless the settings allow that
// origin. Such a page could use the login of the browser's user. Clients other than browsers do not send an origin, and
// are accepted.
func (r *Request) checkOrigin() error {
	allowed := r.srv.opt.API.Origins
	if slices.Contains(allowed, "*") || slices.Contains(allowed, r.Header.Get("Origin")) {
		return nil
	}
	if new(http.CrossOriginProtection).Check(r.Request) != nil {
		return &Error{http.StatusForbidden, "not_authorised",
			"a page of another origin may not change anything: management.cors.allow_origins allows it"}
	}
	return nil
}

// allowOrigin allows a web page of another origin to read the response, if the settings allow that origin.
func (r *Request) allowOrigin() {
	origin, allowed := r.Header.Get("Origin"), r.srv.opt.API.Origins
	if origin == "" || !slices.Contains(allowed, origin) && !slices.Contains(allowed, "*") {
		return
	}
	h := r.out.Header()
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Credentials", "true")
}

// writeOptions returns the methods that a path supports. Browsers also get the allowed headers, and the time for which
// the response is valid.
func (r *Request) writeOptions() error {
	h, allow := r.out.Header(), r.endpoint.allow()
	h.Set("Allow", allow)
	if h.Get("Access-Control-Allow-Origin") != "" {
		h.Set("Access-Control-Allow-Methods", allow)
		h.Set("Access-Control-Max-Age", strconv.Itoa(int(r.srv.opt.API.OriginMaxAge/time.Second)))
		if asked := r.Header.Get("Access-Control-Request-Headers"); asked != "" {
			h.Set("Access-Control-Allow-Headers", asked)
		}
	}
	r.out.WriteHeader(http.StatusOK)
	return nil
}
