package mgmt_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// TestLogoutInCluster checks that a log-out applies to all nodes of a cluster, including one that was down, and ends no
// other login.
func TestLogoutInCluster(t *testing.T) { bubble.Run(t, testLogoutInCluster) }

func testLogoutInCluster(t *testing.T) {
	hosts := three(t)
	login := func(h *host) http.Header {
		a := send(t, h.url, "guest", "POST", "/api/session", "", http.Header{"Warren-Page": {"1"}})
		cookie, _, _ := strings.Cut(a.header.Get("Set-Cookie"), ";")
		return http.Header{"Cookie": {cookie}, "Warren-Page": {"1"}}
	}
	first, second := login(hosts[0]), login(hosts[1])
	check := func(h *host, cookie http.Header, want int) {
		t.Helper()
		wait.UntilNil(t, "the expected response", func() error { // a node that has just started may not be ready yet
			if a := send(t, h.url, "", "GET", "/api/whoami", "", cookie); a.status != want {
				return fmt.Errorf("%s: %d %s, want %d", h.url, a.status, a.body, want)
			}
			return nil
		})
	}
	for _, h := range hosts {
		check(h, first, 200)
	}
	if err := hosts[2].node.StopApp(); err != nil {
		t.Fatal(err)
	}
	if a := send(t, hosts[1].url, "", "DELETE", "/api/session", "", first); a.status != 204 {
		t.Fatalf("logging out: %d %s", a.status, a.body)
	}
	if err := hosts[2].node.StartApp(); err != nil {
		t.Fatal(err)
	}
	for _, h := range hosts {
		check(h, first, 401)
		check(h, second, 200)
	}
}

// TestSession checks that a login to the web pages is a cookie that only these pages can use, and that is valid until
// the password changes, even after a restart of the broker.
func TestSession(t *testing.T) { bubble.Run(t, testSession) }

func testSession(t *testing.T) {
	dir := t.TempDir()
	again := func(c *config.Config) { c.DataDir = dir }
	h := start(t, again)
	h.must(201, "PUT", "/api/users/ann", `{"password":"ann","tags":"management"}`)
	h.must(201, "PUT", "/api/users/bob", `{"password":"bob","tags":"administrator"}`)

	page := http.Header{"Warren-Page": {"1"}}
	a := send(t, h.url, "", "POST", "/api/session", "", page)
	if a.status != 401 || a.header.Get("WWW-Authenticate") != "" {
		t.Errorf("without a password: %d, and the browser is told to ask for one: %q",
			a.status, a.header.Get("WWW-Authenticate"))
	}
	a = send(t, h.url, "ann", "POST", "/api/session", "", page)
	set := a.header.Get("Set-Cookie")
	for _, want := range []string{"HttpOnly", "SameSite=Strict", "Path=/"} {
		if a.status != 200 || !strings.Contains(set, want) {
			t.Fatalf("%d %s sets the cookie %q, want %s", a.status, a.body, set, want)
		}
	}
	cookie, _, _ := strings.Cut(set, ";")
	misuseCookie(t, h, cookie)

	h.node.Close()
	h = start(t, again)
	whoami := func() int { return send(t, h.url, "", "GET", "/api/whoami", "", fromPage(cookie)).status }
	if got := whoami(); got != 200 {
		t.Errorf("after a restart: %d", got)
	}
	second, _, _ := strings.Cut(send(t, h.url, "ann", "POST", "/api/session", "", page).header.Get("Set-Cookie"), ";")
	if a := send(t, h.url, "", "DELETE", "/api/session", "", fromPage(second)); a.status != 204 {
		t.Errorf("logging out: %d %s", a.status, a.body)
	}
	if a := send(t, h.url, "", "GET", "/api/whoami", "", fromPage(second)); a.status != 401 {
		t.Errorf("after logging out: %d", a.status)
	}
	if got := whoami(); got != 200 {
		t.Errorf("after another session was ended: %d", got)
	}
	h.node.Close()
	h = start(t, again)
	if a := send(t, h.url, "", "GET", "/api/whoami", "", fromPage(second)); a.status != 401 {
		t.Errorf("after logging out and a restart: %d", a.status)
	}
	for _, path := range []string{"/api/definitions", "/api/global-parameters"} {
		if all := h.must(200, "GET", path, ""); strings.Contains(fmt.Sprint(all), "logout") {
			t.Errorf("%s shows a log-out: %v", path, all)
		}
	}
	h.must(204, "PUT", "/api/users/ann", `{"password":"new","tags":"management"}`)
	if got := whoami(); got != 401 {
		t.Errorf("with a new password: %d", got)
	}
}

// fromPage returns the header of a web page's request with a cookie, and more pairs of name and value.
func fromPage(cookie string, more ...string) http.Header {
	head := http.Header{"Cookie": {cookie}, "Warren-Page": {"1"}}
	for i := 0; i < len(more); i += 2 {
		head.Set(more[i], more[i+1])
	}
	return head
}

// misuseCookie checks that a cookie is refused if it was changed, or does not come from the web pages.
func misuseCookie(t *testing.T, h *host, cookie string) {
	name, token, _ := strings.Cut(cookie, "=")
	changed := []byte(token)
	changed[30] = 'A'
	if token[30] == 'A' {
		changed[30] = 'B'
	}
	for _, tt := range []struct {
		what   string
		head   http.Header
		status int
	}{
		{"the cookie", fromPage(cookie), 200},
		{"the cookie, from no page of ours", http.Header{"Cookie": {cookie}}, 401},
		{"the cookie, from another site",
			fromPage(cookie, "Origin", "https://evil.example.com", "Sec-Fetch-Site", "cross-site"), 403},
		{"the cookie, and the rest of a longer one", fromPage(cookie + "; " + name + "-1=rest"), 200},
		{"a changed cookie", fromPage(name + "=" + string(changed)), 401},
		{"a part of the cookie", fromPage(cookie[:len(cookie)-4]), 401},
		{"no token", fromPage(name + "=x"), 401},
	} {
		method, path := "GET", "/api/whoami"
		if tt.status == 403 {
			method, path = "PUT", "/api/queues/%2F/q"
		}
		if a := send(t, h.url, "", method, path, "", tt.head); a.status != tt.status {
			t.Errorf("%s: %d %s, want %d", tt.what, a.status, a.body, tt.status)
		}
	}
}

// TestLoginByForm checks that a login by form works as with RabbitMQ's pages, and that Warren's pages accept its
// cookie.
func TestLoginByForm(t *testing.T) { bubble.Run(t, testLoginByForm) }

func testLoginByForm(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/users/none", `{"password":"none","tags":""}`)
	form := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	for _, tt := range []struct {
		body   string
		status int
	}{
		{"username=guest&password=wrong", 401},
		{"username=none&password=none", 401},
		{"", 401},
		{"username=guest&password=guest", 200},
	} {
		a := send(t, h.url, "", "POST", "/api/login", tt.body, form)
		if a.status != tt.status || a.header.Get("WWW-Authenticate") != "" {
			t.Errorf("%s: %d %s, want %d; a browser is told to ask: %q",
				tt.body, a.status, a.body, tt.status, a.header.Get("WWW-Authenticate"))
		}
		if tt.status != 200 {
			continue
		}
		cookie, _, _ := strings.Cut(a.header.Get("Set-Cookie"), ";")
		who := send(t, h.url, "", "GET", "/api/whoami", "", http.Header{"Cookie": {cookie}, "Warren-Page": {"1"}})
		if a.body != `"ok"` || !strings.Contains(who.body, `"guest"`) {
			t.Errorf("it answers %s, and the cookie is for %s", a.body, who.body)
		}
	}
}
