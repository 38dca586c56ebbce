package mgmt

import (
	"errors"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/logging"
	"github.com/warrenmq/warren/internal/preauth"
	"github.com/warrenmq/warren/internal/stats"
)

// operator is the user name for requests on the node's Unix socket, the same as for RabbitMQ's command line.
const operator = "rmq-cli"

// maxForm is the maximum size in bytes of a form with credentials. A token fits.
const maxForm = preauth.HeaderMax

var errTooManyFailures = &fault{http.StatusTooManyRequests, "not_authorized", "Too many failed logins: try again later"}

var (
	errLogin   = &fault{http.StatusUnauthorized, "not_authorized", "Login failed"} // there are no credentials
	errRefused = &fault{http.StatusUnauthorized, "not_authorized", "Not_Authorized"}
)

// local reports whether the request has come through the operator's Unix socket.
func (r *request) local() bool { return r.Context().Value(localKey{}) != nil }

// address returns the client's address. For the Unix socket it is the loopback address.
func (r *request) address() netip.Addr {
	if r.local() {
		return netip.IPv6Loopback()
	}
	peer, _ := netip.ParseAddrPort(r.RemoteAddr)
	return peer.Addr().Unmap()
}

// bearer returns the token in the header Authorization. RFC 6750, 2.1.
func (r *request) bearer() (token string, ok bool) {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	return strings.TrimSpace(token), strings.EqualFold(scheme, "Bearer")
}

// credentials returns the user name and password in the request. Browsers cannot send a header with a link or a form.
// Therefore links to definitions in older RabbitMQs have both in the query, and login is a form.
func (r *request) credentials() (name, password string, ok bool) {
	if r.path.segments[0] == "login" {
		r.Body = http.MaxBytesReader(r.out, r.Body, maxForm)
		return r.PostFormValue("username"), r.PostFormValue("password"), true
	}
	in := r.URL.Query().Get("auth")
	if in == "" || r.path.segments[0] != "definitions" && r.path.segments[0] != "all-configuration" {
		return r.BasicAuth()
	}
	in = strings.ReplaceAll(in, " ", "+") // an unescaped plus sign in base64 is decoded as a space
	return (&http.Request{Header: http.Header{"Authorization": {"Basic " + in}}}).BasicAuth()
}

// login sets r.user and r.proof: by a token, by name and password, or by a cookie of the web pages.
func (r *request) login() error {
	if r.near {
		return r.vouched()
	}
	var err error
	name, password, byPassword := r.credentials()
	socket := preauth.FromRequest(r.Request)
	socket.SetBusy(true) // a back end may be asked
	defer socket.SetBusy(false)
	switch token, byToken := r.bearer(); {
	case byToken:
		err = r.loginByToken(token)
	case byPassword && r.srv.opt.API.NoPasswords && !r.local():
		err = r.loginByToken(password)
	case byPassword:
		err = r.loginByPassword(name, password)
	case r.local():
		r.user = r.srv.opt.Users.Root(operator)
	default:
		err = r.resume()
	}
	// The web pages ask for the password themselves, instead of the browser.
	if (err == errLogin || err == errRefused) && r.Header.Get(pageHeader) == "" && r.path.segments[0] != "login" {
		scheme := "Basic"
		if r.srv.opt.API.NoPasswords {
			scheme = "Bearer"
		}
		r.out.Header().Set("WWW-Authenticate", scheme+` realm="RabbitMQ Management"`)
	}
	return err
}

func (r *request) loginByToken(token string) error {
	user, err := r.srv.opt.Users.AdmitToken(token, r.address())
	return r.admitted(user, auth.Credentials{Password: token}, err)
}

func (r *request) loginByPassword(name, password string) error {
	with := auth.Credentials{Name: name, Password: password}
	wait := func(d time.Duration) bool { return r.delay(preauth.Admission, d) }
	peer := auth.Peer{Addr: r.address(), Software: "http " + r.UserAgent(), Wait: wait}
	user, err := r.srv.opt.Users.AdmitPeer(with, peer)
	answer := r.admitted(user, with, err)
	var refused *auth.LoginError
	if errors.As(err, &refused) && refused.Throttled {
		r.out.Header().Set("Retry-After", strconv.Itoa(int(refused.Delay/time.Second)+1))
		r.out.Header().Set("Connection", "close") // an idle socket would keep its place for seconds
		return errTooManyFailures
	}
	return answer
}

// admitted records the outcome of a login with credentials, and waits for the Delay of a refusal.
func (r *request) admitted(user *auth.Session, with auth.Credentials, err error) error {
	r.srv.opt.Broker.Count(stats.HTTPLogins, 1)
	if err != nil {
		r.srv.opt.Broker.Count(stats.HTTPRefused, 1)
		r.srv.opt.Log.Warn("HTTP access denied: "+logging.Clean(err.Error()), "peer", r.RemoteAddr)
		var refused *auth.LoginError
		if errors.As(err, &refused) && refused.Delay > 0 {
			r.delay(preauth.Refusal, refused.Delay)
		}
		return errRefused
	}
	r.user, r.proof = user, with
	return nil
}

// delay waits for d. It returns false at once when nobody waits for the answer any more.
func (r *request) delay(why preauth.Delay, d time.Duration) bool {
	socket := preauth.FromRequest(r.Request)
	end := socket.Delay(why)
	defer end()
	select {
	case <-time.After(d):
		return true
	case <-socket.Closed():
	case <-r.Context().Done():
	case <-r.srv.life.Done():
	}
	return false
}
