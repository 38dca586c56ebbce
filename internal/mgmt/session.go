package mgmt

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
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/logging"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// Users of the web pages log in once, at /api/session or by single sign-on, and then use a cookie with a sealed ticket.
// So a session survives a restart of the broker, and is valid on all nodes of a cluster.
//
// The cookie is only accepted together with pageHeader. Browsers do not allow pages of other origins to send that.

const pageHeader = "Warren-Page"

// A ticket is the state of a session. It ends when the user's password changes.
type ticket struct {
	User string
	ID   string // random, for logging out
	End  int64  // Unix seconds

	// For one of the broker's own users, a digest of the password's hash. For the others, the credentials: only their
	// back end can say whether these still count, and what the user may do.
	Digest []byte           `json:",omitempty"`
	Proof  auth.Credentials `json:",omitzero"`

	SignOn signedOn `json:",omitzero"`
}

func (t *ticket) webLogin() broker.WebLogin {
	return broker.WebLogin{User: base64.RawURLEncoding.EncodeToString([]byte(t.User)), ID: t.ID, Expires: t.End}
}

func digest(u auth.User) []byte {
	sum := sha256.Sum256([]byte(u.PasswordHash))
	return sum[:]
}

// readTicket returns the ticket in the request's cookie, nil if there is none or it has ended.
func (r *request) readTicket() *ticket {
	t := new(ticket)
	if r.Header.Get(pageHeader) == "" || !r.srv.unseal(sessionCookie, r.cookie(sessionCookie), t) ||
		clock.Now().Unix() >= t.End || r.srv.opt.Broker.LoggedOut(t.webLogin()) {
		return nil
	}
	return t
}

// errOutage is not a 401, after which the page would tell the user that the session has ended.
var errOutage = &fault{http.StatusServiceUnavailable, "unavailable", "The login provider does not answer"}

// resume logs the user in by the request's cookie.
func (r *request) resume() error {
	t := r.readTicket()
	if t == nil {
		return errLogin
	}
	users := r.srv.opt.Users
	if t.Digest != nil {
		u, known := users.User(t.User)
		if !known || !hmac.Equal(t.Digest, digest(u)) ||
			slices.Contains(users.LoopbackUsers(), u.Name) && !r.address().IsLoopback() {
			return errLogin
		}
		r.user, _ = users.Trusted(u.Name)
	} else {
		r.refresh(t)
		user, err := users.Resume(t.Proof, r.address())
		if refused := new(auth.LoginError); errors.As(err, &refused) && refused.Outage {
			return errOutage
		} else if err != nil {
			r.srv.opt.Log.Info("web session ended", "user", t.User, "reason", logging.Clean(err.Error()))
		} else if user.UserName == t.User {
			r.user, r.proof = user, t.Proof
		}
	}
	if r.user == nil {
		return errLogin
	}
	r.ticket = t
	return nil
}

// openSession sets the cookie for a user who has sent credentials.
func (r *request) openSession() error {
	if err := r.newSession(signedOn{}); err != nil {
		return err
	}
	return r.object(func(e *view.Encoder) {
		e.String("name", r.user.UserName)
		e.Strings("tags", r.user.Tags)
	})
}

// logIn does the same for a form, as on RabbitMQ's pages.
func (r *request) logIn() error {
	if err := r.newSession(signedOn{}); err != nil {
		return err
	}
	return r.text("ok")
}

func (r *request) newSession(by signedOn) error {
	if r.ticket != nil || r.user.IsRoot() || r.near { // a cookie must not prolong itself
		return badRequest("a session begins with a name and a password")
	}
	t := &ticket{User: r.user.UserName, ID: rand.Text(), End: clock.Now().Add(r.srv.opt.API.SessionTime).Unix(),
		SignOn: by}
	if !r.user.IsOwn() {
		t.Proof = r.proof
	} else if u, ok := r.srv.opt.Users.User(t.User); ok {
		t.Digest = digest(u)
	} else {
		return errRefused
	}
	r.keep(t)
	return nil
}

// keep stores a ticket in the browser.
func (r *request) keep(t *ticket) {
	r.setCookie(sessionCookie, r.srv.seal(sessionCookie, t), time.Unix(t.End, 0), http.SameSiteStrictMode)
}

// closeSession invalidates the cookie on all nodes, and deletes it in the browser. After single sign-on the answer
// names the page at which the provider's own session ends. It asks no back end: a user must be able to log out during
// an outage, after which the cookie would count again.
func (r *request) closeSession() error {
	t := r.readTicket()
	if t == nil {
		return errLogin
	}
	err := r.srv.opt.Broker.Logout(t.webLogin(), clock.Now().Add(r.srv.opt.API.SessionTime).Unix())
	writeAudit(r.srv.audit, "web logout", err, "user", t.User, "peer", r.RemoteAddr)
	if err != nil {
		return err
	}
	r.deleteCookie(sessionCookie)
	if next := r.signOffURL(t.SignOn); next != "" {
		return r.object(func(e *view.Encoder) { e.String("next", next) })
	}
	return r.done()
}

// The uses of cookies, which are also the ends of their names.
const (
	sessionCookie = ""
	attemptCookie = "-attempt"
)

// cookieMax is the size of a cookie's value in bytes. Browsers allow 4096 with the name; a longer value is split.
const cookieMax = 4000

// cookieName returns a name that differs between brokers on the same host, because browsers share cookies between
// ports.
func (r *request) cookieName(use string, part int) string {
	name := "warren-" + hex.EncodeToString(sign(r.srv.keys()[0], "name")[:4]) + use
	if part > 0 {
		name += "-" + strconv.Itoa(part)
	}
	return name
}

// cookie returns a cookie's value. That ends with the first part that is not full: the browser may still have further
// parts of an earlier value, because it does not show them when it comes from another site.
func (r *request) cookie(use string) (value string) {
	for part := 0; len(value) == part*cookieMax; part++ {
		if c, err := r.Cookie(r.cookieName(use, part)); err == nil {
			value += c.Value
		}
	}
	return value
}

// setCookie also deletes the further parts that the request has brought.
func (r *request) setCookie(use, value string, end time.Time, site http.SameSite) {
	for part, full := 0, true; ; part++ {
		c := &http.Cookie{Name: r.cookieName(use, part), Value: value[:min(len(value), cookieMax)],
			Path: r.srv.prefix + "/", Expires: end, HttpOnly: true, SameSite: site,
			Secure: r.TLS != nil || strings.HasPrefix(r.publicURL(), "https:")}
		if !full && len(r.CookiesNamed(c.Name)) == 0 {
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
