package shovel_test

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A hook is an HTTP server that records requests. It responds with the given status codes first, then with 200.
type hook struct {
	mu      sync.Mutex // guards the fields below
	answers []int
	taken   []string // bodies of requests with a 2xx response
	posts   int
	last    http.Header
}

func (h *hook) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	h.mu.Lock()
	defer h.mu.Unlock()
	code := http.StatusOK
	if strings.HasPrefix(string(body), "bad") {
		code = http.StatusUnprocessableEntity
	} else if len(h.answers) > 0 {
		code, h.answers = h.answers[0], h.answers[1:]
	}
	h.posts++
	if code/100 == 2 {
		h.taken = append(h.taken, string(body))
		h.last = r.Header
	}
	w.Header().Set("Location", "/elsewhere")
	w.WriteHeader(code)
}

func (h *hook) has(n int) func() bool {
	return func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return len(h.taken) >= n
	}
}

// TestHTTP checks that messages are posted in order with all their properties, and that none is lost or skipped in
// spite of errors of the server.
func TestHTTP(t *testing.T) {
	t.Parallel()
	s := linktest.Start(t, "here")
	h := &hook{answers: []int{503, 307, 429, 500, 400, 204}}
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	s.Queue("q")
	s.Put("", "q", 0, 20)
	s.Must(s.Channel().Publish("", "q", false, false, amqp.Publishing{
		ContentType: "text/x", MessageId: "m", Priority: 3, Body: []byte("last"),
		Headers: amqp.Table{"forwarded for": "a\r\nX-Evil: b", "table": amqp.Table{"a": int32(1)}},
	}))
	uri := strings.Replace(server.URL, "//", "//ann:s3cret@", 1) + "/in?key=k"
	shovel(s, "s", object{
		"src-uri": "amqp://", "src-queue": "q", "dest-uri": uri, "dest-publish-properties": object{"app_id": "app"},
	})
	wait.Until(s.T, "all messages have come", h.has(21))
	wait.Until(s.T, "the source is empty, and the shovel runs", func() bool {
		return s.Ready("q") == 0 && status(s, "s")["state"] == "running"
	})
	h.mu.Lock()
	for i, body := range h.taken[:20] {
		if body != fmt.Sprint(i) {
			t.Errorf("message %d is %s", i, body)
		}
	}
	if h.posts != 26 {
		t.Errorf("there were %d requests, want 26", h.posts)
	}
	for name, want := range map[string]string{
		"Content-Type": "text/x", "X-Message-Id": "m", "X-Priority": "3", "X-App-Id": "app", "X-Shovel": "s",
		"X-Routing-Key": "q", "X-Header-Forwarded-For": "a  X-Evil: b", "X-Header-Table": `{"a":1}`,
		"X-Evil": "", "Authorization": "Basic YW5uOnMzY3JldA==",
	} {
		if got := h.last.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	h.mu.Unlock()
	o := status(s, "s")
	if o["dest_uri"] != server.URL || o["dest_protocol"] != "http" ||
		o["last_error"] != "destination: "+server.URL+": the answer is 400 Bad Request" {
		t.Errorf("the status is %v", o)
	}
}

// TestHTTPRefused checks that a message refused by the server is dead-lettered when it reaches its queue's delivery
// limit, while the others arrive.
func TestHTTPRefused(t *testing.T) {
	t.Parallel()
	s := linktest.Start(t, "here")
	h := new(hook)
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	s.Queue("dead")
	ch := s.Channel()
	args := amqp.Table{"x-delivery-limit": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
	_, err := ch.QueueDeclare("q", true, false, false, false, args)
	s.Must(err)
	s.Must(ch.Publish("", "q", false, false, amqp.Publishing{Body: []byte("bad")}))
	wait.Until(s.T, "it is the first message", func() bool { return s.Ready("q") == 1 })
	s.Put("", "q", 0, 49)
	shovel(s, "s", object{
		"src-uri": "amqp://", "src-queue": "q", "dest-uri": server.URL,
		"src-prefetch-count": 10, "src-delete-after": 50,
	})
	wait.Until(s.T, "the others have come", h.has(49))
	s.Arrived("dead", 1)
	s.Put("", "q", 49, 1) // only now, or the shovel could be done before the refused message has had its second attempt
	wait.Until(s.T, "the last has come", h.has(50))
	wait.Until(s.T, "the shovel is done", func() bool { return status(s, "s") == nil })
}

// TestHTTPRecovers checks that a shovel is reported as running after its only message was refused and dead-lettered.
func TestHTTPRecovers(t *testing.T) {
	t.Parallel()
	s := linktest.Start(t, "here")
	server := httptest.NewServer(new(hook))
	t.Cleanup(server.Close)
	args := amqp.Table{"x-delivery-limit": 1, "x-dead-letter-exchange": "amq.fanout"}
	_, err := s.Channel().QueueDeclare("q", true, false, false, false, args)
	s.Must(err)
	s.Must(s.Channel().Publish("", "q", false, false, amqp.Publishing{Body: []byte("bad")}))
	shovel(s, "s", object{"src-uri": "amqp://", "src-queue": "q", "dest-uri": server.URL})
	wait.Until(s.T, "the shovel has failed, and runs", func() bool {
		o := status(s, "s")
		return o["last_error"] != nil && o["state"] == "running"
	})
}

// TestHTTPS checks that nothing is posted to a server whose certificate has an unknown issuer, and that the reason is
// reported, even by the check before the shovel is defined.
func TestHTTPS(t *testing.T) {
	h := new(hook)
	server := httptest.NewTLSServer(h)
	t.Cleanup(server.Close)
	stranger := linktest.Start(t, "stranger")
	ca := filepath.Join(t.TempDir(), "ca.pem")
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	stranger.Must(os.WriteFile(ca, cert, 0o600))
	t.Setenv("SSL_CERT_FILE", ca)
	friend := linktest.Start(t, "friend")
	start := func(s *linktest.Site, trusted bool) {
		s.Queue("q")
		s.Put("", "q", 0, 1)
		members := object{"src-uri": "amqp://", "src-queue": "q", "dest-uri": server.URL}
		if faults := s.Check("shovel", members); (faults == "") != trusted {
			t.Errorf("the check says %q", faults)
		}
		shovel(s, "s", members)
	}
	start(stranger, false)
	wait.Until(stranger.T, "the shovel says what is wrong", func() bool {
		got, _ := status(stranger, "s")["reason"].(string)
		return strings.HasPrefix(got, "destination: "+server.URL+": tls: failed to verify certificate")
	})
	if h.has(1)() {
		t.Error("the message was sent")
	}
	start(friend, true)
	wait.Until(friend.T, "the message has come", h.has(1))
}
