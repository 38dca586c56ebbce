package login

import (
	"net/http"
	"net/netip"
	"net/url"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// A request between nodes names its user in one of these headers. The headers count only on the port between nodes.
const (
	userHeader        = "Warren-User"     // one of the broker's own users, percent-encoded
	operatorHeader    = "Warren-Operator" // a session of auth.Root
	credentialsHeader = "Warren-Proof"    // a user of any other back end: encrypted forwardedCredentials
)

// forwardedCredentials let another node ask a user's back end, which alone knows the user's permissions.
type forwardedCredentials struct {
	Credentials auth.Credentials `json:"Proof"`
	Addr        netip.Addr       // of the client
}

// ForwardCredentials implements rest.Authenticator.
func (a *Authenticator) ForwardCredentials(from *rest.Request, header http.Header) {
	r := a.request(from)
	switch {
	case r.User.IsRoot():
		header.Set(operatorHeader, r.User.UserName)
	case r.User.IsOwn():
		header.Set(userHeader, url.PathEscape(r.User.UserName))
	default:
		header.Set(credentialsHeader, a.encrypt(credentialsHeader, forwardedCredentials{r.credentials, r.address()}))
	}
}

// loginForwarded logs in a user whom another node has authenticated.
func (r *request) loginForwarded() error {
	var forwarded forwardedCredentials
	users, header := r.auth.opt.Users, r.original.Header
	if name := header.Get(operatorHeader); name != "" {
		r.User = users.Root(name)
	} else if r.auth.decrypt(credentialsHeader, header.Get(credentialsHeader), &forwarded) {
		r.User, _ = users.Resume(forwarded.Credentials, forwarded.Addr)
	} else if name, err := url.PathUnescape(header.Get(userHeader)); err == nil {
		r.User, _ = users.Trusted(name)
	}
	if r.User == nil {
		return errNoCredentials
	}
	return nil
}
