package login

import (
	"cmp"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/auth/oauth"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/logging"
)

// Single sign-on is OpenID Connect's authorization code flow, with PKCE. The broker is the provider's client, not the
// page: so scripts never see a token or the client's secret. Nodes keep nothing, so any node can take the next step.

// Paths below the prefix. The last two paths are RabbitMQ's, so that clients that are registered for RabbitMQ keep
// working.
const (
	beginPath    = "/oauth/begin"
	callbackPath = "/js/oidc-oauth/login-callback.html"
	postedPath   = "/login"
)

const (
	// pendingTimeout is how long a user may take at the provider.
	pendingTimeout = 30 * time.Minute
	// refreshBefore is how long before its end a token is replaced.
	refreshBefore = 15 * time.Second
)

// A pendingLogin is a login that has begun, in a cookie.
type pendingLogin struct {
	Server, State, Verifier string
	Fragment                string `json:"Place"` // of the page to which the user returns
	End                     int64  // Unix seconds
}

// ssoTokens is the part of a session for single sign-on.
type ssoTokens struct {
	Server       string
	RefreshToken string `json:",omitempty"`
	IDToken      string `json:",omitempty"` // tells the provider who logs out
	TokenEnd     int64  // Unix seconds; 0: unknown
}

// ssoClient returns the client for a resource server, nil if there is none.
func (a *Authenticator) ssoClient(server string) *oauth.Client {
	at := slices.IndexFunc(a.opt.SSO, func(c *oauth.Client) bool { return c.Server.ID == server })
	if at < 0 {
		return nil
	}
	return a.opt.SSO[at]
}

// publicURL returns the address of the web pages as the browser sees the address, without a slash at the end. The
// headers are not to be trusted, but a false header only misleads its sender: providers send codes to registered
// addresses alone.
func (r *request) publicURL() string {
	if fixed := r.auth.opt.API.SignOn.PublicURL; fixed != "" {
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
	return scheme + cmp.Or(first("X-Forwarded-Host"), r.Host) + r.PathPrefix()
}

// serveSSO serves the steps of single sign-on. The result says whether the request is such a step.
func (r *request) serveSSO() bool {
	var fragment string
	var err error
	switch step := r.Method + " " + r.Path(); {
	case r.auth.opt.SSO == nil || r.Forwarded():
		return false
	case step == "GET "+beginPath:
		err = r.beginSSO()
		if err == nil {
			return true
		}
	case step == "GET "+callbackPath:
		fragment, err = r.finishSSO()
	case step == "POST "+postedPath:
		err = r.acceptPostedToken()
	default:
		return false
	}
	to := r.PathPrefix() + "/"
	if why := ssoError(""); errors.As(err, &why) {
		to += "?" + url.Values{"refused": {string(why)}}.Encode()
	} else if fragment != "" {
		to += "#" + fragment
	}
	r.redirect(to)
	return true
}

func (r *request) redirect(to string) {
	r.SetHeader("Cache-Control", "no-store")
	r.SetHeader("Location", to)
	r.out.WriteHeader(http.StatusSeeOther)
}

// An ssoError tells the login page which text to show. The details are in the log.
type ssoError string

const (
	ssoProviderFailed ssoError = "provider" // the provider does not answer, or refuses the client
	ssoNotPending     ssoError = "attempt"  // the pending login is too old, or not this browser's
	ssoUserRefused    ssoError = "user"     // the provider has refused the user
	ssoTokenRefused   ssoError = "token"
	ssoTagMissing     ssoError = "tag"
)

func (f ssoError) Error() string { return string(f) }

func (r *request) ssoFailed(f ssoError, reason any) error {
	r.LogRefusal("single sign-on failed", "reason", logging.Redact(fmt.Sprint(reason)))
	return f
}

// beginSSO sends the browser to the provider.
func (r *request) beginSSO() error {
	q := r.URL.Query()
	c := r.auth.ssoClient(q.Get("server"))
	if c == nil {
		return ssoNotPending
	}
	if c.IDPInitiated {
		r.redirect(c.ProviderURL)
		return nil
	}
	const fragmentMax = 1000
	a := pendingLogin{Server: c.Server.ID, State: rand.Text(), Verifier: rand.Text() + rand.Text(),
		End: clock.Now().Add(pendingTimeout).Unix()}
	if fragment := q.Get("place"); len(fragment) <= fragmentMax {
		a.Fragment = fragment
	}
	to, err := c.LoginURL(r.Context(), r.publicURL()+callbackPath, a.State, a.Verifier, q.Has("anew"))
	if err != nil {
		return r.ssoFailed(ssoProviderFailed, err)
	}
	// Lax, because the browser comes back from another site.
	r.setCookie(pendingCookie, r.auth.encrypt(pendingCookie, a), time.Unix(a.End, 0), http.SameSiteLaxMode)
	r.redirect(to)
	return nil
}

// finishSSO exchanges the code that the browser has brought for tokens, and opens a session.
func (r *request) finishSSO() (fragment string, err error) {
	var a pendingLogin
	q := r.URL.Query()
	genuine := r.auth.decrypt(pendingCookie, r.cookie(pendingCookie), &a)
	c := r.auth.ssoClient(a.Server)
	if !genuine || c == nil || clock.Now().Unix() >= a.End ||
		subtle.ConstantTimeCompare([]byte(q.Get("state")), []byte(a.State)) != 1 {
		return "", r.ssoFailed(ssoNotPending, "the browser has not begun this login, or too long ago")
	}
	r.deleteCookie(pendingCookie)
	if q.Has("error") {
		return "", r.ssoFailed(ssoUserRefused, providerError(q.Get("error")))
	}
	tokens, err := c.Exchange(r.Context(), r.publicURL()+callbackPath, q.Get("iss"), q.Get("code"), a.Verifier)
	if err != nil {
		return "", r.ssoFailed(ssoProviderFailed, err)
	}
	return a.Fragment, r.openSessionByToken(tokens.Access, ssoTokens{Server: a.Server, RefreshToken: tokens.Refresh,
		IDToken: tokens.ID})
}

// providerError returns the reason for an error code that the browser has brought. Anybody can send one, so only the
// codes of RFC 6749, 4.1.2.1, and of OpenID Connect Core, 3.1.2.6, are repeated.
func providerError(code string) string {
	const standard = `invalid_request unauthorized_client access_denied unsupported_response_type invalid_scope
		server_error temporarily_unavailable interaction_required login_required consent_required`
	if slices.Contains(strings.Fields(standard), code) {
		return code
	}
	return "the provider has sent an error that is not in the standards"
}

// acceptPostedToken opens a session for a provider that begins logins itself, and posts the token.
func (r *request) acceptPostedToken() error {
	if !slices.ContainsFunc(r.auth.opt.SSO, func(c *oauth.Client) bool { return c.IDPInitiated }) {
		return r.ssoFailed(ssoNotPending, "a token was posted, but oauth_initiated_logon_type is not idp_initiated")
	}
	r.Body = http.MaxBytesReader(r.out, r.Body, maxForm)
	return r.openSessionByToken(r.PostFormValue("access_token"), ssoTokens{})
}

func (r *request) openSessionByToken(token string, sso ssoTokens) error {
	if r.loginByToken(token) != nil {
		return ssoTokenRefused
	}
	if !r.HasManagementTag() {
		return r.ssoFailed(ssoTagMissing, "user '"+r.User.UserName+"' has no tag that opens the web pages")
	}
	if end := r.User.Expires(); !end.IsZero() {
		sso.TokenEnd = end.Unix()
	}
	if r.newSession(sso) != nil {
		return ssoTokenRefused
	}
	r.Audit("web login", nil)
	return nil
}

// refreshToken replaces a token that is about to end, in s and in the browser. After a failure the cookie is left
// alone: another node may have spent the refresh token just now, and have set a newer cookie.
func (r *request) refreshToken(s *session) {
	sso := &s.SSO
	c := r.auth.ssoClient(sso.Server)
	if c == nil || sso.RefreshToken == "" || sso.TokenEnd == 0 ||
		time.Until(time.Unix(sso.TokenEnd, 0)) > refreshBefore {
		return
	}
	tokens, err := c.Refresh(r.Context(), sso.RefreshToken)
	if err != nil {
		r.Log().Info("token of a web session not refreshed", "user", s.User, "error", err)
		return
	}
	user, err := r.auth.opt.Users.AdmitToken(tokens.Access, r.address())
	if err != nil {
		r.Log().Info("refreshed token of a web session refused", "user", s.User, "error", err)
		return
	}
	s.Credentials.Password, sso.TokenEnd = tokens.Access, max(user.Expires().Unix(), 0)
	sso.RefreshToken, sso.IDToken = cmp.Or(tokens.Refresh, sso.RefreshToken), cmp.Or(tokens.ID, sso.IDToken)
	r.storeSession(s)
}

// logoutURL returns the page that ends the user's session at the provider, "" if there is none.
func (r *request) logoutURL(sso ssoTokens) string {
	if c := r.auth.ssoClient(sso.Server); c != nil {
		return c.LogoutURL(r.Context(), sso.IDToken, r.publicURL()+"/")
	}
	return ""
}

// describeSSO tells the login page, and RabbitMQ's clients, how users log in. The response omits the secrets of the
// OAuth clients.
func (r *request) describeSSO() error {
	clients := r.auth.opt.SSO
	return r.WriteObject(func(e *view.Encoder) {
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
		e.Bool("oauth_disable_basic_auth", !r.auth.opt.API.SignOn.Form || r.auth.opt.API.NoPasswords)
		e.String("oauth_client_id", clients[0].ID)
		e.String("oauth_scopes", clients[0].Scopes)
	})
}
