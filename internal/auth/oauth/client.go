package oauth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/sync/singleflight"

	"github.com/warrenmq/warren/internal/config"
)

// refreshMemory is how long the result of a refresh is given to further requests with the same refresh token. A page
// has several requests on their way, and some providers end the session when a refresh token is used twice.
const refreshMemory = 10 * time.Second

// errGrant means that a code or a refresh token is spent, or has ended. RFC 6749, 5.2.
var errGrant = errors.New("the token endpoint answers with error 'invalid_grant'")

// A Client gets tokens for the users of the web pages, by the authorization code flow with PKCE: RFC 6749, 4.1, and RFC
// 7636. Any goroutine may use it. Its errors contain no secrets.
type Client struct {
	config.SignOnClient
	issuer   *issuer
	requests singleflight.Group

	mu        sync.Mutex // guards the fields below
	metadata  metadata
	fetched   time.Time
	refreshed map[string]grant // by the refresh token
}

// A grant is the final answer to a refresh: tokens, or errGrant.
type grant struct {
	tokens Tokens
	err    error
}

// Tokens are a provider's answer. Refresh and ID may be empty.
type Tokens struct{ Access, Refresh, ID string }

// Client returns the client for the resource server in c, which must be one of the back end's.
func (b *Backend) Client(c config.SignOnClient) *Client {
	for _, s := range b.servers {
		if s.ID == c.Server.ID {
			return &Client{SignOnClient: c, issuer: s.issuer, refreshed: map[string]grant{}}
		}
	}
	panic("oauth: no resource server " + c.Server.ID)
}

// endpoints returns the provider's description, in which the settings take precedence.
func (c *Client) endpoints(ctx context.Context) (metadata, error) {
	c.mu.Lock()
	m, known, old := c.metadata, !c.fetched.IsZero(), time.Since(c.fetched) > refreshEvery
	c.mu.Unlock()
	own := c.issuer.cfg
	if old && (own.AuthorizationURL == "" || own.TokenURL == "") {
		fresh, err, _ := c.requests.Do("metadata", func() (any, error) {
			return c.issuer.describe(context.WithoutCancel(ctx), cmp.Or(c.MetadataURL, metadataURL(c.ProviderURL)))
		})
		if err != nil && !known {
			return m, err
		}
		if err == nil {
			m = fresh.(metadata)
		}
		c.mu.Lock()
		c.metadata, c.fetched = m, time.Now()
		c.mu.Unlock()
	}
	m.AuthorizationURL, m.TokenURL = cmp.Or(own.AuthorizationURL, m.AuthorizationURL), cmp.Or(own.TokenURL, m.TokenURL)
	m.EndSessionURL = cmp.Or(own.EndSessionURL, m.EndSessionURL)
	if !isWeb(m.AuthorizationURL) || !isWeb(m.TokenURL) {
		return m, errors.New("the provider's description lacks authorization_endpoint or token_endpoint")
	}
	return m, nil
}

// isWeb reports whether a browser may be sent to an address.
func isWeb(address string) bool {
	return strings.HasPrefix(address, "https://") || strings.HasPrefix(address, "http://")
}

func (c *Client) flow(m metadata, callback string) *oauth2.Config {
	f := &oauth2.Config{ClientID: c.ID, ClientSecret: c.Secret, RedirectURL: callback, Scopes: strings.Fields(c.Scopes),
		Endpoint: oauth2.Endpoint{AuthURL: m.AuthorizationURL, TokenURL: m.TokenURL,
			AuthStyle: oauth2.AuthStyleInParams}}
	// Without a style the library tries one after the other, and a provider may take the code as spent after the first.
	if c.Secret != "" && !m.takesSecretInForm() {
		f.Endpoint.AuthStyle = oauth2.AuthStyleInHeader
	}
	return f
}

func options(params map[string]string, first oauth2.AuthCodeOption) []oauth2.AuthCodeOption {
	out := []oauth2.AuthCodeOption{first}
	for name, value := range params {
		out = append(out, oauth2.SetAuthURLParam(name, value))
	}
	return out
}

// LoginURL returns the provider's page for a login, after which the browser brings state and a code to callback.
// With anew the provider asks even a user who is logged in there.
func (c *Client) LoginURL(ctx context.Context, callback, state, verifier string, anew bool) (string, error) {
	m, err := c.endpoints(ctx)
	if err != nil {
		return "", err
	}
	params := c.LoginParams
	if params == nil {
		params = map[string]string{"audience": c.Server.ID} // as RabbitMQ 3.13 does; Auth0 needs it
	}
	all := options(params, oauth2.S256ChallengeOption(verifier))
	if anew {
		all = append(all, oauth2.SetAuthURLParam("prompt", "login"))
	}
	return c.flow(m, callback).AuthCodeURL(state, all...), nil
}

// Exchange returns the tokens for a code. iss is the parameter that came with it, or "": RFC 9207.
func (c *Client) Exchange(ctx context.Context, callback, iss, code, verifier string) (Tokens, error) {
	m, err := c.endpoints(ctx)
	if err != nil {
		return Tokens{}, err
	}
	if iss != "" && m.Issuer != "" && iss != m.Issuer {
		return Tokens{}, fmt.Errorf("the code is from %s, not '%s'", unverified(iss), m.Issuer)
	}
	ctx = context.WithValue(ctx, oauth2.HTTPClient, c.issuer.client)
	return tokens(c.flow(m, callback).Exchange(ctx, code, options(c.TokenParams, oauth2.VerifierOption(verifier))...))
}

// Refresh returns new tokens. RFC 6749, 6.
func (c *Client) Refresh(ctx context.Context, refreshToken string) (Tokens, error) {
	m, err := c.endpoints(ctx)
	if err != nil {
		return Tokens{}, err
	}
	got, err, _ := c.requests.Do("refresh "+refreshToken, func() (any, error) {
		c.mu.Lock()
		g, known := c.refreshed[refreshToken]
		c.mu.Unlock()
		if known {
			return g.tokens, g.err
		}
		ctx := context.WithValue(context.WithoutCancel(ctx), oauth2.HTTPClient, c.issuer.client)
		t, err := tokens(c.flow(m, "").TokenSource(ctx, &oauth2.Token{RefreshToken: refreshToken}).Token())
		if err == nil || err == errGrant {
			c.remember(refreshToken, grant{t, err})
		}
		return t, err
	})
	return got.(Tokens), err
}

func (c *Client) remember(refreshToken string, g grant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refreshed[refreshToken] = g
	time.AfterFunc(refreshMemory, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.refreshed, refreshToken)
	})
}

func tokens(t *oauth2.Token, err error) (Tokens, error) {
	if refused := new(oauth2.RetrieveError); errors.As(err, &refused) { // its text may repeat the request
		if refused.ErrorCode == "invalid_grant" {
			return Tokens{}, errGrant
		}
		return Tokens{}, fmt.Errorf("the token endpoint answers with status %d, error %s",
			refused.Response.StatusCode, quoted(refused.ErrorCode))
	} else if err != nil {
		return Tokens{}, err
	}
	id, _ := t.Extra("id_token").(string)
	return Tokens{t.AccessToken, t.RefreshToken, id}, nil
}

// LogoutURL returns the provider's page that ends the user's session there and then leads to back, "" if there is
// none. OpenID Connect RP-Initiated Logout 1.0, 2.
func (c *Client) LogoutURL(ctx context.Context, idToken, back string) string {
	m, err := c.endpoints(ctx)
	u, err2 := url.Parse(m.EndSessionURL)
	if err != nil || err2 != nil || !isWeb(m.EndSessionURL) {
		return ""
	}
	q := u.Query()
	q.Set("client_id", c.ID)
	q.Set("post_logout_redirect_uri", back)
	if idToken != "" {
		q.Set("id_token_hint", idToken)
	}
	u.RawQuery = q.Encode()
	return u.String()
}
