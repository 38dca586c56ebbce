package providers

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// Claims are a token's payload.
type Claims = map[string]any

// An Issuer is an OpenID provider for the resource server warren and the client ui. It logs in one user without asking.
type Issuer struct {
	URL string
	key jose.JSONWebKey

	mu       sync.Mutex            // guards the fields below
	user     Claims                // see SetUser
	lifetime time.Duration         // of that user's tokens
	codes    map[string]url.Values // the requests of logins that have begun
	refresh  map[string]bool       // the refresh tokens that were not used yet
	logouts  int
	prompts  int
}

// NewKey returns a private key for signatures.
func NewKey(kid string) jose.JSONWebKey {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // never fails
	return jose.JSONWebKey{Key: key, KeyID: kid, Algorithm: string(jose.ES256), Use: "sig"}
}

// Sign returns a token for the user app and the audience warren, valid for an hour. claims are added; nil removes one.
func Sign(key jose.JSONWebKey, claims Claims) string {
	all := Claims{"sub": "app", "aud": "warren", "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(all, claims)
	maps.DeleteFunc(all, func(_ string, v any) bool { return v == nil })
	payload, _ := json.Marshal(all)
	options := new(jose.SignerOptions)
	if key.KeyID != "" {
		options.WithHeader("kid", key.KeyID)
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(key.Algorithm), Key: key.Key},
		options)
	if err != nil {
		panic(err)
	}
	signed, err := signer.Sign(payload)
	if err != nil {
		panic(err)
	}
	token, _ := signed.CompactSerialize()
	return token
}

// StartIssuer starts an Issuer with the certificate in testdata/tls.
func StartIssuer(t testing.TB) *Issuer {
	t.Helper()
	i := &Issuer{key: NewKey("k1"), codes: map[string]url.Values{}, refresh: map[string]bool{}}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, Claims{"issuer": i.URL, "jwks_uri": i.URL + "/keys", "authorization_endpoint": i.URL + "/authorize",
			"token_endpoint": i.URL + "/token", "end_session_endpoint": i.URL + "/logout"})
	})
	mux.HandleFunc("GET /keys", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, jose.JSONWebKeySet{Keys: []jose.JSONWebKey{i.key.Public()}})
	})
	mux.HandleFunc("GET /authorize", i.authorize)
	mux.HandleFunc("POST /token", i.token)
	mux.HandleFunc("GET /logout", func(w http.ResponseWriter, r *http.Request) {
		i.mu.Lock()
		defer i.mu.Unlock()
		if r.FormValue("id_token_hint") != "" {
			i.logouts++
		}
		http.Redirect(w, r, r.FormValue("post_logout_redirect_uri"), http.StatusFound)
	})
	cert, err := tls.LoadX509KeyPair(Certificate("server_cert.pem"), Certificate("server_key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(mux)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
	server.StartTLS()
	t.Cleanup(server.Close)
	i.URL = server.URL
	return i
}

func answer(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(v)
}

// Settings returns the lines of a rabbitmq.conf with which a broker takes the issuer's tokens.
func (i *Issuer) Settings() string {
	return "auth_oauth2.resource_server_id = warren\nauth_oauth2.issuer = " + i.URL +
		"\nauth_oauth2.https.cacertfile = " + Certificate("ca_cert.pem") + "\n"
}

// Token is Sign with the issuer's key and name.
func (i *Issuer) Token(claims Claims) string {
	all := Claims{"iss": i.URL}
	maps.Copy(all, claims)
	return Sign(i.key, all)
}

// SetUser sets the claims of the user who logs in, and the life of the tokens; nil refuses logins and refreshes.
func (i *Issuer) SetUser(claims Claims, lifetime time.Duration) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.user, i.lifetime = claims, lifetime
}

// Logouts returns the number of logouts that named their user.
func (i *Issuer) Logouts() int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.logouts
}

// Prompts returns the number of logins at which the client wanted the user to be asked, even if logged in.
func (i *Issuer) Prompts() int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.prompts
}

func (i *Issuer) authorize(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	defer i.mu.Unlock()
	q, code := r.URL.Query(), rand.Text()
	back := url.Values{"state": {q.Get("state")}, "iss": {i.URL}}
	if q.Get("prompt") == "login" {
		i.prompts++
	}
	if i.user == nil || q.Get("client_id") != "ui" || q.Get("response_type") != "code" {
		back.Set("error", "access_denied")
	} else {
		i.codes[code] = q
		back.Set("code", code)
	}
	http.Redirect(w, r, q.Get("redirect_uri")+"?"+back.Encode(), http.StatusFound)
}

// token takes each code and each refresh token once, as the strictest providers do.
func (i *Issuer) token(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	defer i.mu.Unlock()
	begun, verifier := i.codes[r.FormValue("code")], sha256.Sum256([]byte(r.FormValue("code_verifier")))
	granted := i.refresh[r.FormValue("refresh_token")] || begun.Get("redirect_uri") == r.FormValue("redirect_uri") &&
		begun.Get("code_challenge") == base64.RawURLEncoding.EncodeToString(verifier[:])
	delete(i.codes, r.FormValue("code"))
	delete(i.refresh, r.FormValue("refresh_token"))
	if !granted || i.user == nil {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusBadRequest)
		answer(w, Claims{"error": "invalid_grant"})
		return
	}
	claims, refresh := maps.Clone(i.user), rand.Text()
	claims["exp"], i.refresh[refresh] = time.Now().Add(i.lifetime).Unix(), true
	answer(w, Claims{"token_type": "Bearer", "access_token": i.Token(claims), "refresh_token": refresh,
		"id_token": i.Token(Claims{"aud": "ui"})})
}
