package mgmt_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
)

// begin sends a POST as guest, with more headers and the beginning of the body in rest. It reads nothing.
func (h *host) begin(path string, length int, rest string) net.Conn {
	h.t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(h.url, "http://"))
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { c.Close() })
	fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: x\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n"+
		"Content-Type: application/json\r\nContent-Length: %d\r\n%s", path, length, rest)
	return c
}

func (h *host) awaitStatus(c net.Conn, status int) {
	h.t.Helper()
	answer, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil || answer.StatusCode != status {
		h.t.Fatalf("%v, %v; want status %d", answer, err, status)
	}
}

// startSmall starts a node with the queue q, on which each user has one large request at a time.
func startSmall(t *testing.T) *host {
	h := start(t, func(c *config.Config) { c.MemoryHighWatermarkAbsolute = 1000 << 20 })
	h.must(201, "PUT", "/api/queues/%2F/q", "{}")
	return h
}

const (
	publishPath = "/api/exchanges/%2F/amq.default/publish"
	getPath     = "/api/queues/%2F/q/get"
)

func publication(headers, payload string) string {
	return `{"routing_key":"q","payload_encoding":"string","properties":{"headers":{` + headers + `}},"payload":"` +
		payload + `"}`
}

func TestLargeRequestsTakeTurns(t *testing.T) {
	h := startSmall(t)
	h.must(201, "PUT", "/api/users/u", `{"password":"u","tags":"management"}`)
	h.must(201, "PUT", "/api/permissions/%2F/u", `{"configure":"","write":".*","read":".*"}`)
	const get = `{"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}`
	body := publication("", strings.Repeat("x", 20<<10))
	upload := h.begin(publishPath, len(body), "Expect: 100-continue\r\n\r\n")
	h.awaitStatus(upload, http.StatusContinue)
	waiting := h.begin(getPath, len(get), "\r\n"+get)
	h.must(200, "GET", "/api/whoami", "")
	if a := h.as("u", "POST", getPath, get); a.body != "[]" {
		t.Errorf("another user gets %d %s", a.status, a.body)
	}
	fmt.Fprint(upload, body)
	answer, err := http.ReadResponse(bufio.NewReader(waiting), nil)
	if err != nil {
		t.Fatal(err)
	}
	var got []any
	if err := json.NewDecoder(answer.Body).Decode(&got); err != nil || len(got) != 1 {
		t.Errorf("the get has not waited for the upload: %d messages, %v", len(got), err)
	}
}

// The answer is larger than the buffers of a socket. Its escapes and characters cross the parts in which it is written.
func TestUnreadGetLosesNothing(t *testing.T) {
	long.SkipIfShort(t)
	h := startSmall(t)
	payload := strings.Repeat("\x00\x00\x00\x00€", 500_000)
	h.must(200, "POST", publishPath, publication("", strings.ReplaceAll(payload, "\x00", `\u0000`)))
	const get = `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`
	c := h.begin(getPath, len(get), "\r\n"+get)
	h.awaitStatus(c, http.StatusOK)
	c.Close()
	got := parse[[]struct{ Payload string }](t, h.must(200, "POST", getPath, get).body)
	if len(got) != 1 || got[0].Payload != payload {
		t.Fatalf("%d messages are left, or the payload differs", len(got))
	}
	if a := h.must(200, "POST", getPath, get); a.body != "[]" {
		t.Error("the message is still there after a complete answer")
	}
}

func TestNumberOfJSONValues(t *testing.T) { bubble.Run(t, testNumberOfJSONValues) }

func testNumberOfJSONValues(t *testing.T) {
	h := startSmall(t)
	for _, tt := range []struct {
		headers, payload string
		status           int
	}{
		{`"a":[` + strings.Repeat(`0,`, 1000) + `0]`, "", 200},
		{"", strings.Repeat(`\",[{`, 60_000), 200},
		{`"b":"\\","a":[` + strings.Repeat(`{"":0},`, 30_000) + `0]`, "", 413},
	} {
		if a := h.do("POST", publishPath, publication(tt.headers, tt.payload)); a.status != tt.status {
			t.Errorf("%.20s %.20s: %d %s", tt.headers, tt.payload, a.status, a.body)
		}
	}
}
