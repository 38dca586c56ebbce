package linktest

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// A Way is a TCP proxy for a broker, which can break connections.
type Way struct {
	Addr string // address of the proxy

	to    string
	l     net.Listener
	tasks sync.WaitGroup

	mu         sync.Mutex // guards the fields below
	cut        bool
	unreadable string // see Unreadable
	ends       map[net.Conn]bool
}

// To returns a Way to a TCP address. It is closed at the end of the test.
func To(t testing.TB, addr string) *Way {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	w := &Way{Addr: l.Addr().String(), to: addr, l: l, ends: make(map[net.Conn]bool)}
	w.tasks.Go(w.accept) // ends when l is closed
	t.Cleanup(func() {
		l.Close()
		w.Cut()
		w.tasks.Wait()
	})
	return w
}

func (w *Way) accept() {
	for {
		near, err := w.l.Accept()
		if err != nil {
			return
		}
		far, err := net.Dial("tcp", w.to)
		if err != nil {
			near.Close()
			continue
		}
		w.mu.Lock()
		if w.cut {
			near.Close()
			far.Close()
		} else {
			w.ends[near], w.ends[far] = true, true
			w.tasks.Go(func() { w.carry(near, far, io.Copy) }) // both copies end when either connection is closed
			w.tasks.Go(func() { w.carry(far, near, w.copyFrames) })
		}
		w.mu.Unlock()
	}
}

func (w *Way) carry(from, to net.Conn, copy func(io.Writer, io.Reader) (int64, error)) {
	copy(to, from)
	from.Close()
	to.Close()
	w.mu.Lock()
	delete(w.ends, from)
	w.mu.Unlock()
}

// Unreadable makes the broker seem unable to deliver messages with the given body: new connections end with
// INTERNAL_ERROR at such a message.
func (w *Way) Unreadable(body string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unreadable = body
}

// copyFrames copies what the broker sends, up to an unreadable message.
func (w *Way) copyFrames(to io.Writer, from io.Reader) (int64, error) {
	w.mu.Lock()
	unreadable := w.unreadable
	w.mu.Unlock()
	if unreadable == "" {
		return io.Copy(to, from)
	}
	const head = 7 // bytes: type, channel, size
	for {
		frame := make([]byte, head)
		if _, err := io.ReadFull(from, frame); err != nil {
			return 0, err
		}
		frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame[3:])+1)...)
		if _, err := io.ReadFull(from, frame[head:]); err != nil {
			return 0, err
		}
		if frame[0] == amqp.FrameBody && string(frame[head:len(frame)-1]) == unreadable {
			end := &amqp.ConnectionClose{ReplyCode: uint16(amqp.InternalError), ReplyText: "INTERNAL_ERROR"}
			to.Write(amqp.AppendMethod(nil, 0, end))
			return io.Copy(io.Discard, from) // until the client hangs up
		}
		if _, err := to.Write(frame); err != nil {
			return 0, err
		}
	}
}

// Cut breaks all connections, and every new one, until Mend.
func (w *Way) Cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut = true
	for c := range w.ends {
		c.Close()
	}
}

// Mend makes new connections work again.
func (w *Way) Mend() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut = false
}
