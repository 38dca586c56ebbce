package mgmt

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
)

// A pipeListener accepts the pipes that are sent to it. Unlike sockets, pipes work with the clock of synctest.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	c, open := <-l
	if !open {
		return nil, net.ErrClosed
	}
	return c, nil
}

func (l pipeListener) Close() error {
	close(l)
	return nil
}

func (pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// servePipes runs a Server with the administrator u until the test ends.
func servePipes(t *testing.T) pipeListener {
	cfg, log := config.Default(), slog.New(slog.DiscardHandler)
	users := auth.New(cfg)
	u := auth.User{Name: "u", PasswordHash: auth.HashPassword("u"), Tags: []string{"administrator"}}
	if err := users.PutUser(u); err != nil {
		t.Fatal(err)
	}
	b := broker.New(broker.Options{Users: users})
	t.Cleanup(b.Stop)
	s, l := New(Options{Broker: b, Users: users, Log: log, API: cfg.API}), make(pipeListener)
	s.Serve(l)
	t.Cleanup(func() {
		s.Close(t.Context())
		time.Sleep(time.Minute) // package http lingers after an unread body, and the clock stops with the test
	})
	return l
}

// begin sends the headers of a request, and returns when the server has done all that it can do with them.
func (l pipeListener) begin(t *testing.T, request string, bodyBytes int) net.Conn {
	here, there := net.Pipe()
	t.Cleanup(func() { here.Close() })
	l <- there
	fmt.Fprintf(here, "%s HTTP/1.1\r\nHost: x\r\nAuthorization: Basic dTp1\r\n"+
		"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n", request, bodyBytes)
	synctest.Wait()
	return here
}

func TestWaitingRequestIsRefused(t *testing.T) {
	const largeRequestsMax = 8
	synctest.Test(t, func(t *testing.T) {
		l := servePipes(t)
		for range largeRequestsMax {
			l.begin(t, "PUT /api/users/v", 1<<20)
		}
		began := time.Now()
		answer, err := http.ReadResponse(bufio.NewReader(l.begin(t, "PUT /api/users/v", 1<<20)), nil)
		if err != nil {
			t.Fatal(err)
		}
		took, retry := time.Since(began), answer.Header.Get("Retry-After")
		if answer.StatusCode != http.StatusTooManyRequests || retry == "" || took != 30*time.Second {
			t.Errorf("status %d with Retry-After %q after %v", answer.StatusCode, retry, took)
		}
	})
}

func TestStalledRequestEnds(t *testing.T) {
	for _, tt := range []struct {
		name, request string
		bodyBytes     int
		reads         bool
		want          time.Duration
	}{
		{"small body", "PUT /api/users/v", 100, true, 30 * time.Second},
		{"large body", "PUT /api/users/v", 640 << 10, true, 40 * time.Second},
		{"unread answer", "GET /api/whoami", 0, false, 30 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := servePipes(t)
				c := l.begin(t, tt.request, tt.bodyBytes)
				if tt.reads {
					go io.Copy(io.Discard, c) // ends when the pipe is closed
				}
				open := func() bool { return c.SetDeadline(time.Time{}) == nil } // fails if either end is closed
				time.Sleep(tt.want - time.Millisecond)
				if !open() {
					t.Error("the connection is closed too early")
				}
				time.Sleep(time.Second) // package http lingers after an unread body
				if open() {
					t.Error("the connection is still open")
				}
			})
		})
	}
}
