package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"
)

// A WebSocket describes the WebSockets of a listener. The messages of a client form one stream of bytes, which its
// Protocol reads as it reads TCP. Each frame of the Protocol's output becomes one message.
type WebSocket struct {
	Subprotocol
	Path    string   // of the request; a query is ignored
	Origins []string // see config.WebSocket
	Setting string   // the setting that lists the Origins, for the log
	Binary  bool     // sends binary messages even if the Subprotocol allows text
}

// A Subprotocol is a protocol's binding to WebSocket.
type Subprotocol struct {
	Names []string // for Sec-WebSocket-Protocol, the preferred name first
	Text  bool     // text messages are accepted, and a frame that is valid UTF-8 is sent as a text message

	// FrameSize returns the size in bytes of the frame with which output begins. output is the protocol's own, and has
	// the whole frame or its part before the first splice.
	FrameSize func(output []byte) int
}

const (
	// pingAfter is the time without output after which a client gets a ping. Reverse proxies close a WebSocket that is
	// silent for a minute, and only output reveals that a client without heartbeats has vanished.
	pingAfter = 30 * time.Second
	// controlMax is the most bytes of pongs that wait for a client. Its further pings are not answered.
	controlMax = 1 << 10
	// closeFrameTimeout is how long a close frame waits for a running write, and then for the client's answer.
	closeFrameTimeout = time.Second
)

// The parts of a frame's header. RFC 6455, 5.2.
const (
	finBit, controlBit, maskBit       = 0x80, 0x08, 0x80
	opText, opBinary, opClose, opPing = 1, 2, 8, 9
	length16, length64                = 126, 127
)

// A webSocket is Conn.nc of a WebSocket client.
//
// The library expects to wait for its socket, and cannot resume a read that has ended within a header or a payload. But
// any read of a Conn may be interrupted. So the library never sees the socket: the reader gives it input that has
// arrived, in pieces that it can finish, and its output collects in memory. No call of the library waits. See
// docs/decisions/0042-websocket.md.
type webSocket struct {
	// immutable
	net.Conn // the socket, or TLS over it
	conn     *Conn
	options  *WebSocket

	// owned by the reader
	foreign string    // see auth.Peer.ForeignOrigin
	host    string    // of the request, in lower case and without the port
	open    bool      // the upgrade has succeeded
	space   []byte    // of Conn.In, during a read
	partial []byte    // a header or a control frame that has arrived in part
	left    uint64    // bytes of the current data frame that have not arrived
	final   bool      // the current data frame is the last of its message
	message io.Reader // nil between messages
	err     error     // ends the input

	mu      sync.Mutex      // guards the fields below; nobody waits or takes another lock while holding it
	library *websocket.Conn // nil before the upgrade, and once no more data may be sent
	memory  memoryConn
	wroteAt time.Time
}

// A memoryConn is the library's socket.
type memoryConn struct {
	net.Conn        // nil: the library only reads, writes and closes
	input    []byte // for the current call of the library
	control  []byte // frames that wait for the writer
}

// errNoInput ends a call of the library between two frames, where a later call can continue.
var errNoInput = errors.New("no further input")

func (m *memoryConn) Read(p []byte) (int, error) {
	if len(m.input) == 0 {
		return 0, errNoInput
	}
	n := copy(p, m.input)
	m.input = m.input[n:]
	return n, nil
}

func (m *memoryConn) Write(p []byte) (int, error) {
	m.control = append(m.control, p...)
	return len(p), nil
}

func (m *memoryConn) Close() error { return nil }

// webSocket returns nil unless the client uses WebSocket.
func (c *Conn) webSocket() *webSocket {
	if !c.overWebSocket {
		return nil
	}
	return c.nc.(*webSocket)
}

// OverWebSocket reports whether the client uses WebSocket. Any goroutine may call it.
func (c *Conn) OverWebSocket() bool { return c.overWebSocket }

// Space implements socket.Buffer. It leaves room for the partial frame.
func (w *webSocket) Space() []byte {
	w.space = w.conn.In.Space()
	return w.space[len(w.partial):]
}

// Shrink implements socket.Buffer.
func (w *webSocket) Shrink() {
	w.space = nil
	w.conn.In.Shrink()
}

// Read implements net.Conn. Input is available only through Conn.Read.
func (w *webSocket) Read([]byte) (int, error) { return 0, errors.ErrUnsupported }

// read waits for payload, and leaves it in the Space of Conn.In. Frames are decoded in place, so a WebSocket needs no
// further buffer, and keeps no input that the watcher cannot see.
func (w *webSocket) read() (n int, err error) {
	c := w.conn
	defer func() { w.space = nil }()
	for w.err == nil {
		if w.Conn == net.Conn(c.sock) {
			n, err = c.pending.Count(c.sock.ReadInto(w))
		} else {
			n, err = w.Conn.Read(w.Space())
		}
		if n == 0 || !w.open {
			return n, err
		}
		size := copy(w.space, w.partial) + n
		n, control := w.decode(w.space[:size])
		if size == len(w.space) && n > size/4 { // pings alone get no larger buffer
			c.In.Grow()
		}
		if control {
			c.Out.sendControl()
		}
		if n > 0 {
			return n, nil
		}
	}
	w.finish()
	return 0, w.err
}

// decode moves the payload of the frames in b to the beginning of b, and returns its size. control says whether frames
// wait for the writer.
func (w *webSocket) decode(b []byte) (n int, control bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.library == nil {
		return 0, false // input after CloseWrite is discarded
	}
	rest := b
	for len(rest) > 0 && w.err == nil {
		head := 0
		if w.left == 0 {
			head, w.left = nextHeader(rest)
			if head == 0 {
				break
			}
			if rest[0]&controlBit != 0 && rest[1]&^maskBit >= length16 { // the library takes a short one in a long form
				w.fail(errLongControl)
				rest = nil
				break
			}
			w.final = rest[0]&(finBit|controlBit) == finBit
		}
		size := int(min(w.left, uint64(len(rest)-head)))
		w.left -= uint64(size)
		w.memory.input, rest = rest[:head+size], rest[head+size:]
		if err := w.step(b[n : n+size]); err != nil {
			w.fail(err)
			rest = nil
		} else {
			n += size
		}
	}
	w.memory.input, w.partial = nil, append(w.partial[:0], rest...)
	return n, len(w.memory.control) > 0
}

// nextHeader returns the size of the header with which b begins, and of its payload. A control frame counts as a
// header. size is 0 if the header is incomplete. The library checks the header.
func nextHeader(b []byte) (size int, payload uint64) {
	if len(b) < 2 {
		return 0, 0
	}
	size, payload = 2, uint64(b[1]&^maskBit)
	if b[1]&maskBit != 0 {
		size += 4
	}
	switch {
	case payload == length16 && len(b) >= size+2:
		return size + 2, uint64(binary.BigEndian.Uint16(b[2:]))
	case payload == length64 && len(b) >= size+8:
		return size + 8, binary.BigEndian.Uint64(b[2:])
	case payload >= length16:
		return 0, 0
	case b[0]&controlBit != 0:
		size, payload = size+int(payload), 0
	}
	if len(b) < size {
		return 0, 0
	}
	return size, payload
}

var (
	errTextMessage = errors.New("a text message in place of a binary one")
	errLongControl = errors.New("a control frame with an extended length") // RFC 6455, 5.5
)

// step lets the library consume its input, whose payload fills p. w.mu is held.
func (w *webSocket) step(p []byte) (err error) {
	if w.message == nil {
		var kind websocket.MessageType
		kind, w.message, err = w.library.Reader(context.Background())
		if kind == websocket.MessageText && !w.options.Text {
			return errTextMessage
		}
	}
	if err == nil {
		_, err = w.message.Read(p)
	}
	if err == nil && w.left == 0 && w.final {
		_, err = w.message.Read(nil)
	}
	switch {
	case err == io.EOF:
		w.message = nil
	case !errors.Is(err, errNoInput):
		return err
	}
	return nil
}

// fail ends the input because of the client's close frame or its mistake. w.mu is held.
func (w *webSocket) fail(err error) {
	w.err = fmt.Errorf("WebSocket: %w", err)
	code := websocket.StatusProtocolError
	switch {
	case websocket.CloseStatus(err) >= 0:
		w.err = io.EOF
	case err == errTextMessage:
		code = websocket.StatusUnsupportedData
	}
	w.closeLibrary(code)
}

// closeLibrary adds a close frame, unless there has been one. The client's answer is not awaited, because the end of
// the socket follows the frame anyway. The library's memory is freed only after this call. w.mu is held.
func (w *webSocket) closeLibrary(code websocket.StatusCode) {
	if w.library != nil {
		w.memory.input = nil
		w.library.Close(code, "") // fails with errNoInput
		w.library = nil
	}
}

// end is closeLibrary for a connection that the node ends. It does not wait. Any goroutine may call it.
func (w *webSocket) end() {
	code := websocket.StatusNormalClosure
	select {
	case <-w.conn.shutdown:
		code = websocket.StatusGoingAway
	default:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closeLibrary(code)
}

// finish writes the close frame, if the socket has room: a caller of Outbox.Flush would have to wait with finish.
// finish does wait for a running write, so only the reader and a writer goroutine may call it.
func (w *webSocket) finish() {
	w.end()
	w.SetWriteDeadline(time.Now().Add(closeFrameTimeout))
	w.conn.writeOut(nil, nil, w.conn.sock == nil) // after a failure the client sees only the end of the socket
}

// Close implements net.Conn, for the callers of finish. The reader has ended.
//
// A client answers a close frame with its own. A closed socket would reset that answer, and a browser would then report
// an unclean close to its page. So a client that has logged in gets time to close its socket first. RFC 6455, 7.1.1.
func (w *webSocket) Close() error {
	c := w.conn
	if w.err != nil || !c.established || c.sock == nil {
		w.finish()
		return w.Conn.Close()
	}
	c.CloseWrite()
	c.sock.SetReadDeadline(time.Now().Add(closeFrameTimeout))
	io.Copy(io.Discard, c.sock.Conn) // any error ends the wait
	return c.sock.Close()
}

// sweep sends a ping if one is due, and returns the time of the next ping, counted from Server.began.
func (w *webSocket) sweep(now time.Time) time.Duration {
	w.mu.Lock()
	due := now.Sub(w.wroteAt) >= pingAfter
	if due {
		w.wroteAt = now
	}
	ping := due && w.library != nil && len(w.memory.control) == 0
	if ping {
		w.memory.control = appendHeader(nil, opPing, 0) // the library's Ping would wait for the pong
	}
	next := w.wroteAt.Add(pingAfter)
	w.mu.Unlock()
	if ping {
		w.conn.Out.sendControl()
	}
	return next.Sub(w.conn.server.began)
}

// sendControl makes the writer send a WebSocket's control frames. o must not be locked.
func (o *Outbox) sendControl() {
	o.Lock()
	defer o.Unlock()
	o.control = true
	o.Wake()
}

// messageWriters gather headers and small frames into one write.
var messageWriters = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, 32<<10) }}

// Write implements net.Conn. p consists of complete frames of the protocol.
func (w *webSocket) Write(p []byte) (int, error) {
	if err := w.write([][]byte{p}); err != nil {
		return 0, err
	}
	return len(p), nil
}

// write writes the waiting control frames, and then a message for each frame of the protocol in pieces. It changes the
// elements of pieces. The library would need each message in one slice, and so a copy of each spliced body.
func (w *webSocket) write(pieces [][]byte) error {
	w.mu.Lock()
	control, closed := w.memory.control, w.library == nil
	w.memory.control, w.wroteAt = nil, time.Now()
	w.mu.Unlock()
	out := messageWriters.Get().(*bufio.Writer)
	defer messageWriters.Put(out)
	defer out.Reset(nil)
	out.Reset(w.Conn)
	out.Write(control) // Flush returns the first error
	unsent := 0
	for _, p := range pieces {
		unsent += len(p)
	}
	for unsent > 0 && !closed {
		for len(pieces[0]) == 0 {
			pieces = pieces[1:]
		}
		size := min(max(w.options.FrameSize(pieces[0]), 1), unsent)
		opcode := byte(opBinary)
		if w.options.Text && !w.options.Binary && validUTF8(pieces, size) { // else a browser would disconnect
			opcode = opText
		}
		if out.Available() < headerMax {
			out.Flush()
		}
		out.Write(appendHeader(out.AvailableBuffer(), opcode, size))
		for unsent -= size; size > len(pieces[0]); pieces = pieces[1:] {
			size -= len(pieces[0])
			out.Write(pieces[0])
		}
		out.Write(pieces[0][:size])
		pieces[0] = pieces[0][size:]
	}
	if err := out.Flush(); err != nil || unsent == 0 {
		return err
	}
	return net.ErrClosed
}

// headerMax is the size of the largest header that appendHeader appends, in bytes.
const headerMax = 10

// appendHeader appends the header of a server's frame that is a whole message.
func appendHeader(b []byte, opcode byte, size int) []byte {
	b = append(b, finBit|opcode)
	switch {
	case size < length16:
		return append(b, byte(size))
	case size < 1<<16:
		return binary.BigEndian.AppendUint16(append(b, length16), uint16(size))
	}
	return binary.BigEndian.AppendUint64(append(b, length64), uint64(size))
}

// validUTF8 reports whether the first size bytes of pieces are UTF-8. A character may span pieces.
func validUTF8(pieces [][]byte, size int) bool {
	split := make([]byte, 0, utf8.UTFMax) // the beginning of such a character
	for ; size > 0; pieces = pieces[1:] {
		p := pieces[0][:min(len(pieces[0]), size)]
		size -= len(p)
		for len(split) > 0 && len(p) > 0 {
			split, p = append(split, p[0]), p[1:]
			if utf8.Valid(split) {
				split = split[:0]
			} else if utf8.FullRune(split) {
				return false
			}
		}
		last := len(p) - 1
		for last > 0 && last > len(p)-utf8.UTFMax && !utf8.RuneStart(p[last]) {
			last--
		}
		if last >= 0 && !utf8.FullRune(p[last:]) {
			split, p = append(split, p[last:]...), p[:last]
		}
		if !utf8.Valid(p) {
			return false
		}
	}
	return len(split) == 0
}
