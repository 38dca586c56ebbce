package mgmt_test

import (
	"bytes"
	"fmt"
	"io"
	"mime/multipart"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
)

// TestRefusals checks that invalid requests are refused with the right status and a reason, and change nothing.
func TestRefusals(t *testing.T) { bubble.Run(t, testRefusals) }

func testRefusals(t *testing.T) {
	h := start(t, func(c *config.Config) { c.API.MaxBody = 5 << 20 })
	h.must(201, "PUT", "/api/vhosts/v", "")
	h.must(201, "PUT", "/api/queues/%2F/q", "{}")
	h.must(201, "PUT", "/api/queues/%2F/full", `{"arguments":{"x-max-length":0,"x-overflow":"reject-publish"}}`)
	h.must(201, "PUT", "/api/users/m", `{"password":"m","tags":"management"}`)
	h.must(201, "PUT", "/api/users/w", `{"password":"w","tags":"monitoring"}`)
	h.must(201, "PUT", "/api/vhosts/kept", "")
	h.must(204, "POST", "/api/vhosts/kept/deletion/protection", "")
	before := h.must(200, "GET", "/api/definitions", "").body

	big := strings.Repeat(" ", 10<<20) + "{}"
	deep := `{"arguments":` + strings.Repeat(`{"a":`, 100) + "1" + strings.Repeat("}", 101)
	for _, tt := range []struct {
		name, user, method, path, body string
		status                         int
		reason                         string // part of the reason
	}{
		{"no JSON", "guest", "PUT", "/api/queues/%2F/x", `{"durable"`, 400, "not_json"},
		{"two values", "guest", "PUT", "/api/queues/%2F/x", `{} {}`, 400, "not_json"},
		{"an array", "guest", "PUT", "/api/policies/%2F/x", `[]`, 400, "not_json"},
		{"10 MB", "guest", "PUT", "/api/queues/%2F/x", big, 413, "larger than 1048576 bytes"},
		{"10 MB of definitions", "guest", "POST", "/api/definitions", big,
			413, "larger than 5242880 bytes; the setting management.http.max_body_size allows more"},
		{"deep arguments", "guest", "PUT", "/api/queues/%2F/x", deep, 400, "deeper than"},
		{"null in arguments", "guest", "PUT", "/api/queues/%2F/x", `{"arguments":{"a":null}}`, 400, "null"},
		{"a wrong type", "guest", "PUT", "/api/queues/%2F/x", `{"durable":1}`, 400, "durable"},
		{"an argument that cannot be", "guest", "PUT", "/api/queues/%2F/x",
			`{"arguments":{"x-message-ttl":-1}}`, 400, "x-message-ttl"},
		{"an unknown policy key", "guest", "PUT", "/api/policies/%2F/x",
			`{"pattern":".","definition":{"no-such":1}}`, 400, "not recognised"},
		{"a policy's bad expression", "guest", "PUT", "/api/policies/%2F/x",
			`{"pattern":"(","definition":{"max-length":1}}`, 400, "pattern"},
		{"a permission's bad expression", "guest", "PUT", "/api/permissions/%2F/m",
			`{"configure":"(","write":"","read":""}`, 400, "("},
		{"an unknown limit", "guest", "PUT", "/api/vhost-limits/v/nope", `{"value":1}`, 400, "nope"},
		{"an unknown component", "guest", "PUT", "/api/parameters/nope/%2F/x", `{"value":{}}`, 400, "nope"},
		{"an unknown hash", "guest", "PUT", "/api/users/x",
			`{"password_hash":"AAAA","hashing_algorithm":"nope","tags":""}`, 400, "nope"},
		{"a hash that is none", "guest", "PUT", "/api/users/x", `{"password_hash":"AAAA","tags":""}`, 400, "bytes"},
		{"one user of two", "guest", "POST", "/api/users/bulk-delete", `{"users":["m","nobody"]}`, 400, "nobody"},
		{"definitions half right", "guest", "POST", "/api/definitions?strict=true",
			`{"vhosts":[{"name":"new"}],` +
				`"queues":[{"name":"a","vhost":"gone","durable":true,"auto_delete":false,"arguments":{}}]}`,
			400, "gone"},
		{"a message to no exchange", "guest", "POST", "/api/exchanges/%2F/nope/publish",
			`{}`, 404, "exchange_not_found"},
		{"a message to a full queue", "guest", "POST", "/api/exchanges/%2F/amq.default/publish",
			`{"routing_key":"full","properties":{},"payload":"","payload_encoding":"string"}`,
			400, "Check queue limits"},
		{"messages of no queue", "guest", "POST", "/api/queues/%2F/nope/get", `{}`, 404, "queue_not_found"},
		{"a vhost that is not there", "guest", "PUT", "/api/queues/nope/x", `{}`, 404, "vhost_not_found"},
		{"an operator policy of no vhost", "guest", "PUT", "/api/operator-policies/nope/x",
			`{"pattern":".","definition":{"max-length":1}}`, 404, "vhost_not_found"},
		{"the same, deleted", "guest", "DELETE", "/api/operator-policies/nope/x", "", 404, "Not Found"},
		{"its preview", "guest", "POST", "/api/warren/preview/operator-policies/nope/x",
			`{"pattern":".","definition":{}}`, 404, "vhost_not_found"},
		{"a queue of no vhost", "guest", "POST", "/api/queues/nope/q/actions",
			`{"action":"sync"}`, 404, "vhost_not_found"},
		{"its leader", "guest", "PUT", "/api/warren/leaders/nope/q", `{"node":"x"}`, 404, "vhost_not_found"},
		{"limits of no vhost", "guest", "PUT", "/api/vhost-limits/nope/max-queues",
			`{"value":1}`, 404, "vhost_not_found"},
		{"definitions of no vhost", "guest", "GET", "/api/definitions/nope", "", 404, "Not Found"},
		{"a tag that is missing", "m", "PUT", "/api/users/x",
			`{"password":"x","tags":"administrator"}`, 401, "Not administrator"},
		{"a vhost that is shut", "m", "DELETE", "/api/queues/%2F/q", "", 401, "virtual host"},
		{"a shovel's passwords", "w", "GET", "/api/shovels/vhost/%2F/any", "", 401, "not authorised"},
		{"a protected vhost", "guest", "DELETE", "/api/vhosts/kept", "",
			412, "Refusing to delete virtual host 'kept' because it is protected from deletion"},
		{"protecting no vhost", "guest", "POST", "/api/vhosts/nope/deletion/protection", "", 404, "Not Found"},
		{"a wrong password", "nobody", "GET", "/api/whoami", "", 401, "Not_Authorized"},
		{"the default exchange", "guest", "DELETE", "/api/exchanges/%2F/amq.default", "", 401, "default exchange"},
		{"up and out", "guest", "DELETE", "/api/queues/%2F/../../vhosts/v", "", 404, "Not Found"},
		{"the same, quoted", "guest", "DELETE", "/api/queues/%2F/%2E%2E%2F%2E%2E%2Fvhosts%2Fv", "", 404, "Not Found"},
		{"an empty name", "guest", "DELETE", "/api/queues/%2F//contents", "", 404, "Not Found"},
		{"a name of 300 bytes", "guest", "PUT", "/api/queues/%2F/" + strings.Repeat("n", 300), "{}", 400, "255 bytes"},
		{"outside", "guest", "GET", "/apiwhoami", "", 404, "Not Found"},
		{"not a method", "guest", "POST", "/api/queues/%2F/q", "{}", 405, ""},
		{"a dry run that is misspelt", "guest", "POST", "/api/definitions?dry_run=yes",
			`{"vhosts":[{"name":"new"}]}`, 400, "dry_run"},
		{"a pattern longer than a key", "guest", "GET",
			"/api/queues/%2F/q/messages?filter=%7B%22routing_key%22:%22" + strings.Repeat("%23.", 200) + "%22%7D",
			"", 400, "255 bytes"},
		{"a range without end", "guest", "GET", "/api/queues?lengths_age=60", "", 400, "lengths_incr"},
	} {
		bubble.Case(t, tt.name, func(t *testing.T) {
			a := h.as(tt.user, tt.method, tt.path, tt.body)
			if a.status != tt.status {
				t.Errorf("%d %s, want %d", a.status, a.body, tt.status)
			}
			if tt.reason == "" {
				return
			}
			said := parse[struct{ Error, Reason string }](t, a.body)
			if said.Error == "" || !strings.Contains(said.Reason, tt.reason) {
				t.Errorf("said %s, want a reason with %q", a.body, tt.reason)
			}
		})
	}
	if after := h.must(200, "GET", "/api/definitions", "").body; after != before {
		t.Errorf("something has changed:\n%s\n%s", before, after)
	}
	h.must(204, "DELETE", "/api/vhosts/kept/deletion/protection", "")
	h.must(204, "DELETE", "/api/vhosts/kept", "")
}

// TestRawRequests checks that invalid HTTP requests do not affect others.
func TestRawRequests(t *testing.T) { bubble.Run(t, testRawRequests) }

func testRawRequests(t *testing.T) {
	long.SkipIfShort(t)
	h := start(t, nil)
	for _, raw := range []string{
		"GET /api/queues/%zz HTTP/1.1\r\nHost: x\r\n\r\n",
		"GET /api/queues/%2F/%00 HTTP/1.1\r\nHost: x\r\n" +
			"Authorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\nConnection: close\r\n\r\n",
		"GET * HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
		"GET http://x/api/whoami HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
		"AMQP\x00\x00\x09\x01\r\n\r\n",
		// the last byte is never sent
		"POST /api/definitions HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nno login",
	} {
		c, err := bubble.Dial(t, strings.TrimPrefix(h.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		io.WriteString(c, raw)
		answer, err := io.ReadAll(c)
		c.Close()
		if err != nil || !bytes.HasPrefix(answer, []byte("HTTP/1.1 4")) {
			t.Errorf("%q: %q, %v", raw, answer, err)
		}
	}
	h.must(200, "GET", "/api/whoami", "")
}

func TestGuessedPasswords(t *testing.T) { bubble.Run(t, testGuessedPasswords) }

func testGuessedPasswords(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/users/u", `{"password":"secret","tags":"management"}`)
	var last answer
	tries := 0
	// each wrong password after the tenth doubles the waiting time, beginning with a second
	for last.status != http.StatusTooManyRequests && tries < 20 {
		last = h.as("u", "GET", "/api/whoami", "") // the password differs from the name
		tries++
	}
	if last.status != http.StatusTooManyRequests || tries < 11 || last.header.Get("Retry-After") == "" {
		t.Errorf("after %d wrong passwords: %d, Retry-After %q", tries, last.status, last.header.Get("Retry-After"))
	}
	h.must(200, "GET", "/api/whoami", "") // other users are not affected
}

func TestCORS(t *testing.T) { bubble.Run(t, testCORS) }

func testCORS(t *testing.T) {
	h := start(t, func(c *config.Config) { c.API.Origins = []string{"https://ops.example.com"} })
	for _, tt := range []struct{ origin, allowed string }{
		{"https://ops.example.com", "https://ops.example.com"},
		{"https://evil.example.com", ""},
		{"", ""},
	} {
		header := http.Header{"Origin": {tt.origin}, "Access-Control-Request-Headers": {"authorization"}}
		a := send(t, h.url, "", "OPTIONS", "/api/queues/%2F/q", "", header) // browsers send it without credentials
		got := a.header.Get("Access-Control-Allow-Origin")
		if a.status != 200 || got != tt.allowed ||
			(a.header.Get("Access-Control-Allow-Headers") == "authorization") != (tt.allowed != "") {
			t.Errorf("from %q: %d, allowed %q, headers %v", tt.origin, a.status, got, a.header)
		}
		if allow := a.header.Get("Allow"); allow != "HEAD, GET, PUT, PATCH, DELETE, OPTIONS" {
			t.Errorf("allows %q", allow)
		}
		a = send(t, h.url, "guest", "GET", "/api/whoami", "", header)
		if a.header.Get("Access-Control-Allow-Origin") != tt.allowed {
			t.Errorf("GET from %q: %v", tt.origin, a.header)
		}
	}
}

// TestForeignPages checks that other sites' pages cannot make changes through a logged-in browser.
func TestForeignPages(t *testing.T) { bubble.Run(t, testForeignPages) }

func testForeignPages(t *testing.T) {
	h := start(t, func(c *config.Config) { c.API.Origins = []string{"https://ops.example.com"} })
	for i, tt := range []struct {
		origin, site string
		status       int
	}{
		{"https://evil.example.com", "cross-site", 403},
		{"https://evil.example.com", "", 403},
		{"null", "cross-site", 403},
		{"https://ops.example.com", "cross-site", 201}, {h.url, "same-origin", 201}, {"", "", 201},
	} {
		header := http.Header{}
		if tt.origin != "" {
			header.Set("Origin", tt.origin)
		}
		if tt.site != "" {
			header.Set("Sec-Fetch-Site", tt.site)
		}
		a := send(t, h.url, "guest", "PUT", fmt.Sprint("/api/queues/%2F/q", i), "{}", header)
		if a.status != tt.status {
			t.Errorf("from %q (%s): %d %s, want %d", tt.origin, tt.site, a.status, a.body, tt.status)
		}
	}
}

func TestPathPrefix(t *testing.T) { bubble.Run(t, testPathPrefix) }

func testPathPrefix(t *testing.T) {
	h := start(t, func(c *config.Config) { c.API.PathPrefix = "/broker" })
	h.must(200, "GET", "/api/whoami", "")
	for _, path := range []string{"", "/"} {
		if a := h.must(200, "GET", path, ""); !strings.Contains(a.body, `src="ui/main.js"`) {
			t.Errorf("%q is not the page: %s", path, a.body)
		}
	}
	h.must(200, "GET", "/ui/main.js", "")
	outside := strings.TrimSuffix(h.url, "/broker")
	for _, path := range []string{"/api/whoami", "/brokerapi/whoami", "/"} {
		if a := send(t, outside, "guest", "GET", path, "", nil); a.status != 404 {
			t.Errorf("%s: %d", path, a.status)
		}
	}
}

// TestUploadForm checks that definitions can be uploaded as a form, as browsers do.
func TestUploadForm(t *testing.T) { bubble.Run(t, testUploadForm) }

func testUploadForm(t *testing.T) {
	h := start(t, nil)
	var b bytes.Buffer
	form := multipart.NewWriter(&b)
	part, err := form.CreateFormFile("file", "definitions.json")
	if err != nil {
		t.Fatal(err)
	}
	io.WriteString(part, `{"vhosts":[{"name":"uploaded"}]}`)
	form.Close()
	header := http.Header{"Content-Type": {form.FormDataContentType()}}
	a := send(t, h.url, "guest", "POST", "/api/definitions", b.String(), header)
	if a.status != 204 {
		t.Errorf("%d %s", a.status, a.body)
	}
	h.must(200, "GET", "/api/vhosts/uploaded", "")
}

// TestLoopbackUser checks that guest can only connect from the same machine, with HTTP as with AMQP.
func TestLoopbackUser(t *testing.T) {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range addrs {
		p, err := netip.ParsePrefix(a.String())
		if err != nil || !p.Addr().Is4() || p.Addr().IsLoopback() {
			continue
		}
		h := start(t, func(c *config.Config) { c.Management.IP = p.Addr().String() })
		if a := h.do("GET", "/api/whoami", ""); a.status != 401 {
			t.Errorf("the guest came in from %v: %d", p.Addr(), a.status)
		}
		return
	}
	t.Skip("needs a network interface besides loopback")
}
