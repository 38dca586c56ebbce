package mgmt

import (
	"cmp"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/auth/oauth"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/logging"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// Single sign-on is OpenID Connect's authorization code flow, with PKCE. The broker is the provider's client, not the
// page: so scripts never see a token or the client's secret. Nodes keep nothing, and any of them can take the next
// step.

// Paths below the prefix. The last two are RabbitMQ's, so that clients that are registered for it keep working.
const (
	beginPath    = "/oauth/begin"
	callbackPath = "/js/oidc-oauth/login-callback.html"
	postedPath   = "/login"
)

const (
	// attemptTime is how long a user may take at the provider.
	attemptTime = 30 * time.Minute
	// refreshBefore is how long before its end a token is replaced.
	refreshBefore = 15 * time.Second
)

// An attempt is a login that has begun, in a cookie.
type attempt struct {
	Server, State, Verifier string
	Place                   string // the page's fragment, to which the user returns
	End                     int64  // Unix seconds
}

// signedOn is the part of a ticket for single sign-on.
type signedOn struct {
	Server       string
	RefreshToken string `json:",omitempty"`
	IDToken      string `json:",omitempty"` // tells the provider who logs out
	TokenEnd     int64  // Unix seconds; 0: unknown
}

// client returns the client for a resource server, nil if there is none.
func (s *Server) client(server string) *oauth.Client {
	at := slices.IndexFunc(s.opt.SignOn, func(c *oauth.Client) bool { return c.Server.ID == server })
	if at < 0 {
		return nil
	}
	return s.opt.SignOn[at]
}

// publicURL returns the address of the web pages as the browser has it, without a slash at the end. The headers are
// not to be trusted, but a false one only misleads its sender: providers send codes to registered addresses alone.
func (r *request) publicURL() string {
	if fixed := r.srv.opt.API.SignOn.PublicURL; fixed != "" {
		return strings.TrimSuffix(fixed, "/")
	}
	first := func(header string) string {
		value, _, _ := strings.Cut(r.Header.Get(header), ",")
		return strings.TrimSpace(value)
	}
	scheme := "http://"
	if r.TLS != nil || first("X-Forwarded-Proto") == "https" {
		scheme = "https://"
	}
	return scheme + cmp.Or(first("X-Forwarded-Host"), r.Host) + r.srv.prefix
}

// signOn serves the steps of single sign-on. It reports whether the path is one of theirs.
func (r *request) signOn(path string) bool {
	var place string
	var err error
	switch step := r.Method + " " + path; {
	case r.srv.opt.SignOn == nil || r.near:
		return false
	case step == "GET "+beginPath:
		err = r.beginSignOn()
		if err == nil {
			return true
		}
	case step == "GET "+callbackPath:
		place, err = r.finishSignOn()
	case step == "POST "+postedPath:
		err = r.takePostedToken()
	default:
		return false
	}
	to := r.srv.prefix + "/"
	if why := signOnFault(""); errors.As(err, &why) {
		to += "?" + url.Values{"refused": {string(why)}}.Encode()
	} else if place != "" {
		to += "#" + place
	}
	r.redirect(to)
	return true
}

func (r *request) redirect(to string) {
	r.out.Header().Set("Cache-Control", "no-store")
	r.out.Header().Set("Location", to)
	r.out.WriteHeader(http.StatusSeeOther)
}

// A signOnFault tells the login page which text to show. The details are in the log.
type signOnFault string

const (
	faultProvider signOnFault = "provider" // it does not answer, or refuses the client
	faultAttempt  signOnFault = "attempt"  // it is too old, or not this browser's
	faultUser     signOnFault = "user"     // the provider has refused the user
	faultToken    signOnFault = "token"
	faultTag      signOnFault = "tag"
)

func (f signOnFault) Error() string { return string(f) }

func (r *request) signOnFailed(f signOnFault, reason any) error {
	r.srv.opt.Log.Warn("single sign-on failed", "reason", reason, "peer", r.RemoteAddr)
	return f
}

// beginSignOn sends the browser to the provider.
func (r *request) beginSignOn() error {
	q := r.URL.Query()
	c := r.srv.client(q.Get("server"))
	if c == nil {
		return faultAttempt
	}
	if c.ByProvider {
		r.redirect(c.ProviderURL)
		return nil
	}
	const placeMax = 1000
	a := attempt{Server: c.Server.ID, State: rand.Text(), Verifier: rand.Text() + rand.Text(),
		End: clock.Now().Add(attemptTime).Unix()}
	if place := q.Get("place"); len(place) <= placeMax {
		a.Place = place
	}
	to, err := c.LoginURL(r.Context(), r.publicURL()+callbackPath, a.State, a.Verifier, q.Has("anew"))
	if err != nil {
		return r.signOnFailed(faultProvider, err)
	}
	// Lax, because the browser comes back from another site.
	r.setCookie(attemptCookie, r.srv.seal(attemptCookie, a), time.Unix(a.End, 0), http.SameSiteLaxMode)
	r.redirect(to)
	return nil
}

// finishSignOn exchanges the code that the browser has brought for tokens, and opens a session.
func (r *request) finishSignOn() (place string, err error) {
	var a attempt
	q := r.URL.Query()
	genuine := r.srv.unseal(attemptCookie, r.cookie(attemptCookie), &a)
	c := r.srv.client(a.Server)
	if !genuine || c == nil || clock.Now().Unix() >= a.End ||
		subtle.ConstantTimeCompare([]byte(q.Get("state")), []byte(a.State)) != 1 {
		return "", r.signOnFailed(faultAttempt, "the browser has not begun this login, or too long ago")
	}
	r.deleteCookie(attemptCookie)
	if q.Has("error") {
		return "", r.signOnFailed(faultUser, logging.Clean(q.Get("error")+": "+q.Get("error_description")))
	}
	tokens, err := c.Exchange(r.Context(), r.publicURL()+callbackPath, q.Get("iss"), q.Get("code"), a.Verifier)
	if err != nil {
		return "", r.signOnFailed(faultProvider, err)
	}
	return a.Place, r.openByToken(tokens.Access, signedOn{Server: a.Server, RefreshToken: tokens.Refresh,
		IDToken: tokens.ID})
}

// takePostedToken opens a session for a provider that begins logins itself, and posts the token.
func (r *request) takePostedToken() error {
	if !slices.ContainsFunc(r.srv.opt.SignOn, func(c *oauth.Client) bool { return c.ByProvider }) {
		return r.signOnFailed(faultAttempt, "a token was posted, but oauth_initiated_logon_type is not idp_initiated")
	}
	r.Body = http.MaxBytesReader(r.out, r.Body, maxForm)
	return r.openByToken(r.PostFormValue("access_token"), signedOn{})
}

func (r *request) openByToken(token string, by signedOn) error {
	if r.loginByToken(token) != nil {
		return faultToken
	}
	if !r.isMember() {
		return r.signOnFailed(faultTag, "user '"+r.user.UserName+"' has no tag that opens the web pages")
	}
	if end := r.user.Expires(); !end.IsZero() {
		by.TokenEnd = end.Unix()
	}
	if r.newSession(by) != nil {
		return faultToken
	}
	r.audit("web login", nil)
	return nil
}

// refresh replaces a token that is about to end, in t and in the browser. After a failure the cookie is left
// alone: another node may have spent the refresh token just now, and have set a better one.
func (r *request) refresh(t *ticket) {
	by := &t.SignOn
	c := r.srv.client(by.Server)
	if c == nil || by.RefreshToken == "" || by.TokenEnd == 0 || time.Until(time.Unix(by.TokenEnd, 0)) > refreshBefore {
		return
	}
	tokens, err := c.Refresh(r.Context(), by.RefreshToken)
	if err != nil {
		r.srv.opt.Log.Info("token of a web session not refreshed", "user", t.User, "error", err)
		return
	}
	user, err := r.srv.opt.Users.AdmitToken(tokens.Access, r.address())
	if err != nil {
		r.srv.opt.Log.Info("refreshed token of a web session refused", "user", t.User, "error", err)
		return
	}
	t.Proof.Password, by.TokenEnd = tokens.Access, max(user.Expires().Unix(), 0)
	by.RefreshToken, by.IDToken = cmp.Or(tokens.Refresh, by.RefreshToken), cmp.Or(tokens.ID, by.IDToken)
	r.keep(t)
}

// signOffURL returns the page that ends the user's session at the provider, "" if there is none.
func (r *request) signOffURL(by signedOn) string {
	if c := r.srv.client(by.Server); c != nil {
		return c.LogoutURL(r.Context(), by.IDToken, r.publicURL()+"/")
	}
	return ""
}

// describeSignOn tells the login page, and RabbitMQ's clients, how users log in. It omits the clients' secrets.
func (r *request) describeSignOn() error {
	clients := r.srv.opt.SignOn
	return r.object(func(e *view.Encoder) {
		e.Bool("oauth_enabled", clients != nil)
		if clients == nil {
			return
		}
		if e.Object("oauth_resource_servers") {
			for _, c := range clients {
				if e.Object(c.Server.ID) {
					e.String("id", c.Server.ID)
					e.String("label", c.Label)
					e.String("oauth_provider_url", c.ProviderURL)
					e.End()
				}
			}
			e.End()
		}
		e.Bool("oauth_disable_basic_auth", !r.srv.opt.API.SignOn.Form || r.srv.opt.API.NoPasswords)
		e.String("oauth_client_id", clients[0].ID)
		e.String("oauth_scopes", clients[0].Scopes)
	})
}
