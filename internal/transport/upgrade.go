package transport

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/coder/websocket"
)

// requestMax is the size of the largest request for a WebSocket, in bytes. Browsers add the cookies of the host.
const requestMax = 32 << 10

// upgrade reads the client's HTTP request and answers it. An http.Server would keep buffers for each socket, and would
// take the socket out of the limits before the login.
func (w *webSocket) upgrade() error {
	c, answer := w.conn, &response{header: http.Header{}, socket: &w.memory}
	request, err := w.readRequest(answer)
	if err == nil {
		err = w.accept(answer, request)
	}
	if answer.status == 0 {
		return err // of the read
	}
	c.pending.Touch()
	if _, failed := w.Conn.Write(answer.encode()); err == nil {
		return failed
	}
	return fmt.Errorf("WebSocket refused with status %d: %w", answer.status, err)
}

// readRequest reads and consumes the request. If the request is refused, answer has a status.
func (w *webSocket) readRequest(answer *response) (*http.Request, error) {
	const method, end = "GET ", "\r\n\r\n"
	in := &w.conn.In
	for {
		searched := max(0, in.Len()-len(end))
		if n, err := w.conn.Read(); n <= 0 {
			return nil, err
		}
		head := in.Peek(in.Len())
		at := bytes.Index(head[searched:], []byte(end))
		switch {
		case !strings.HasPrefix(method, string(head[:min(len(head), len(method))])):
			return nil, answer.refuse(http.StatusBadRequest,
				"this port expects an HTTP request with GET, but the client begins with %.8q", head)
		case len(head) > requestMax:
			return nil, answer.refuse(http.StatusRequestHeaderFieldsTooLarge,
				"the request has more than %d bytes", requestMax)
		case at < 0:
			continue
		case searched+at+len(end) < len(head): // RFC 6455, 4.1
			return nil, answer.refuse(http.StatusBadRequest, "the client has sent data before the answer")
		}
		request, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(head)))
		if err != nil {
			return nil, answer.refuse(http.StatusBadRequest, "%.200v", err)
		}
		in.Skip(len(head))
		return request, nil
	}
}

// accept checks the request, and sets the answer.
func (w *webSocket) accept(answer *response, r *http.Request) error {
	o, origin := w.options, strings.ToLower(r.Header.Get("Origin"))
	if r.URL.Path != o.Path {
		return answer.refuse(http.StatusNotFound, "the path is %s, not %.100q", o.Path, r.URL.Path)
	}
	switch {
	case !fromBrowser(r, origin), slices.ContainsFunc(o.Origins, func(p string) bool { return matches(p, origin) }):
	case len(o.Origins) > 0:
		return answer.refuse(http.StatusForbidden, "the origin %.100q is not listed in %s", origin, o.Setting)
	case !isOwnPage(r, origin):
		w.foreign = fmt.Sprintf("the origin %.100q is not listed in %s", origin, o.Setting)
	}
	library, err := websocket.Accept(answer, r, &websocket.AcceptOptions{
		Subprotocols:       o.Names,
		InsecureSkipVerify: true, // the library's check of the origin does not stop DNS rebinding
		OnPingReceived:     func(context.Context, []byte) bool { return mayPong(w.memory.control) },
	})
	if err != nil {
		return fmt.Errorf("%.200v", err)
	}
	if offered := r.Header.Get("Sec-WebSocket-Protocol"); offered != "" && library.Subprotocol() == "" {
		library.CloseNow()
		return answer.refuse(http.StatusBadRequest, "the subprotocols of this port are %s, not %.100q",
			strings.Join(o.Names, ", "), offered)
	}
	const hostMax = 253 // bytes of a name in the DNS
	if host := hostOf("//" + r.Host); len(host) <= hostMax {
		w.host = strings.Clone(host)
	}
	library.SetReadLimit(-1) // a message is never held whole, and the protocol limits its own frames
	w.mu.Lock()
	defer w.mu.Unlock()
	w.open, w.library, w.wroteAt = true, library, time.Now()
	return nil
}

// mayPong reports whether a pong may follow the waiting control frames. After its close frame the library reads on, and
// would answer a ping.
func mayPong(control []byte) bool {
	for rest := control; len(rest) >= 2; rest = rest[min(2+int(rest[1]), len(rest)):] {
		if rest[0] == finBit|opClose {
			return false
		}
	}
	return len(control) < controlMax
}

// fromBrowser reports whether a web page may have caused the request. A page can neither remove Origin nor User-Agent.
// Some libraries send the broker's own address as their origin, but no User-Agent.
func fromBrowser(r *http.Request, origin string) bool {
	return origin != "" && (r.UserAgent() != "" || hostOf(origin) != hostOf("//"+r.Host))
}

// isOwnPage reports whether a page of that origin comes from the browser's own machine or from the broker's host.
//
// An equal host name alone proves nothing: an attacker's name can first resolve to the attacker's server and then to
// the broker (DNS rebinding). That fails with an address, and with an https page, whose WebSocket needs a certificate
// for the name.
func isOwnPage(r *http.Request, origin string) bool {
	host := hostOf(origin)
	addr, err := netip.ParseAddr(host)
	if addr.IsLoopback() || host == "localhost" {
		return true
	}
	return host != "" && host == hostOf("//"+r.Host) && (err == nil || strings.HasPrefix(origin, "https://"))
}

// hostOf returns the host of a URL in lower case, without the port; "" if there is none.
func hostOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return strings.ToLower(u.Hostname())
}

// matches reports whether text matches a pattern, in which * stands for any text.
func matches(pattern, text string) bool {
	parts := strings.Split(pattern, "*")
	text, ok := strings.CutPrefix(text, parts[0])
	if len(parts) == 1 {
		return ok && text == ""
	}
	for _, part := range parts[1 : len(parts)-1] {
		if ok {
			_, text, ok = strings.Cut(text, part)
		}
	}
	return ok && strings.HasSuffix(text, parts[len(parts)-1])
}

// A response is the http.ResponseWriter for the library.
type response struct {
	status int // 0: there is no answer
	header http.Header
	body   bytes.Buffer
	socket net.Conn
}

func (r *response) Header() http.Header         { return r.header }
func (r *response) WriteHeader(status int)      { r.status = status }
func (r *response) Write(p []byte) (int, error) { return r.body.Write(p) }

// Hijack implements http.Hijacker. The buffers are as small as possible, because an idle connection keeps them.
func (r *response) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	const size = 16
	return r.socket, bufio.NewReadWriter(bufio.NewReaderSize(r.socket, size), bufio.NewWriterSize(r.socket, size)), nil
}

// refuse replaces the answer with a refusal, and returns its text as an error.
func (r *response) refuse(status int, format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	clear(r.header)
	http.Error(r, text, status)
	return errors.New(text)
}

func (r *response) encode() []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "HTTP/1.1 %d %s\r\n", r.status, http.StatusText(r.status))
	if r.status != http.StatusSwitchingProtocols {
		r.header.Add("Connection", "close")
		r.header.Set("Content-Length", fmt.Sprint(r.body.Len()))
	}
	r.header.Write(&b) // a Buffer does not fail
	io.WriteString(&b, "\r\n"+r.body.String())
	return b.Bytes()
}
