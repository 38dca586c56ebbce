package mgmt

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// Users of the web pages log in once with name and password, at /api/session, and then use a cookie. It contains the
// user's name and the expiry, and is signed. So it remains valid after a restart of the broker, and on all nodes of a
// cluster. Changing the password invalidates it.
//
// The cookie is only accepted together with pageHeader. Browsers do not allow pages of other origins to send that.

const pageHeader = "Warren-Page"

// keyFile is the file in the data folder with the key of a single node. In a cluster the key is derived from the
// secret.
const keyFile = "session.key"

// loadSessionKey returns the 32 bytes that sign cookies, and creates them if necessary.
func (s *Server) loadSessionKey() []byte {
	cfg := s.opt.Host.Settings()
	if secret := cfg.Cluster.Secret; secret != "" {
		return sign([]byte(secret), "sessions of the web pages")
	}
	path := filepath.Join(cfg.DataDir, keyFile)
	if key, err := os.ReadFile(path); err == nil && len(key) == sha256.Size {
		return key
	}
	key := make([]byte, sha256.Size)
	rand.Read(key) // never fails
	if err := os.WriteFile(path, key, 0o600); err != nil {
		s.opt.Log.Warn("web session key not saved: logins end with the broker", "error", err)
	}
	return key
}

func sign(key []byte, parts ...string) []byte {
	h := hmac.New(sha256.New, key)
	for _, p := range parts {
		h.Write([]byte(strconv.Itoa(len(p)) + ":" + p))
	}
	return h.Sum(nil)
}

// cookieName returns a name that differs between brokers on the same host, because browsers share cookies between
// ports.
func cookieName(key []byte) string { return "warren-" + hex.EncodeToString(sign(key, "name")[:4]) }

// newToken returns the value of a new cookie: expiry, a random ID, the user's name, and the signature.
func newToken(key []byte, user *auth.User, end time.Time) string {
	name := base64.RawURLEncoding.EncodeToString([]byte(user.Name))
	about := strconv.FormatInt(end.Unix(), 10) + "." + rand.Text() + "." + name
	return about + "." + base64.RawURLEncoding.EncodeToString(sign(key, about, user.PasswordHash))
}

// session returns the session and the login for the request's cookie. The session is nil if there is no valid cookie.
func (r *request) session() (*auth.Session, broker.WebLogin) {
	none := broker.WebLogin{}
	if r.Header.Get(pageHeader) == "" {
		return nil, none
	}
	key := r.srv.sessionKey()
	c, err := r.Cookie(cookieName(key))
	if err != nil {
		return nil, none
	}
	parts := strings.Split(c.Value, ".")
	if len(parts) != 4 {
		return nil, none
	}
	end, err1 := strconv.ParseInt(parts[0], 10, 64)
	name, err2 := base64.RawURLEncoding.DecodeString(parts[2])
	signature, err3 := base64.RawURLEncoding.DecodeString(parts[3])
	if err1 != nil || err2 != nil || err3 != nil || time.Now().Unix() >= end {
		return nil, none
	}
	users := r.srv.opt.Users
	user, known := users.User(string(name))
	if !known || !hmac.Equal(signature, sign(key, strings.Join(parts[:3], "."), user.PasswordHash)) {
		return nil, none
	}
	if slices.Contains(users.LoopbackUsers(), user.Name) && !r.address().IsLoopback() {
		return nil, none
	}
	login := broker.WebLogin{User: parts[2], ID: parts[1], Expires: end}
	if r.srv.opt.Broker.LoggedOut(login) {
		return nil, none
	}
	found, _ := users.Trusted(user.Name)
	return found, login
}

// openSession sets the cookie for a user authenticated by name and password.
func (r *request) openSession() error {
	if _, _, byPassword := r.BasicAuth(); !byPassword {
		return badRequest("a session begins with a name and a password")
	}
	user, err := r.newSession()
	if err != nil {
		return err
	}
	return r.object(func(e *view.Encoder) {
		e.String("name", user.Name)
		e.Strings("tags", user.Tags)
	})
}

// logIn does the same for a form, as on RabbitMQ's pages. Their cookie contains the password, this one does not.
func (r *request) logIn() error {
	if _, err := r.newSession(); err != nil {
		return err
	}
	return r.text("ok")
}

func (r *request) newSession() (*auth.User, error) {
	user, ok := r.srv.opt.Users.User(r.user.UserName)
	if !ok {
		return nil, errLogin
	}
	end := time.Now().Add(r.srv.opt.API.SessionTime)
	r.setCookie(newToken(r.srv.sessionKey(), &user, end), end)
	return &user, nil
}

// closeSession invalidates the cookie on all nodes, and deletes it in the browser.
func (r *request) closeSession() error {
	if user, login := r.session(); user != nil {
		if err := r.srv.opt.Broker.Logout(login, time.Now().Add(r.srv.opt.API.SessionTime).Unix()); err != nil {
			return err
		}
	}
	r.setCookie("", time.Unix(1, 0))
	return r.done()
}

func (r *request) setCookie(value string, end time.Time) {
	http.SetCookie(r.out, &http.Cookie{Name: cookieName(r.srv.sessionKey()), Value: value,
		Path: r.srv.prefix + "/", Expires: end,
		HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: r.TLS != nil})
}
