// Package login authenticates the requests of the management API: by name and password, by a token, by the session
// cookie of the web pages, or by the credentials that another node has forwarded. The package also serves single
// sign-on. The server of package rest calls the package through rest.Authenticator. internal/auth checks passwords and
// tokens, and package rest decides what a user may do.
//
// Keys, cookies and credentials never leave this package in a readable form. The Authenticator removes the headers with
// credentials from each request before any handler runs, and keeps the headers under a context key that other packages
// cannot name.
package login

import (
	"context"
	"log/slog"
	"maps"
	"net/http"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/auth/oauth"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// Options are the parameters of New.
type Options struct {
	Users *auth.Store
	Log   *slog.Logger
	API   config.API
	SSO   []*oauth.Client // nil: there is no single sign-on
}

// An Authenticator implements rest.Authenticator. An Authenticator keeps no sessions: the cookies hold their state.
type Authenticator struct {
	opt    Options
	audit  rest.AuditLog
	warned atomic.Bool // that the key is not saved
}

// New returns an Authenticator. New reads and writes no file.
func New(opt Options) *Authenticator {
	return &Authenticator{opt: opt, audit: rest.NewAuditLog(opt.Log)}
}

// Routes returns the calls that begin, describe and end a login.
func (a *Authenticator) Routes() []rest.Route {
	handler := func(h func(*request) error) rest.Handler {
		return func(r *rest.Request) error { return h(a.request(r)) }
	}
	return []rest.Route{
		rest.Get("whoami", rest.Management, whoami),
		rest.Get("auth", rest.Public, handler((*request).describeSSO)),
		rest.Post("login", rest.Management, handler((*request).openSessionByForm), rest.FormLogin),
		rest.Post("session", rest.Management, handler((*request).openSession)),
		rest.Delete("session", rest.Public, handler((*request).closeSession)),
	}
}

// secrets are the parts of a request that handlers must not see.
type secrets struct {
	original *http.Request       // with all headers
	out      http.ResponseWriter // for the headers of the response, and for redirects

	credentials auth.Credentials // with which the user has logged in, if any
	session     *session         // nil unless the user has logged in by a cookie
}

// secretsKey is the key of the *secrets in a request's context.
type secretsKey struct{}

// secretHeaders are the headers of a request that carry credentials.
var secretHeaders = []string{"Authorization", "Cookie", credentialsHeader}

// HideCredentials implements rest.Authenticator.
func (a *Authenticator) HideCredentials(w http.ResponseWriter, r *http.Request) *http.Request {
	hidden := r.WithContext(context.WithValue(r.Context(), secretsKey{}, &secrets{original: r, out: w}))
	hidden.Header = maps.Clone(r.Header)
	for _, name := range secretHeaders {
		hidden.Header.Del(name)
	}
	return hidden
}

// A request is a request together with its secrets.
type request struct {
	*rest.Request
	*secrets
	auth *Authenticator
}

func (a *Authenticator) request(r *rest.Request) *request {
	return &request{Request: r, secrets: r.Context().Value(secretsKey{}).(*secrets), auth: a}
}

// Login implements rest.Authenticator.
func (a *Authenticator) Login(r *rest.Request) error { return a.request(r).login() }

// ServeSSO implements rest.Authenticator.
func (a *Authenticator) ServeSSO(r *rest.Request) bool { return a.request(r).serveSSO() }
