package linktest

import (
	"io"
	"net"
	"sync"
	"testing"
)

// A Way is a TCP proxy for a broker, which can break connections.
type Way struct {
	Addr string // address of the proxy

	to    string
	l     net.Listener
	tasks sync.WaitGroup

	mu   sync.Mutex // guards the fields below
	cut  bool
	ends map[net.Conn]bool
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
			w.tasks.Go(func() { w.carry(near, far) }) // both copies end when either connection is closed
			w.tasks.Go(func() { w.carry(far, near) })
		}
		w.mu.Unlock()
	}
}

func (w *Way) carry(from, to net.Conn) {
	io.Copy(to, from)
	from.Close()
	to.Close()
	w.mu.Lock()
	delete(w.ends, from)
	w.mu.Unlock()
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
