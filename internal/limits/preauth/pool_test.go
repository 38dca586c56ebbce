package preauth

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/limits/budget"
)

// A host has a Pool with a small budget, and one port whose clients log in by sending a newline.
type host struct {
	*Pool
	port    *Port
	lines   bytes.Buffer // the log
	stop    chan struct{}
	tasks   sync.WaitGroup
	backlog chan net.Conn
}

const memoryMax, inputMax = 16 << 20, 100 << 10

// newAccount returns an account for the given bytes.
func newAccount(bytes int64) *budget.Account {
	p := budget.NewBranch("preauth", budget.Whole, nil)
	p.SetLimit(bytes)
	return p.NewAccount("node", "")
}

func newHost(t *testing.T) *host {
	h := &host{stop: make(chan struct{}), backlog: make(chan net.Conn, 10_000)}
	h.Pool = NewPool(slog.New(slog.NewTextHandler(&h.lines, nil)))
	h.SetAccount(newAccount(memoryMax))
	h.port = h.NewPort("test", inputMax)
	h.tasks.Go(func() {
		for nc := range h.backlog {
			if c := h.port.Add(nc, false, h.stop); c != nil {
				h.tasks.Go(func() { h.serve(t, c) })
			}
		}
	})
	return h
}

func (h *host) serve(t *testing.T, c *Conn) {
	defer c.Close()
	defer c.Release()
	c.SetDeadline(time.Now().Add(10 * time.Second))
	for b := make([]byte, 4<<10); ; {
		n, err := c.Read(b)
		if used := h.memory.Account.Used(); used > memoryMax+reservedSockets*socketBytes {
			t.Errorf("%d bytes are charged", used)
		}
		if err != nil {
			return
		}
		if b[n-1] == '\n' {
			c.Write([]byte("ok"))
			return
		}
	}
}

// connect runs a client in the background.
func (h *host) connect(client func(net.Conn)) {
	here, there := net.Pipe()
	h.backlog <- there
	h.tasks.Go(func() {
		defer here.Close()
		client(here)
	})
}

func (h *host) close(t *testing.T) {
	close(h.backlog)
	h.tasks.Wait()
	if h.memory.Account.Used() != 0 || h.port.sockets != 0 {
		t.Errorf("%d sockets and %d bytes are left", h.port.sockets, h.memory.Account.Used())
	}
}

// logIn sends a token of 2 KiB, after a round trip of 100 ms.
func logIn(c net.Conn) error {
	c.Write([]byte("hello"))
	time.Sleep(100 * time.Millisecond)
	c.Write([]byte(strings.Repeat("t", 2<<10) + "\n"))
	_, err := io.ReadFull(c, make([]byte, 2))
	return err
}

// TestHonestClientsGetIn has more clients connect at once than the Pool holds, behind sockets that never log in.
func TestHonestClientsGetIn(t *testing.T) {
	sendAndWait := func(size int) func(net.Conn) {
		return func(c net.Conn) {
			if size > 0 {
				c.Write(make([]byte, size))
			}
			io.Copy(io.Discard, c)
		}
	}
	for name, tt := range map[string]struct {
		sockets int
		client  func(net.Conn)
		most    time.Duration
	}{
		"alone":  {0, nil, 2 * time.Second},
		"silent": {1000, sendAndWait(0), 5 * time.Second},
		"quiet":  {1000, sendAndWait(8), 5 * time.Second},
		"large":  {200, sendAndWait(64 << 10), 20 * time.Second}, // at worst a dozen at a time, for a second each
		"trickling": {800, func(c net.Conn) {
			for err := error(nil); err == nil; time.Sleep(500 * time.Millisecond) {
				_, err = c.Write([]byte{0})
			}
		}, 8 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHost(t)
				for range tt.sockets {
					h.connect(tt.client)
				}
				began := time.Now()
				for range 1000 {
					h.connect(func(c net.Conn) {
						if err := logIn(c); err != nil || time.Since(began) > tt.most {
							t.Errorf("a login after %v: %v", time.Since(began), err)
						}
					})
				}
				h.close(t)
				if n := strings.Count(h.lines.String(), ErrStalled.Error()); n != min(tt.sockets, 1) {
					t.Errorf("the log has %d lines about stalled sockets:\n%s", n, &h.lines)
				}
			})
		})
	}
}

// TestTLSClientsGetIn has more clients than the Pool holds, whose input comes in the steps of a TLS handshake.
func TestTLSClientsGetIn(t *testing.T) {
	for name, steps := range map[string][]int{
		"password":    {1800, 100, 30, 600},
		"certificate": {1800, 2800, 30, 600},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pool := NewPool(slog.New(slog.DiscardHandler))
				pool.SetAccount(newAccount(8 << 20)) // the smallest budget of a node
				port := pool.NewPort("test", inputMax)
				var failed atomic.Int32
				var clients sync.WaitGroup
				for range 1000 {
					_, there := net.Pipe()
					c := port.Add(there, true, nil)
					clients.Go(func() {
						defer c.Release()
						for _, bytes := range steps {
							time.Sleep(500 * time.Millisecond)
							if _, err := c.Count(bytes, nil); err != nil {
								failed.Add(1)
								return
							}
						}
					})
				}
				clients.Wait()
				if failed.Load() > 0 {
					t.Errorf("%d clients have not got in", failed.Load())
				}
			})
		})
	}
}

func TestInputIsLimitedUntilRelease(t *testing.T) {
	port := NewPool(slog.New(slog.DiscardHandler)).NewPort("test", inputMax)
	for released, want := range map[bool]error{false: ErrInput, true: nil} {
		here, there := net.Pipe()
		c := port.Add(there, false, nil)
		if released {
			c.Release()
		}
		if _, err := c.Count(inputMax+1, nil); !errors.Is(err, want) {
			t.Errorf("released %v: %v, want %v", released, err, want)
		}
		here.Close()
	}
}

// TestFullPool fills the Pool with sockets that wait for a back end.
func TestFullPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := NewPool(slog.New(slog.DiscardHandler))
		pool.socketsMax = reservedSockets
		flooded, other := pool.NewPort("flooded", inputMax), pool.NewPort("other", inputMax)
		add := func(p *Port) *Conn {
			stop := make(chan struct{})
			defer time.AfterFunc(time.Minute, func() { close(stop) }).Stop()
			_, there := net.Pipe()
			return p.Add(there, false, stop)
		}
		var last *Conn
		for range reservedSockets {
			last = add(flooded)
			last.SetBusy(true)
		}
		if add(flooded) != nil {
			t.Error("a busy socket has lost its place")
		}
		c := add(other)
		if c == nil {
			t.Fatal("the flood keeps the clients of another port out")
		}
		c.Release()
		last.SetBusy(false)
		if add(flooded) == nil {
			t.Fatal("a stalled socket keeps its place")
		}
		<-last.Closed()
	})
}

// TestDelayedSocketsGiveWay fills the Pool with delayed sockets, and notes which of them new sockets replace.
func TestDelayedSocketsGiveWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool, began := NewPool(slog.New(slog.DiscardHandler)), time.Now()
		flooded, other := pool.NewPort("flooded", inputMax), pool.NewPort("other", inputMax)
		add := func(p *Port) *Conn {
			_, there := net.Pipe()
			c := p.Add(there, false, nil)
			c.SetBusy(true)
			return c
		}
		refused := add(flooded)
		refused.Delay(Refusal)
		var waiting []*Conn
		for range reservedSockets + 2 {
			c := add(flooded)
			c.Delay(Admission)
			waiting = append(waiting, c)
		}
		bystander := add(other)
		bystander.Delay(Admission)
		pool.socketsMax = pool.sockets.Len()
		for i, victim := range []*Conn{refused, waiting[reservedSockets+1], waiting[reservedSockets]} {
			add(flooded)
			if victim.err != ErrDelayed || pool.sockets.Len() != pool.socketsMax || time.Since(began) > 0 {
				t.Fatalf("socket %d: %v after %v", i, victim.err, time.Since(began))
			}
		}
		if flooded.CloseStalled() || other.CloseStalled() {
			t.Error("one of the last sockets that may still get in is closed")
		}
	})
}

func TestRestartKeepsTheCharge(t *testing.T) {
	p := NewPool(slog.New(slog.DiscardHandler))
	ours, theirs := net.Pipe()
	defer theirs.Close()
	c := p.NewPort("test", 1<<20).Add(ours, false, nil)
	c.Count(60_000, nil)
	before := p.memory.Bytes()
	c.Restart()
	c.Count(1, nil)
	if p.memory.Bytes() != before {
		t.Errorf("%d bytes are charged after the login, and %d before it", p.memory.Bytes(), before)
	}
	c.Release()
	if p.memory.Bytes() != 0 {
		t.Errorf("%d bytes stay charged", p.memory.Bytes())
	}
}
