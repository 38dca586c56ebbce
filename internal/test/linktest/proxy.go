package linktest

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// A Proxy is a TCP proxy for a broker, which can break connections.
type Proxy struct {
	Addr string // address of the proxy

	to    string
	l     net.Listener
	tasks sync.WaitGroup

	mu         sync.Mutex // guards the fields below
	cut        bool
	unreadable string // see Unreadable
	ends       map[net.Conn]bool
}

// NewProxy returns a Proxy to a TCP address. It is closed at the end of the test.
func NewProxy(t testing.TB, addr string) *Proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{Addr: l.Addr().String(), to: addr, l: l, ends: make(map[net.Conn]bool)}
	p.tasks.Go(p.accept) // ends when l is closed
	t.Cleanup(func() {
		l.Close()
		p.Cut()
		p.tasks.Wait()
	})
	return p
}

func (p *Proxy) accept() {
	for {
		downstream, err := p.l.Accept()
		if err != nil {
			return
		}
		upstream, err := net.Dial("tcp", p.to)
		if err != nil {
			downstream.Close()
			continue
		}
		p.mu.Lock()
		if p.cut {
			downstream.Close()
			upstream.Close()
		} else {
			p.ends[downstream], p.ends[upstream] = true, true
			// both copies end when either connection is closed
			p.tasks.Go(func() { p.forward(downstream, upstream, io.Copy) })
			p.tasks.Go(func() { p.forward(upstream, downstream, p.copyFrames) })
		}
		p.mu.Unlock()
	}
}

func (p *Proxy) forward(from, to net.Conn, copy func(io.Writer, io.Reader) (int64, error)) {
	copy(to, from)
	from.Close()
	to.Close()
	p.mu.Lock()
	delete(p.ends, from)
	p.mu.Unlock()
}

// Unreadable makes the broker seem unable to deliver messages with the given body: new connections of AMQP
// 0-9-1 end with INTERNAL_ERROR at such a message.
func (p *Proxy) Unreadable(body string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unreadable = body
}

// copyFrames copies what the broker sends, up to an unreadable message.
func (p *Proxy) copyFrames(to io.Writer, from io.Reader) (int64, error) {
	p.mu.Lock()
	unreadable := p.unreadable
	p.mu.Unlock()
	if unreadable == "" {
		return io.Copy(to, from)
	}
	buffered := bufio.NewReader(from)
	from = buffered
	if start, _ := buffered.Peek(4); string(start) == "AMQP" { // only AMQP 1.0 begins so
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

// Cut breaks all connections, and every new one, until Restore.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cut = true
	for c := range p.ends {
		c.Close()
	}
}

// Restore makes new connections work again.
func (p *Proxy) Restore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cut = false
}
