package mgmt_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// TestChangedMeanwhile checks that a change is refused if the object was changed by another request in the meantime.
func TestChangedMeanwhile(t *testing.T) { bubble.Run(t, testChangedMeanwhile) }

func testChangedMeanwhile(t *testing.T) {
	h := start(t, nil)
	put := func(path, body string, header http.Header) int {
		t.Helper()
		return send(t, h.url, "guest", "PUT", path, body, header).status
	}
	for _, o := range []struct{ path, one, two string }{
		{"/api/policies/%2F/p", `{"pattern": "a", "definition": {"max-length": 1}}`,
			`{"pattern": "b", "definition": {"max-length": 1}}`},
		{"/api/operator-policies/%2F/p", `{"pattern": "a", "definition": {"max-length": 1}}`,
			`{"pattern": "b", "definition": {"max-length": 1}}`},
		{"/api/parameters/federation-upstream/%2F/u", `{"value": {"uri": "amqp://a"}}`,
			`{"value": {"uri": "amqp://b"}}`},
		{"/api/global-parameters/g", `{"value": 1}`, `{"value": 2}`},
		{"/api/users/u", `{"password": "p", "tags": "a"}`, `{"password": "p", "tags": "b"}`},
		{"/api/permissions/%2F/u", `{"configure": "", "write": "", "read": "a"}`,
			`{"configure": "", "write": "", "read": "b"}`},
	} {
		fresh := http.Header{"If-None-Match": {"*"}}
		if first, second := put(o.path, o.one, fresh), put(o.path, o.two, fresh); first != 201 || second != 412 {
			t.Errorf("%s is made twice: %d, %d", o.path, first, second)
		}
		a := h.must(200, "GET", o.path, "")
		seen := http.Header{"If-Match": {a.header.Get("ETag")}}
		if first, second := put(o.path, o.two, seen), put(o.path, o.one, seen); first != 204 || second != 412 {
			t.Errorf("%s is changed twice: %d, %d", o.path, first, second)
		}
		now := h.must(200, "GET", o.path, "")
		if now.body == a.body {
			t.Errorf("%s is still %s", o.path, now.body)
		}
		weak := http.Header{"If-Match": {"W/" + now.header.Get("ETag")}} // a compressing proxy makes the tag weak
		if again := put(o.path, o.one, weak); again != 204 {
			t.Errorf("%s cannot be changed by who has seen it: %d", o.path, again)
		}
		if o.path == "/api/users/u" {
			continue // needed by the next object
		}
		h.must(204, "DELETE", o.path, "")
		if gone := put(o.path, o.one, seen); gone != 412 {
			t.Errorf("%s was deleted, and is changed: %d", o.path, gone)
		}
	}
}

// TestChangeThatStops checks that an incomplete request for a change does not delay others.
func TestChangeThatStops(t *testing.T) { bubble.Run(t, testChangeThatStops) }

func testChangeThatStops(t *testing.T) {
	h := start(t, nil)
	c, err := bubble.Dial(t, strings.TrimPrefix(h.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprint(c, "PUT /api/global-parameters/a HTTP/1.1\r\nHost: x\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n"+
		"If-None-Match: *\r\n"+
		"Expect: 100-continue\r\nContent-Length: 9\r\n\r\n")
	if _, err := io.ReadFull(c, make([]byte, len("HTTP/1.1 100"))); err != nil { // the node has begun to read the body
		t.Fatal(err)
	}
	a := send(t, h.url, "guest", "PUT", "/api/global-parameters/b", `{"value": 1}`, http.Header{"If-None-Match": {"*"}})
	if a.status != 201 {
		t.Errorf("another change: %d %s", a.status, a.body)
	}
}

// TestPathsOfRabbitMQ4 checks paths that are new in RabbitMQ 4.
func TestPathsOfRabbitMQ4(t *testing.T) { bubble.Run(t, testPathsOfRabbitMQ4) }

func testPathsOfRabbitMQ4(t *testing.T) {
	h := start(t, nil)
	const leaders = "/api/health/checks/quorum-queues-without-elected-leaders"
	for _, tt := range []struct {
		path   string
		status int
		body   string // part of the body
	}{
		{"/api/version", 200, `"3.13.7"`},
		{leaders + "/all-vhosts/pattern/%5Ejobs", 200, `{"status":"ok"}`},
		{leaders + "/vhost/%2F/pattern/%5Ejobs", 200, `{"status":"ok"}`},
		{leaders + "/vhost/nope/pattern/%5Ejobs", 404, ""},
		{leaders + "/all-vhosts/pattern/%28", 400, "missing )"},
	} {
		if a := h.do("GET", tt.path, ""); a.status != tt.status || !strings.Contains(a.body, tt.body) {
			t.Errorf("%s: %d %s, want %d %s", tt.path, a.status, a.body, tt.status, tt.body)
		}
	}
}
