package oauth

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/test/providers"
)

type with = providers.Claims

var k1, k2 = providers.NewKey("k1"), providers.NewKey("k2")

func jwk(key jose.JSONWebKey) string {
	text, _ := json.Marshal(key)
	return string(text)
}

// open returns a back end for the audience warren that has the key k1, and further settings.
func open(t testing.TB, settings string) *Backend {
	t.Helper()
	c, _ := providers.Load(t, "auth_backends.1 = oauth2\nauth_oauth2.resource_server_id = warren\n"+
		"auth_oauth2.signing_keys.k1 = "+jwk(k1.Public())+"\n"+settings)
	b, err := Open(c.Backends.OAuth, new(auth.Providers))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	if strings.Contains(settings, ".test/") { // no test asks a name server
		b.servers[0].issuer.client.Transport = &http.Transport{DialContext: unreachable}
	}
	return b
}

func unreachable(context.Context, string, string) (net.Conn, error) {
	return nil, errors.New("unreachable")
}

// login returns "as NAME [TAGS]", or the outcome and the reason.
func login(t testing.TB, b *Backend, token string) string {
	a, v := b.Login(t.Context(), auth.Credentials{Name: "ignored", Password: token})
	if len(token) > 20 && strings.Contains(v.Reason, token[len(token)-20:]) {
		t.Errorf("the reason quotes the token: %s", v.Reason)
	}
	if a == nil {
		return v.Outcome.String() + ": " + v.Reason
	}
	return "as " + a.Name + " [" + strings.Join(a.Tags, " ") + "]"
}

func TestTokens(t *testing.T) {
	sign, now := providers.Sign, time.Now().Unix()
	good := strings.Split(sign(k1, nil), ".")
	encode := base64.RawURLEncoding.EncodeToString
	as := func(key jose.JSONWebKey, kid string) jose.JSONWebKey { key.KeyID = kid; return key }
	secret := jose.JSONWebKey{Key: []byte(strings.Repeat("s", 32)), KeyID: "k1", Algorithm: "HS256"}
	private, _ := rsa.GenerateKey(rand.Reader, 1024)
	der, _ := x509.MarshalPKIXPublicKey(&private.PublicKey)
	asPEM := "auth_oauth2.signing_keys.r = '''\n" +
		string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})) + "'''"
	const issuer = "auth_oauth2.issuer = https://id.test/"
	const entra = "auth_oauth2.issuer = https://login.test/our-tenant/v2.0"
	north := "auth_oauth2.resource_servers.1.id = north\nauth_oauth2.resource_servers.1.oauth_provider_id = two\n" +
		"auth_oauth2.oauth_providers.two.signing_keys.k2 = " + jwk(k2.Public())
	for _, tt := range []struct{ settings, token, want string }{
		{"", sign(k1, with{"scope": "warren.tag:b other.tag:c warren.tag:a warren.tag:a"}), "as app [a b]"},
		{"", "a password", "denied: the password is not a token"},
		{"", "a.b.c", "denied: the password is not a token"},
		{"", sign(k1, with{"padding": strings.Repeat("x", tokenMax)}), "denied: the token is longer"},

		{"", sign(as(k2, "k1"), nil), "denied: the token's signature by ES256 does not fit the key 'k1'"},
		{"", good[0] + "." + encode([]byte(`{"aud":"warren","sub":"root"}`)) + "." + good[2], "does not fit"},
		{"", good[0] + "." + good[1] + ".", "does not fit"},
		{"", encode([]byte(`{"alg":"none","kid":"k1"}`)) + "." + good[1] + ".", "algorithm \"none\" is not accepted"},
		{"", sign(secret, nil), "denied: the token's signature by HS256 does not fit"},
		{"auth_oauth2.algorithms.1 = RS256", sign(k1, nil), "'ES256' is not among auth_oauth2.algorithms"},
		{"", sign(k2, nil), "denied: the key \"k2\" is unknown"},
		{"", sign(as(k1, ""), nil), "denied: the token has no kid"},
		{"auth_oauth2.default_key = k1", sign(as(k1, ""), nil), "as app"},
		{asPEM, sign(jose.JSONWebKey{Key: private, KeyID: "r", Algorithm: "PS256"}, nil), "as app"},
		{`auth_oauth2.signing_keys.s = {"kty":"MAC","alg":"HS256","value":"` + strings.Repeat("s", 32) + `"}`,
			sign(as(secret, "s"), nil), "as app"},

		{"", sign(k1, with{"aud": []string{"other", "warren"}}), "as app"},
		{"", sign(k1, with{"aud": "other warren"}), "as app"},
		{"", sign(k1, with{"aud": "account"}), "denied: the token's aud is \"account\", not 'warren'"},
		{"", sign(k1, with{"aud": nil}), "denied: the token's aud is missing"},
		{"auth_oauth2.verify_aud = false", sign(k1, with{"aud": nil}), "as app"},
		{north, sign(k2, with{"aud": "north", "scope": "north.tag:a warren.tag:b"}), "as app [a]"},
		{north, sign(k1, with{"aud": "north"}), "the key \"k1\" is unknown"},
		{north, sign(k1, with{"aud": "north warren"}), "the token is for both"},

		{"", sign(k1, with{"exp": now}), "denied: user 'app' - the token expired at"},
		{"", sign(k1, with{"exp": 0}), "expired at 1970"},
		{"", sign(k1, with{"exp": -62135596800}), "expired"}, // the zero of time.Time
		{"", sign(k1, with{"exp": 1e300}), "as app"},
		{"", sign(k1, with{"exp": "never"}), "the token's exp is not a number"},
		{"", sign(k1, with{"exp": nil}), "as app"},
		{"warren.oauth_require_exp = true", sign(k1, with{"exp": nil}), "the token has no exp"},
		{"", sign(k1, with{"nbf": now + 3000}), "the token is not valid before"},
		{"", sign(k1, with{"nbf": now + 2}), "as app"},
		{issuer, sign(k1, with{"iss": "https://id.test"}), "as app"},
		{issuer, sign(k1, with{"iss": "https://id.test/other"}), "the token's iss is 'https://id.test/other'"},
		{issuer, sign(k1, nil), "the token's iss is missing"},
		{issuer + "\nwarren.oauth_verify_iss = false", sign(k1, nil), "as app"},
		{entra, sign(k1, with{"iss": "https://sts.windows.net/our-tenant/"}), "as app"},
		{entra, sign(k1, with{"iss": "https://sts.windows.net/other-tenant/"}), "the token's iss is"},
		{entra, sign(k1, with{"iss": "https://login.test/other-tenant/v2.0"}), "the token's iss is"},
		{entra, sign(k1, with{"iss": "https://sts.test/our-tenant/"}), "the token's iss is"},

		{"auth_oauth2.preferred_username_claims.10 = a\nauth_oauth2.preferred_username_claims.9 = b\n" +
			"auth_oauth2.preferred_username_claims.1 = c", sign(k1, with{"a": "A", "b": "B", "c": 7}), "as B"},
		{"", sign(k1, with{"sub": nil, "client_id": "reports"}), "as reports"},
		{"", sign(k1, with{"sub": nil}), "as unknown"},
	} {
		if got := login(t, open(t, tt.settings), tt.token); !strings.Contains(got, tt.want) {
			t.Errorf("%.60q: %s, want %s", tt.settings, got, tt.want)
		}
	}
	c := auth.Credentials{Name: "ada", Password: sign(k1, nil), Verified: true}
	if a, _ := open(t, "").Login(t.Context(), c); a != nil {
		t.Error("another user's token decides the permissions of ada")
	}
}

func TestWrongKeys(t *testing.T) {
	for line, want := range map[string]string{
		"signing_keys.a = no-such.pem":                                "signing_keys.a: open no-such.pem",
		"signing_keys.a = " + providers.Certificate("server_key.pem"): "not a public key or a certificate",
		`signing_keys.a = {"kty":"oct","k":"c2hvcnQ"}`:                "the secret has 5 bytes",
		"jwks_url = https://a\nauth_oauth2.algorithms.1 = none":       `"none" is not one of`,
	} {
		c, _ := providers.Load(t, "auth_oauth2.resource_server_id = warren\nauth_oauth2."+line)
		if _, err := Open(c.Backends.OAuth, new(auth.Providers)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", line, err, want)
		}
	}
}

// question parses "VHOST", "OP VHOST NAME" or "OP VHOST NAME KEY".
func question(text string) auth.Question {
	switch f := strings.Fields(text); len(f) {
	case 1:
		return auth.Question{Kind: auth.Vhost, Vhost: f[0]}
	case 3:
		return auth.Question{Kind: auth.Queue, Op: operations[f[0]], Vhost: f[1], Name: f[2]}
	default:
		return auth.Question{Kind: auth.Topic, Op: operations[f[0]], Vhost: f[1], Name: f[2], Key: f[3]}
	}
}

func TestScopes(t *testing.T) {
	b := open(t, `auth_oauth2.additional_scopes_key = roles realm_access.roles https://id.test/roles
auth_oauth2.resource_server_type = broker
auth_oauth2.scope_aliases.clerk = warren.read:shop/* warren.write:shop/orders
auth_oauth2.scope_aliases.1.alias = api://boss
auth_oauth2.scope_aliases.1.scope = warren.configure:*/*`)
	scope := func(text string) with { return with{"scope": text} }
	details := func(kind, location string, actions ...string) with {
		return with{"authorization_details": []with{{"type": kind, "locations": location, "actions": actions}}}
	}
	for _, tt := range []struct {
		claims     with
		allow, not string // questions, separated by commas
	}{
		{scope("warren.read:sh*p/in*"), "shop, sh/p, read shop in, read shop in.1",
			"lab, write shop in, read shop bin"},
		{scope("warren.read:%2F/a%2Ab"), "/, read / a*b", "%2F, read / axb"},
		{scope("warren.read:* warren.READ:*/* read:*/* warren.read:*/*/*/* warren.read:%/* warren.tag:a"), "", "shop"},
		{scope("warren.write:*/*"), "write v x", "write v x k"},
		{scope("warren.write:*/x/a.* warren.read:*/x/b"), "write v x a.1, read v x b", "write v x b, write v y a.1"},
		{scope("warren.write:*/*/{vhost}.{sub}.*"), "write v x v.app.1", "write v x w.app.1, write v x v.ada.1"},
		{with{"scope": "warren.write:*/*/{sub}", "sub": "*"}, "write v x *", "write v x k"},
		{with{"scope": []any{7, "warren.read:*/*"}}, "v", ""},
		{with{"scope": "warren.read:a/*", "roles": "clerk"}, "a, write shop orders", "write shop other"},
		{with{"roles": []string{"api://boss"}}, "configure v q", "read v q"},
		{with{"roles": with{"warren": "read:a/*", "other": "read:b/*"}}, "a", "b"},
		{with{"realm_access": with{"roles": []string{"clerk"}}}, "shop", ""},
		{with{"https://id.test/roles": "clerk"}, "shop", ""},
		{with{"authorization": with{"permissions": []with{{"scopes": []string{"warren.read:a/*"}}}}}, "a", "b"},
		{details("broker", "cluster:war*/vhost:a/queue:q*", "read"), "read a q1", "b, read a r, write a q1"},
		{details("broker", "cluster:warren/exchange:x/routing-key:k", "write"), "write v x k", "write v x l"},
		{details("broker", "cluster:other", "read"), "", "v"},
		{details("broker", "vhost:v", "read"), "", "v"},
		{details("other", "cluster:warren", "read"), "", "v"},
	} {
		a, v := b.Login(t.Context(), auth.Credentials{Password: providers.Sign(k1, tt.claims)})
		if a == nil {
			t.Fatal(v)
		}
		for want, questions := range map[auth.Outcome]string{auth.Allowed: tt.allow, auth.Denied: tt.not} {
			for _, text := range strings.FieldsFunc(questions, func(r rune) bool { return r == ',' }) {
				q := question(text)
				if v := a.Rights.Check(t.Context(), q); v.Outcome != want {
					t.Errorf("%v: %s is %s: %s", tt.claims, q, v.Outcome, v.Reason)
				}
				if want == auth.Denied && q.Kind == auth.Topic && a.AllKeys {
					t.Errorf("%v: %s would not be checked", tt.claims, q)
				}
			}
		}
	}
}

func TestMissingScopeIsNamed(t *testing.T) {
	a, _ := open(t, "").Login(t.Context(), auth.Credentials{
		Password: providers.Sign(k1, with{"scope": "openid warren.write:*/* warren.write:v/x/{vhost}.*"})})
	const want = "the token lacks a scope such as warren.write:%2F/x/k; it has warren.write:*/* " +
		"warren.write:v/x/{vhost}.*; these mean nothing here: 'openid'"
	if v := a.Rights.Check(t.Context(), question("write / x k")); v.Reason != want {
		t.Errorf("got %s\nwant %s", v.Reason, want)
	}
	q := question("write v x v.1")
	if n := testing.AllocsPerRun(10, func() { a.Rights.Check(t.Context(), q) }); n != 0 {
		t.Errorf("%v allocations for a key that is allowed", n)
	}
}

// A publisher serves a key set without a network, which synctest's clock needs.
type publisher struct {
	mu        sync.Mutex
	keys      []string // nil: it is down
	downloads int
}

func (p *publisher) RoundTrip(*http.Request) (*http.Response, error) {
	time.Sleep(time.Second)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.downloads++
	if p.keys == nil {
		return nil, errors.New("down")
	}
	w := httptest.NewRecorder()
	w.WriteString(`{"keys":[` + strings.Join(p.keys, ",") + "]}")
	return w.Result(), nil
}

// publish replaces the keys, and returns the number of downloads since the last call.
func (p *publisher) publish(keys ...string) (downloads int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys, downloads, p.downloads = keys, p.downloads, 0
	return downloads
}

func TestRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, p := open(t, "auth_oauth2.jwks_url = https://id.test/keys"), new(publisher)
		b.servers[0].issuer.client.Transport = p
		want := func(when string, key jose.JSONWebKey, outcome string) {
			t.Helper()
			if got := login(t, b, providers.Sign(key, nil)); !strings.HasPrefix(got, outcome) {
				t.Errorf("%s, key %s: %s, want %s", when, key.KeyID, got, outcome)
			}
		}
		k3, enc := providers.NewKey("k3"), providers.NewKey("enc")
		secret := jose.JSONWebKey{Key: []byte(strings.Repeat("s", 32)), KeyID: "s", Algorithm: "HS256"}
		enc.Use = "enc"
		p.publish(`{"kty":"future"}`, jwk(k2.Public()), jwk(enc.Public()), jwk(secret))
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() { want("at first", k2, "as app") })
		}
		all.Wait()
		want("after a download", k1, "as app") // from the settings
		if n := p.publish(jwk(k2.Public()), jwk(k3.Public()), jwk(enc.Public()), jwk(secret)); n != 1 {
			t.Errorf("%d downloads for logins that came together", n)
		}
		want("right after a rotation", k3, "as app")
		want("a key for encryption", enc, "denied")
		want("a published secret", secret, "denied")

		p.publish(jwk(k2.Public()), jwk(k3.Public()))
		for range 60 {
			all.Go(func() { want("unknown", providers.NewKey(rand.Text()), "denied") })
			time.Sleep(time.Second)
		}
		all.Wait()
		if n := p.publish(); n > 7 {
			t.Errorf("%d downloads in a minute of unknown keys", n)
		}
		time.Sleep(2 * refreshEvery)
		want("while the issuer is down", k2, "as app")
		want("while the issuer is down", enc, "failed")
		p.publish(jwk(k3.Public()))
		time.Sleep(2 * refreshEvery)
		want("withdrawn", k2, "denied")
		b.Close()
		time.Sleep(time.Minute) // for a download that has begun
	})
}

// TestKeysNeedTLS checks that a key set is not taken from an address without TLS, where anybody could replace it.
func TestKeysNeedTLS(t *testing.T) {
	keys := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"keys":[`+jwk(k2.Public())+"]}")
	})
	plain, secured := httptest.NewServer(keys), httptest.NewTLSServer(keys)
	defer plain.Close()
	defer secured.Close()
	for to, want := range map[string]string{secured.URL: "as app", plain.URL: "without TLS"} {
		moved := httptest.NewTLSServer(http.RedirectHandler(to, http.StatusFound))
		defer moved.Close()
		b := open(t, "auth_oauth2.https.verify = verify_none\nauth_oauth2.jwks_url = "+moved.URL)
		b.servers[0].issuer.client.Timeout = 0
		if got := login(t, b, providers.Sign(k2, nil)); !strings.Contains(got, want) {
			t.Errorf("redirected to %s: %s, want %s", to, got, want)
		}
	}
}

// TestIssuerWithAnotherName has a provider that calls itself by another name than its address, and has no TLS.
func TestIssuerWithAnotherName(t *testing.T) {
	const name = "https://sso.example.org/realms/shop"
	var discoveries atomic.Int32
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/keys" {
			io.WriteString(w, `{"keys":[`+jwk(k2.Public())+"]}")
			return
		}
		discoveries.Add(1)
		json.NewEncoder(w).Encode(metadata{Issuer: name, KeysURL: "http://" + r.Host + "/keys"})
	}))
	defer provider.Close()
	for _, tt := range []struct {
		settings string
		key      jose.JSONWebKey
	}{
		{"", k2},
		{"auth_oauth2.jwks_url = " + provider.URL + "/keys", k2},
		{"", k1}, // from signing_keys
	} {
		discoveries.Store(0)
		began := time.Now()
		b := open(t, "warren.oauth_allow_http = true\nauth_oauth2.issuer = "+provider.URL+"\n"+tt.settings)
		b.servers[0].issuer.client.Timeout = 0
		for iss, want := range map[string]string{name: "as app", "https://other": "denied", "": "denied"} {
			for range 3 {
				if got := login(t, b, providers.Sign(tt.key, with{"iss": iss})); !strings.HasPrefix(got, want) {
					t.Errorf("%q, key %s, iss %q: %s, want %s", tt.settings, tt.key.KeyID, iss, got, want)
				}
			}
		}
		if n := discoveries.Load(); n > 3+2*int32(time.Since(began)/downloadGap) {
			t.Errorf("%q: %d downloads of the metadata", tt.settings, n)
		}
	}
}

func FuzzGlob(f *testing.F) {
	f.Add("a*b*{vhost}*", "axbbv1", "v")
	f.Add("*a*a", "aaba", "")
	f.Fuzz(func(t *testing.T, pattern, text, vhost string) {
		g, ok := parseGlob(pattern, claims{})
		if !ok || len(pattern) > 100 || strings.ContainsFunc(text+vhost, func(r rune) bool { return r > 127 }) {
			return
		}
		source := "(?s)^"
		for _, e := range g {
			switch e {
			case anyText:
				source += ".*"
			case theVhost:
				source += regexp.QuoteMeta(vhost)
			default:
				source += regexp.QuoteMeta(string(rune(e)))
			}
		}
		if got := g.match(text, vhost); got != regexp.MustCompile(source+"$").MatchString(text) {
			t.Errorf("%q on %q: %v", pattern, text, got)
		}
	})
}
