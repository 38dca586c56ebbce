package logins

import (
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/providers"
)

const tokensFirst = "auth_backends.1 = oauth2\nauth_backends.2 = internal\n"

func TestTokens(t *testing.T) {
	t.Parallel()
	i := providers.StartIssuer(t)
	b := start(t, tokensFirst+i.Settings())
	var made []string
	token := func(claims providers.Claims) string {
		made = append(made, i.Token(claims))
		return made[len(made)-1]
	}
	scope := func(s string) string { return token(providers.Claims{"scope": s}) }

	c := b.connect("", scope("warren.configure:%2F/a*"))
	b.want(declare(c, "a1")+declare(c, "b1"), "<done>403")
	b.must(c.UpdateSecret(scope("warren.configure:%2F/b*"), "renewed"))
	b.want(declare(c, "b1")+declare(c, "a1"), "<done>403")
	b.want(b.log("warren"), "the token lacks a scope such as warren.configure:%2F/a1; it has warren.configure:%2F/b*")
	const all = "warren.configure:*/*"
	for why, next := range map[string]string{
		"the password is not a token":       "something",
		"the token expired at":              token(providers.Claims{"scope": all, "exp": 1}),
		"the new secret is for user 'eve'":  token(providers.Claims{"scope": all, "sub": "eve"}),
		"a scope such as warren.read:%2F/*": scope("warren.configure:other/*"),
	} {
		b.want(outcome(b.connect("", scope(all)).UpdateSecret(next, "")),
			"530 NOT_ALLOWED - New secret was refused by one of the backends")
		b.want(b.log("warren"), why)
	}
	expired := token(providers.Claims{"exp": 1})
	_, err := b.dial(expired, expired)
	b.want(outcome(err), refusedLogin)

	admin := scope("warren.tag:administrator")
	b.want(b.call(nil, bearer(admin), "GET whoami"), `"name":"app"`)
	b.want(b.call(nil, password("anybody", admin), "GET whoami"), `"name":"app"`)
	b.want(b.call(nil, bearer(expired), "GET whoami"), `401 {"error":"not_authorized","reason":"Not_Authorized"}`)
	b.want(b.call(nil, bearer("guest"), "GET whoami"), "401")
	b.want(b.call(nil, bearer(scope(all)), "GET whoami"), "Not management user")
	b.want(b.call(nil, bearer(admin), `PUT users/u {"password":"unlogged","tags":"monitoring"}`), "201")
	b.want(b.call(nil, bearer(scope("warren.tag:management")), "DELETE users/u"), "401")
	b.want(b.log("audit"), `audit: done action="PUT /api/users/u" user=app`, `backend=oauth2`,
		`user.tags.set name=\"u\" tags=[\"monitoring\"]`, `audit: refused action="DELETE /api/users/u" user=app`)
	b.keeps(append(made, "unlogged")...)
}

// streamLogin sends a SaslAuthenticate of the stream protocol.
func streamLogin(c net.Conn, token string) {
	streamSend(c, wire.SaslAuthenticate, binary.BigEndian.AppendUint32([]byte("\x00\x05PLAIN"), uint32(len(token)+2)),
		[]byte("\x00\x00"+token))
}

func streamSend(c net.Conn, key wire.Key, parts ...[]byte) {
	frame := append(binary.BigEndian.AppendUint16(nil, uint16(key)), 0, 1, 0, 0, 0, 1) // version, correlation
	for _, p := range parts {
		frame = append(frame, p...)
	}
	c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
}

// TestTokensEnd renews tokens by ones that end soon, so that no login has to be quick.
func TestTokensEnd(t *testing.T) {
	t.Parallel()
	i := providers.StartIssuer(t)
	b := start(t, tokensFirst+i.Settings())
	lasting := func(d time.Duration) string {
		return i.Token(providers.Claims{"scope": "warren.read:*/*", "exp": time.Now().Add(d).Unix()})
	}
	for life := 2 * time.Second; ; life *= 2 { // on a busy machine the token may end on its way
		c := b.connect("", lasting(time.Hour))
		closed := c.NotifyClose(make(chan *amqp.Error, 1))
		s, err := net.Dial("tcp", b.stream)
		b.must(err)
		defer s.Close()
		s.SetDeadline(time.Now().Add(3 * time.Minute))
		streamSend(s, wire.PeerProperties, []byte{0, 0, 0, 0})
		streamSend(s, wire.SaslHandshake)
		streamLogin(s, lasting(time.Hour))
		streamSend(s, wire.Open, []byte("\x00\x01/"))
		streamLogin(s, lasting(life))
		c.UpdateSecret(lasting(life), "")
		io.Copy(io.Discard, s) // until the broker closes the socket
		why, log := outcome(<-closed), b.log("warren")
		if !strings.Contains(log, "the token expired at") {
			b.want(why, "320 CONNECTION_FORCED - token expired")
			b.want(log, `forced close of a stream connection`, `reason="token expired"`)
			return
		}
		os.Truncate(filepath.Join(b.dir, "warren.log"), 0)
	}
}

// TestFollowedLogEnds checks that a request without an end of its own does not outlive its token.
func TestFollowedLogEnds(t *testing.T) {
	t.Parallel()
	i := providers.StartIssuer(t)
	b := start(t, tokensFirst+i.Settings())
	for life := 2 * time.Second; ; life *= 2 { // on a busy machine the token may end on its way
		token := i.Token(providers.Claims{"scope": "warren.tag:administrator", "exp": time.Now().Add(life).Unix()})
		r, err := http.NewRequest(http.MethodGet, b.url+"/api/warren/log?follow=true", nil)
		b.must(err)
		bearer(token)(r)
		answer, err := (&http.Client{Timeout: life + time.Minute}).Do(r)
		b.must(err)
		_, err = io.Copy(io.Discard, answer.Body)
		answer.Body.Close()
		b.must(err)
		if answer.StatusCode != http.StatusUnauthorized {
			b.want(answer.Status, "200")
			return
		}
	}
}

// browser returns a client with cookies that trusts the issuer.
func browser(t *testing.T) *http.Client {
	jar, _ := cookiejar.New(nil)
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Jar: jar, Transport: transport}
}

// visit follows the redirections from an address, and returns where they end.
func (b *broker) visit(c *http.Client, address string) string {
	b.t.Helper()
	answer, err := c.Get(address)
	b.must(err)
	defer answer.Body.Close()
	io.Copy(io.Discard, answer.Body)
	return strings.TrimPrefix(answer.Request.URL.String(), b.url)
}

const signOn = "management.oauth_enabled = true\nmanagement.oauth_client_id = ui\n"

func TestSignOn(t *testing.T) {
	t.Parallel()
	i := providers.StartIssuer(t)
	b := start(t, tokensFirst+i.Settings()+signOn+"management.oauth_client_secret = unlogged\n")
	begin := b.url + "/oauth/begin?server=warren&place=/queues"
	if got, want := b.call(nil, page, "GET auth"), `200 {"oauth_enabled":true,"oauth_resource_servers":{"warren":`+
		`{"id":"warren","label":"warren","oauth_provider_url":"`+i.URL+`"}},"oauth_disable_basic_auth":true,`+
		`"oauth_client_id":"ui","oauth_scopes":"openid profile"}`; strings.TrimSpace(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	for want, user := range map[string]providers.Claims{
		"user": nil, "tag": {"scope": "openid"}, "token": {"scope": "warren.tag:management", "aud": "account"},
	} {
		c := browser(t)
		i.SetUser(user, time.Hour)
		b.want(b.visit(c, begin), "/?refused="+want)
		b.want(b.call(c, page, "GET whoami"), "401")
	}

	// The token needs two cookies, and is always about to end.
	var padding string
	for range 200 {
		padding += rand.Text()
	}
	ada := func(tag string) providers.Claims {
		return providers.Claims{"sub": "ada", "scope": "warren.tag:" + tag, "padding": padding}
	}
	i.SetUser(ada("management"), 14*time.Second)
	c := browser(t)
	b.want(b.visit(c, begin), "/#/queues")
	b.want(b.call(c, func(*http.Request) {}, "GET whoami"), "401") // as from a page of another origin
	i.SetUser(ada("administrator"), time.Hour)
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() { b.want(b.call(c, page, "GET whoami"), `{"name":"ada","tags":["administrator"]`) })
	}
	all.Wait()
	b.want(b.call(c, page, "POST session"), "400")

	home, _ := url.Parse(b.url)
	copied := browser(t)
	copied.Jar.SetCookies(home, c.Jar.Cookies(home))
	b.want(b.call(copied, page, "GET whoami"), "200")
	_, next, _ := strings.Cut(b.call(c, page, "DELETE session"), `"next":"`)
	next, _, _ = strings.Cut(strings.ReplaceAll(next, `\u0026`, "&"), `"`)
	if b.visit(c, next) != "/" || i.Logouts() != 1 || len(c.Jar.Cookies(home)) > 0 {
		t.Errorf("after %.60s: %d logouts, cookies %v", next, i.Logouts(), c.Jar.Cookies(home))
	}
	b.want(b.call(copied, page, "GET whoami"), "401")

	// A code is only for the browser that has begun the login.
	stopped := browser(t)
	stopped.CheckRedirect = func(_ *http.Request, before []*http.Request) error {
		if len(before) > 1 {
			return http.ErrUseLastResponse
		}
		return nil
	}
	answer, err := stopped.Get(begin)
	b.must(err)
	answer.Body.Close()
	b.want(b.visit(browser(t), answer.Header.Get("Location")), "/?refused=attempt")
	answer, err = c.PostForm(b.url+"/login", url.Values{"access_token": {i.Token(ada("management"))}})
	b.must(err)
	answer.Body.Close()
	b.want(answer.Request.URL.RawQuery, "refused=attempt")
	b.want(b.log("audit"), `action="web login" user=ada`)
	b.keeps("unlogged")
}

// TestRefreshRefused checks that a failed refresh leaves the cookie alone, which another node may just have renewed.
func TestRefreshRefused(t *testing.T) {
	t.Parallel()
	i := providers.StartIssuer(t)
	b := start(t, tokensFirst+i.Settings()+signOn)
	home, _ := url.Parse(b.url)
	for said, next := range map[string]providers.Claims{
		"token of a web session not refreshed user=ada":     nil,
		"refreshed token of a web session refused user=ada": {"aud": "account"},
	} {
		c := browser(t)
		i.SetUser(providers.Claims{"sub": "ada", "scope": "warren.tag:management"}, 14*time.Second)
		b.until("/#/queues", func() string { return b.visit(c, b.url+"/oauth/begin?server=warren&place=/queues") })
		before := fmt.Sprint(c.Jar.Cookies(home))
		i.SetUser(next, time.Hour)
		b.call(c, page, "GET whoami")
		b.want(b.log("warren"), said)
		if fmt.Sprint(c.Jar.Cookies(home)) != before {
			t.Errorf("%s: the cookie was replaced", said)
		}
	}
}

func TestProviderBeginsSignOn(t *testing.T) {
	t.Parallel()
	i := providers.StartIssuer(t)
	b := start(t, tokensFirst+i.Settings()+signOn+
		"management.oauth_initiated_logon_type = idp_initiated\nmanagement.oauth_disable_basic_auth = true\n")
	c := browser(t)
	token := i.Token(providers.Claims{"scope": "warren.tag:management"})
	b.read(c.PostForm(b.url+"/login", url.Values{"access_token": {token}}))
	b.want(b.call(c, page, "GET whoami"), `"name":"app"`)
	b.want(b.call(nil, guest, "GET whoami"), "401")
	b.connect("guest", "guest")
}

// allowAll returns the URL of an HTTP service that refuses nothing.
func allowAll(t *testing.T) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "allow") }))
	t.Cleanup(s.Close)
	return s.URL
}

func TestSecurity(t *testing.T) {
	t.Parallel()
	b := start(t, `auth_backends.1 = internal
auth_backends.2 = ldap
auth_backends.3 = http
auth_backends.4 = oauth2
loopback_users = none
listeners.tcp.open = 0
management.cors.allow_origins.1 = *
ssl_options.ciphers.1 = ECDHE-RSA-AES128-SHA
ssl_options.ciphers.2 = ECDHE-RSA-AES128-GCM-SHA256
auth_ldap.servers.1 = ldap.test
auth_http.http_method = get
auth_http.topic_path = http://auth.test/topic
auth_oauth2.resource_server_id = warren
auth_oauth2.jwks_url = https://id.test
auth_oauth2.https.verify = verify_none
auth_oauth2.verify_aud = false
warren.oauth_allow_http = true
`)
	got := b.call(nil, guest, "GET warren/security?days=40000&columns=severity,finding")
	b.want(got, "user 'guest' has a well-known password, and may log in from anywhere", "takes passwords without TLS",
		"expires on 2100-", "the weak TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", "passwords go to the directory without TLS",
		"everybody in the directory may do everything", "from the HTTP service without TLS",
		"passwords are in the URLs",
		"auth_oauth2.https accepts any certificate", "tokens that are meant for other services",
		"pages of every origin", "keys may be downloaded without TLS")
	if n := strings.Count(got, `"warning"`); n != 12+strings.Count(got, "without credentials") {
		t.Errorf("%d warnings, want 12 and those for anonymous logins: %s", n, got)
	}

	split := start(t, `auth_backends.1.authn = internal
auth_backends.1.authz = http
auth_http.user_path = `+allowAll(t)+`
auth_http.ssl_options.sni = disable
log.audit.level = error
`)
	split.want(split.call(nil, guest, `PUT users/old {"password_hash":"c2FsdNx76ggKI4dTMW+A9Ya+WjY=","tags":"",`+
		`"hashing_algorithm":"rabbit_password_hashing_md5"}`), "201")
	split.want(split.call(nil, guest, "GET warren/security"), "user 'guest' has a well-known password, for logins from",
		"user 'old' is hashed with MD5", "accepts a certificate for any name", "turns the audit log off")

	closed := start(t, "default_user = admin\ndefault_pass = not well known\n")
	closed.want(closed.call(nil, password("admin", "not well known"), "GET warren/security"), "200 []")
}
