package stomp_test

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// A client sends any frame. It neither adds nor removes escapes.
type client struct {
	t  testing.TB
	nc net.Conn
	in *bufio.Reader
}

// A received is a frame of the broker. Its command is EOF if the connection has ended.
type received struct {
	command string
	headers map[string]string
	body    string
}

// dial opens a socket.
func dial(t testing.TB, n *warrentest.Node) *client {
	t.Helper()
	u, err := url.Parse(n.STOMPURL())
	must(t, err)
	nc, err := bubble.Dial(t, u.Host)
	must(t, err)
	return newClient(t, nc)
}

func newClient(t testing.TB, nc net.Conn) *client {
	must(t, nc.SetDeadline(time.Now().Add(wait.Limit)))
	t.Cleanup(func() { nc.Close() })
	return &client{t, nc, bufio.NewReader(nc)}
}

// connect opens a connection of STOMP 1.2 as guest.
func connect(t testing.TB, n *warrentest.Node, headers ...string) *client {
	t.Helper()
	c := dial(t, n)
	c.send("CONNECT", "", append(headers, "accept-version:1.2", "login:guest", "passcode:guest")...)
	c.expect("CONNECTED")
	return c
}

func encode(command, body string, headers ...string) string {
	return strings.Join(append([]string{command}, headers...), "\n") + "\n\n" + body + "\x00"
}

func (c *client) write(data string) {
	c.t.Helper()
	_, err := io.WriteString(c.nc, data)
	must(c.t, err)
}

func (c *client) send(command, body string, headers ...string) {
	c.t.Helper()
	c.write(encode(command, body, headers...))
}

// ask sends a frame, and expects its receipt as the next frame.
func (c *client) ask(command, body string, headers ...string) {
	c.t.Helper()
	c.send(command, body, append(headers, "receipt:asked")...)
	equal(c.t, "the receipt", c.expect("RECEIPT").headers["receipt-id"], "asked")
}

func (c *client) expect(command string) received {
	c.t.Helper()
	f := c.next()
	if f.command != command {
		c.t.Fatalf("got %q, want %s", f, command)
	}
	return f
}

// next returns the next frame. The frame must be well-formed, and must not repeat a header.
func (c *client) next() received {
	c.t.Helper()
	f := received{headers: map[string]string{}}
	for {
		line, err := c.in.ReadString('\n')
		if err == io.EOF && line == "" && f.command == "" {
			return received{command: "EOF"}
		}
		must(c.t, err)
		line = strings.TrimSuffix(line, "\n")
		if f.command == "" {
			f.command = line
			continue
		} else if line == "" {
			break
		}
		name, value, ok := strings.Cut(line, ":")
		if _, repeated := f.headers[name]; !ok || repeated {
			c.t.Fatalf("the header %q follows %q", line, f)
		}
		f.headers[name] = value
	}
	size, _ := strconv.Atoi(f.headers["content-length"])
	body := make([]byte, size+1)
	_, err := io.ReadFull(c.in, body)
	must(c.t, err)
	equal(c.t, "the byte behind the body", body[size], 0)
	f.body = string(body[:size])
	return f
}

// call calls the management API, and returns the status and the body.
func call(t testing.TB, n *warrentest.Node, method, path, body string) (int, string) {
	t.Helper()
	r, err := http.NewRequest(method, n.ManagementURL()+"/api/"+path, strings.NewReader(body))
	must(t, err)
	r.Header.Set("Content-Type", "application/json")
	r.Close = true
	response, err := bubble.HTTP(t).Do(r)
	must(t, err)
	defer response.Body.Close()
	answer, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(answer)
}

// api is call for a request that must succeed.
func api(t testing.TB, n *warrentest.Node, method, path, body string) {
	t.Helper()
	if status, answer := call(t, n, method, path, body); status >= 300 {
		t.Fatalf("%s %s: %d %s", method, path, status, answer)
	}
}

// await waits until the answer to a GET contains each of parts, and none of those that begin with "!".
func await(t testing.TB, n *warrentest.Node, path string, parts ...string) {
	t.Helper()
	wait.UntilNil(t, path, func() error {
		_, answer := call(t, n, "GET", path, "")
		for _, part := range parts {
			if part, absent := strings.CutPrefix(part, "!"); strings.Contains(answer, part) == absent {
				return fmt.Errorf("%s is wrong about %s", answer, part)
			}
		}
		return nil
	})
}

// drain takes all ready messages from a queue. It returns their bodies, each with a * if it is redelivered.
func drain(t testing.TB, n *warrentest.Node, queue string) string {
	t.Helper()
	_, answer := call(t, n, "POST", "queues/%2F/"+queue+"/get",
		`{"count": 100, "ackmode": "ack_requeue_false", "encoding": "auto"}`)
	var messages []struct {
		Payload     string
		Redelivered bool
	}
	if err := json.Unmarshal([]byte(answer), &messages); err != nil {
		t.Fatalf("get from %s: %s", queue, answer)
	}
	var bodies []string
	for _, m := range messages {
		if m.Redelivered {
			m.Payload += "*"
		}
		bodies = append(bodies, m.Payload)
	}
	return strings.Join(bodies, " ")
}
