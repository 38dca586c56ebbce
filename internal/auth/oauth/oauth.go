// Package oauth is the back end that takes signed tokens (JWT) as passwords, as RabbitMQ's plugin
// rabbitmq_auth_backend_oauth2 does: the token's scopes are the user's permissions and tags. internal/node opens it for
// internal/auth, and internal/mgmt gets tokens for the web pages through its Client. Signatures and keys are
// go-jose's business, the authorization code flow that of x/oauth2.
package oauth

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config"
)

const (
	tokenMax = 64 << 10 // bytes
	// skew is how far the issuer's clock may be ahead of the broker's, for nbf.
	skew = 5 * time.Second
)

// Backend implements auth.Backend.
type Backend struct {
	cfg     config.OAuth
	servers []server
}

// A server is an audience of tokens.
type server struct {
	config.ResourceServer
	issuer *issuer
}

// Open returns the back end. It reads the files with keys and authorities, but downloads nothing.
func Open(c config.OAuth, providers *auth.Providers) (*Backend, error) {
	b, issuers := &Backend{cfg: c}, map[*config.Provider]*issuer{}
	for _, s := range c.ResourceServers() {
		if issuers[s.Provider] == nil {
			i, err := newIssuer(s.Provider, c.AllowHTTP, providers)
			if err != nil {
				return nil, err
			}
			issuers[s.Provider] = i
		}
		b.servers = append(b.servers, server{s, issuers[s.Provider]})
	}
	return b, nil
}

// Close implements auth.Backend.
func (b *Backend) Close() {
	for _, s := range b.servers {
		s.issuer.close()
	}
}

// A failure is an error that says nothing about the token.
type failure struct{ error }

// Login implements auth.Backend. The name in c matters only if it is verified: then the token must be that user's.
func (b *Backend) Login(ctx context.Context, c auth.Credentials) (*auth.Account, auth.Verdict) {
	s, token, err := b.verify(ctx, c.Password)
	if errors.As(err, new(failure)) {
		return nil, auth.Fail(err)
	} else if err != nil {
		return nil, auth.Deny("%v", err)
	}
	name := token.userName(s.UsernameClaims)
	expires, err := b.checkClaims(ctx, s, token)
	if err == nil && c.Verified && name != c.Name {
		err = fmt.Errorf("the token is not for user '%s'", c.Name)
	}
	if err != nil {
		return nil, auth.Deny("user '%s' - %v", name, err)
	}
	r := newRights(&s.ResourceServer, token)
	return &auth.Account{Name: name, Tags: r.tags, Expires: expires, Rights: r, Fixed: true, AllKeys: r.allKeys()},
		auth.Allow("the token is for '%s', and has %s", s.ID, r.summary())
}

// verify checks a token's audience and signature, and returns its claims.
func (b *Backend) verify(ctx context.Context, text string) (*server, claims, error) {
	switch {
	case len(text) > tokenMax:
		return nil, nil, fmt.Errorf("the token is longer than %d bytes", tokenMax)
	case strings.Count(text, ".") != 2:
		return nil, nil, errors.New("the password is not a token")
	}
	signed, err := jose.ParseSignedCompact(text, algorithms)
	if other := new(jose.ErrUnexpectedSignatureAlgorithm); errors.As(err, &other) {
		return nil, nil, fmt.Errorf("the token's algorithm %s is not accepted", unverified(string(other.Got)))
	}
	// The claims are read first, because the audience selects the keys. They count only once the signature fits.
	var token claims
	if err != nil || json.Unmarshal(signed.UnsafePayloadWithoutVerification(), &token) != nil {
		return nil, nil, errors.New("the password is not a token")
	}
	s, err := b.audience(token)
	if err == nil {
		err = s.issuer.verify(ctx, signed)
	}
	return s, token, err
}

// audience returns the resource server that a token is for.
func (b *Backend) audience(token claims) (*server, error) {
	audiences := words(token["aud"])
	var found *server
	for i, s := range b.servers {
		if slices.Contains(audiences, s.ID) {
			if found != nil {
				return nil, fmt.Errorf("the token is for both '%s' and '%s'", found.ID, s.ID)
			}
			found = &b.servers[i]
		}
	}
	var ids []string
	for i, s := range b.servers {
		ids = append(ids, s.ID)
		if found == nil && !s.VerifyAudience {
			found = &b.servers[i]
		}
	}
	if found == nil {
		return nil, fmt.Errorf("the token's aud is %s, not '%s'",
			unverified(strings.Join(audiences, " ")), strings.Join(ids, "' or '"))
	}
	return found, nil
}

// checkClaims checks the times and the issuer of a token, and returns its end. RFC 7519, 4.1.
func (b *Backend) checkClaims(ctx context.Context, s *server, token claims) (expires time.Time, err error) {
	expires, err = token.time("exp")
	begins, err2 := token.time("nbf")
	issuer, _ := token["iss"].(string)
	switch now := time.Now(); {
	case err != nil || err2 != nil:
		err = errors.Join(err, err2)
	case expires.IsZero() && b.cfg.RequireExpiry:
		err = errors.New("the token has no exp")
	case !expires.IsZero() && !now.Before(expires):
		err = fmt.Errorf("the token expired at %s", expires.UTC().Format(time.RFC3339))
	case begins.After(now.Add(skew)):
		err = fmt.Errorf("the token is not valid before %s", begins.UTC().Format(time.RFC3339))
	case b.cfg.VerifyIssuer:
		err = s.issuer.checkName(ctx, issuer)
	}
	return expires, err
}

// quoted returns a part of a token for a reason. Anybody may have written it, so it is kept short.
func quoted(text string) string {
	const most = 200
	if text == "" {
		return "missing"
	}
	if len(text) > most {
		text = strings.ToValidUTF8(text[:most], "") + "..."
	}
	return "'" + text + "'"
}

// unverified is quoted for text that anybody can send. logging.Redact keeps it out of the log.
func unverified(text string) string {
	if text == "" {
		return "missing"
	}
	return fmt.Sprintf("%.200q", text)
}
