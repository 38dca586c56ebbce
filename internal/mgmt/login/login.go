package login

import (
	"errors"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/limits/preauth"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// maxForm is the maximum size in bytes of a form with credentials. A token fits.
const maxForm = preauth.HeaderMax

var (
	errNoCredentials   = rest.NewError(http.StatusUnauthorized, "not_authorized", "Login failed")
	errRefused         = rest.NewError(http.StatusUnauthorized, "not_authorized", "Not_Authorized")
	errTooManyFailures = rest.NewError(http.StatusTooManyRequests, "not_authorized",
		"Too many failed logins: try again later")
)

// address returns the client's address. The control socket counts as the loopback address.
func (r *request) address() netip.Addr {
	if r.Local() {
		return netip.IPv6Loopback()
	}
	peer, _ := netip.ParseAddrPort(r.RemoteAddr)
	return peer.Addr().Unmap()
}

// bearer returns the token in the header Authorization. RFC 6750, 2.1.
func (r *request) bearer() (token string, ok bool) {
	scheme, token, _ := strings.Cut(r.original.Header.Get("Authorization"), " ")
	return strings.TrimSpace(token), strings.EqualFold(scheme, "Bearer")
}

// basicCredentials returns the user name and password in the request. Browsers cannot send a header with a link or a
// form. Therefore links to definitions in older RabbitMQs have the name and the password in the query, and login is a
// form.
func (r *request) basicCredentials() (name, password string, ok bool) {
	if r.RouteHas(rest.FormLogin) {
		r.Body = http.MaxBytesReader(r.out, r.Body, maxForm)
		return r.PostFormValue("username"), r.PostFormValue("password"), true
	}
	in := r.URL.Query().Get("auth")
	if in == "" || !r.RouteHas(rest.QueryLogin) {
		return r.original.BasicAuth()
	}
	in = strings.ReplaceAll(in, " ", "+") // an unescaped plus sign in base64 is decoded as a space
	return (&http.Request{Header: http.Header{"Authorization": {"Basic " + in}}}).BasicAuth()
}

// login sets r.User and r.credentials: by a token, by name and password, or by a cookie of the web pages.
func (r *request) login() error {
	if r.Forwarded() {
		return r.loginForwarded()
	}
	var err error
	name, password, byPassword := r.basicCredentials()
	socket := preauth.FromRequest(r.original)
	socket.SetBusy(true) // a back end may be asked
	defer socket.SetBusy(false)
	switch token, byToken := r.bearer(); {
	case byToken:
		err = r.loginByToken(token)
	case byPassword && r.auth.opt.API.NoPasswords && !r.Local():
		err = r.loginByToken(password)
	case byPassword:
		err = r.loginByPassword(name, password)
	case r.Local():
		r.User = r.auth.opt.Users.Root(rest.OperatorName)
	default:
		err = r.loginByCookie()
	}
	// The web pages ask for the password themselves, instead of the browser.
	if (err == errNoCredentials || err == errRefused) && r.Header.Get(pageHeader) == "" && !r.RouteHas(rest.FormLogin) {
		scheme := "Basic"
		if r.auth.opt.API.NoPasswords {
			scheme = "Bearer"
		}
		r.SetHeader("WWW-Authenticate", scheme+` realm="RabbitMQ Management"`)
	}
	return err
}

func (r *request) loginByToken(token string) error {
	user, err := r.auth.opt.Users.AdmitToken(token, r.address())
	return r.recordLogin(user, auth.Credentials{Password: token}, err)
}

func (r *request) loginByPassword(name, password string) error {
	credentials := auth.Credentials{Name: name, Password: password}
	wait := func(d time.Duration) bool { return r.delay(preauth.Admission, d) }
	peer := auth.Peer{Addr: r.address(), Software: "http " + r.UserAgent(), Wait: wait}
	user, err := r.auth.opt.Users.AdmitPeer(credentials, peer)
	outcome := r.recordLogin(user, credentials, err)
	if refused, ok := errors.AsType[*auth.LoginError](err); ok && refused.Throttled {
		r.SetHeader("Retry-After", strconv.Itoa(int(refused.Delay/time.Second)+1))
		r.SetHeader("Connection", "close") // an idle socket would keep its place for seconds
		return errTooManyFailures
	}
	return outcome
}

// recordLogin records the outcome of a login with credentials, and waits for the Delay of a refusal.
func (r *request) recordLogin(user *auth.Session, credentials auth.Credentials, err error) error {
	r.Broker().Totals.Protocol(totals.LabelHTTP).CountLogin(err != nil)
	if err != nil {
		r.LogRefusal("HTTP access denied: " + err.Error())
		if refused, ok := errors.AsType[*auth.LoginError](err); ok && refused.Delay > 0 {
			r.delay(preauth.Refusal, refused.Delay)
		}
		return errRefused
	}
	r.User, r.credentials = user, credentials
	return nil
}

// delay waits for d. The result is false, and comes at once, when nobody waits for the response any more.
func (r *request) delay(why preauth.Delay, d time.Duration) bool {
	socket := preauth.FromRequest(r.original)
	end := socket.Delay(why)
	defer end()
	select {
	case <-time.After(d):
		return true
	case <-socket.Closed():
	case <-r.Context().Done():
	case <-r.Stopping():
	}
	return false
}

func whoami(r *rest.Request) error {
	return r.WriteObject(func(e *view.Encoder) {
		e.String("name", r.User.UserName)
		e.Strings("tags", r.User.Tags)
		e.Bool("is_internal_user", r.User.Backends().Authz == config.BackendInternal)
	})
}
