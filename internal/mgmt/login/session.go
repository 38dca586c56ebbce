package login

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// Users of the web pages log in once, at /api/session or by single sign-on, and then use an encrypted session cookie.
// So a session survives a restart of the broker, and is valid on all nodes of a cluster.
//
// The cookie is only accepted together with pageHeader. Browsers do not allow pages of other origins to send that
// header.

const pageHeader = "Warren-Page"

// A session is the content of a session cookie. A session ends when the user's password changes. The names in its JSON
// must not change: cookies outlive an upgrade.
type session struct {
	User string
	ID   string // random, for logging out
	End  int64  // Unix seconds

	// For one of the broker's own users, a digest of the password's hash. For any other user, the credentials: only the
	// user's back end can say whether the credentials are still valid, and what the user may do.
	Digest      []byte           `json:",omitempty"`
	Credentials auth.Credentials `json:"Proof,omitzero"`

	SSO ssoTokens `json:"SignOn,omitzero"`
}

func (s *session) webLogin() webLogin {
	return webLogin{User: base64.RawURLEncoding.EncodeToString([]byte(s.User)), ID: s.ID, Expires: s.End}
}

func digest(u auth.User) []byte {
	sum := sha256.Sum256([]byte(u.PasswordHash))
	return sum[:]
}

// readSession returns the session in the request's cookie, nil if there is no session or the session has ended.
func (r *request) readSession() *session {
	s := new(session)
	if r.Header.Get(pageHeader) == "" || !r.auth.decrypt(sessionCookie, r.cookie(sessionCookie), s) ||
		clock.Now().Unix() >= s.End || loggedOut(r.Broker(), s.webLogin()) {
		return nil
	}
	return s
}

// errProviderDown is not a 401, after which the page would tell the user that the session has ended.
var errProviderDown = rest.NewError(http.StatusServiceUnavailable, "unavailable", "The login provider does not answer")

// loginByCookie logs the user in by the request's cookie.
func (r *request) loginByCookie() error {
	s := r.readSession()
	if s == nil {
		return errNoCredentials
	}
	users := r.auth.opt.Users
	if s.Digest != nil {
		u, known := users.User(s.User)
		if !known || !hmac.Equal(s.Digest, digest(u)) ||
			slices.Contains(users.LoopbackUsers(), u.Name) && !r.address().IsLoopback() {
			return errNoCredentials
		}
		r.User, _ = users.Trusted(u.Name)
	} else {
		r.refreshToken(s)
		user, err := users.Resume(s.Credentials, r.address())
		if refused := new(auth.LoginError); errors.As(err, &refused) && refused.Outage {
			return errProviderDown
		} else if err != nil {
			r.Log().Info("web session ended", "user", s.User, "reason", err.Error())
		} else if user.UserName == s.User {
			r.User, r.credentials = user, s.Credentials
		}
	}
	if r.User == nil {
		return errNoCredentials
	}
	r.session = s
	return nil
}

// openSession sets the cookie for a user who has sent credentials.
func (r *request) openSession() error {
	if err := r.newSession(ssoTokens{}); err != nil {
		return err
	}
	return r.WriteObject(func(e *view.Encoder) {
		e.String("name", r.User.UserName)
		e.Strings("tags", r.User.Tags)
	})
}

// openSessionByForm is like openSession, for a form, as on RabbitMQ's pages.
func (r *request) openSessionByForm() error {
	if err := r.newSession(ssoTokens{}); err != nil {
		return err
	}
	return r.WriteString("ok")
}

func (r *request) newSession(sso ssoTokens) error {
	if r.session != nil || r.User.IsRoot() || r.Forwarded() { // a cookie must not prolong itself
		return rest.BadRequest("a session begins with a name and a password")
	}
	s := &session{User: r.User.UserName, ID: rand.Text(), End: clock.Now().Add(r.auth.opt.API.SessionTime).Unix(),
		SSO: sso}
	if !r.User.IsOwn() {
		s.Credentials = r.credentials
	} else if u, ok := r.auth.opt.Users.User(s.User); ok {
		s.Digest = digest(u)
	} else {
		return errRefused
	}
	r.storeSession(s)
	return nil
}

// storeSession stores a session in the browser.
func (r *request) storeSession(s *session) {
	r.setCookie(sessionCookie, r.auth.encrypt(sessionCookie, s), time.Unix(s.End, 0), http.SameSiteStrictMode)
}

// closeSession invalidates the cookie on all nodes, and deletes the cookie in the browser. After single sign-on the
// response names the page at which the provider's own session ends. closeSession asks no back end: a user must be able
// to log out during an outage, after which the cookie would count again.
func (r *request) closeSession() error {
	s := r.readSession()
	if s == nil {
		return errNoCredentials
	}
	err := logOut(r.Broker(), s.webLogin(), clock.Now().Add(r.auth.opt.API.SessionTime).Unix())
	r.auth.audit.Write("web logout", err, "user", s.User, "peer", r.RemoteAddr)
	if err != nil {
		return err
	}
	r.deleteCookie(sessionCookie)
	if next := r.logoutURL(s.SSO); next != "" {
		return r.WriteObject(func(e *view.Encoder) { e.String("next", next) })
	}
	return r.NoContent()
}

// The uses of cookies, which are also the ends of their names.
const (
	sessionCookie = ""
	pendingCookie = "-attempt"
)

// cookieMax is the size of a cookie's value in bytes. Browsers allow 4096 with the name; a longer value is split.
const cookieMax = 4000

// cookieName returns a name that differs between brokers on the same host, because browsers share cookies between
// ports.
func (r *request) cookieName(use string, part int) string {
	name := "warren-" + hex.EncodeToString(auth.Sign(r.auth.keys()[0], "name")[:4]) + use
	if part > 0 {
		name += "-" + strconv.Itoa(part)
	}
	return name
}

// cookie returns a cookie's value. The value ends with the first part that is not full: the browser may still have
// further parts of an earlier value, because a request that comes from another site lacks those parts, and so setCookie
// cannot delete them.
func (r *request) cookie(use string) (value string) {
	for part := 0; len(value) == part*cookieMax; part++ {
		if c, err := r.original.Cookie(r.cookieName(use, part)); err == nil {
			value += c.Value
		}
	}
	return value
}

// setCookie also deletes the further parts that the request has brought.
func (r *request) setCookie(use, value string, end time.Time, site http.SameSite) {
	for part, full := 0, true; ; part++ {
		c := &http.Cookie{Name: r.cookieName(use, part), Value: value[:min(len(value), cookieMax)],
			Path: r.PathPrefix() + "/", Expires: end, HttpOnly: true, SameSite: site,
			Secure: r.TLS != nil || strings.HasPrefix(r.publicURL(), "https:")}
		if !full && len(r.original.CookiesNamed(c.Name)) == 0 {
			return
		}
		value, full = value[len(c.Value):], len(c.Value) == cookieMax
		if c.Value == "" {
			c.Expires = time.Unix(1, 0)
		}
		http.SetCookie(r.out, c)
	}
}

func (r *request) deleteCookie(use string) {
	r.setCookie(use, "", time.Time{}, http.SameSiteStrictMode)
}
