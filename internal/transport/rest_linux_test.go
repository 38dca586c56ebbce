package transport

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"testing"
	"time"
)

// eventually waits until ok returns true.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !ok(); runtime.Gosched() {
		if time.Now().After(end) {
			t.Fatalf("it never happens that %s", what)
		}
	}
}

func (c *Conn) rests() bool {
	c.pokes.Lock()
	defer c.pokes.Unlock()
	return c.pokes.resting
}

// A pair is both ends of a connection with the protocol echo.
type pair struct {
	*testing.T
	front  *Front
	conn   *Conn
	client net.Conn
	in     *bufio.Reader
}

// unswept returns a Front without a sweeper, so that only the test decides when connections rest.
func unswept() *Front {
	return newFront(Options{Log: slog.New(slog.DiscardHandler), SocketMax: 1000, OutboxMax: 1 << 20})
}

// end closes f without waiting for its clients.
func end(t *testing.T, f *Front) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	f.Close(ctx)
	if f.Connections() > 0 {
		t.Errorf("%d connections are left", f.Connections())
	}
}

func newPair(t *testing.T, f *Front, secure *tls.Config, heartbeat time.Duration) *pair {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	f.Serve(l, secure, echo(heartbeat))
	p := &pair{T: t, front: f}
	p.client, err = net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if secure != nil {
		p.client = tls.Client(p.client, &tls.Config{InsecureSkipVerify: true})
	}
	t.Cleanup(func() { p.client.Close() })
	p.client.SetDeadline(time.Now().Add(patience))
	p.in = bufio.NewReader(p.client)
	p.echo()
	f.mu.Lock()
	defer f.mu.Unlock()
	p.conn = f.conns[f.accepted.Load()]
	return p
}

func (p *pair) expect(want string) {
	p.Helper()
	if got, err := p.in.ReadString('\n'); got != want {
		p.Fatalf("got %q, %v, want %q", got, err, want)
	}
}

func (p *pair) echo() {
	p.Helper()
	io.WriteString(p.client, "hello\n")
	p.expect("hello\n")
}

// waits returns when the reader waits for the socket.
func (p *pair) waits() {
	eventually(p.T, "the reader waits", func() bool { return p.conn.reader.Load() == mayRest })
}

func (p *pair) rest() {
	p.waits()
	p.conn.tire()
	eventually(p.T, "the connection rests", p.conn.rests)
}

// sweep sweeps n times, a second apart, and returns the time of the last sweep.
func (p *pair) sweep(from time.Time, n int) time.Time {
	for range n {
		from = from.Add(SweepEvery)
		p.front.look(from)
	}
	return from
}

func (p *pair) ended() {
	eventually(p.T, "the connection ends", func() bool { return p.front.Connections() == 0 })
}

// Everything that a waiting reader would notice wakes a resting connection.
func TestRest(t *testing.T) {
	cert, err := tls.LoadX509KeyPair("../../testdata/tls/server_cert.pem", "../../testdata/tls/server_key.pem")
	if err != nil {
		t.Fatal(err)
	}
	for name, event := range map[string]func(p *pair){
		"input": func(p *pair) {
			for range 3 {
				p.echo()
				p.rest()
			}
		},
		"poke": func(p *pair) {
			p.conn.Poke(func() { p.conn.handler.(*echoing).write([]byte("poked\n")) })
			p.expect("poked\n")
			p.rest()
			p.echo()
		},
		"client hangs up": func(p *pair) {
			p.client.Close()
			p.ended()
		},
		"write fails": func(p *pair) {
			p.conn.Socket().SetWriteDeadline(longAgo)
			p.conn.handler.(*echoing).write([]byte("lost\n"))
			p.ended()
		},
		"closing takes too long": func(p *pair) {
			p.conn.CloseIn(0)
			p.sweep(time.Now(), 1)
			p.ended()
		},
		"heartbeats are missed": func(p *pair) {
			p.conn.Out.beats = "" // or a failed write would end the connection too
			p.conn.heardAt.Store(0)
			now := p.sweep(p.front.began, 19)
			if p.conn.Silent() {
				p.Error("the client is cut too early")
			}
			p.sweep(now, 1)
			if !p.conn.Silent() {
				p.Fatal("the client is not cut in time")
			}
			p.ended()
		},
		"node stops": func(*pair) {},
	} {
		for kind, secure := range map[string]*tls.Config{"TCP": nil, "TLS": {Certificates: []tls.Certificate{cert}}} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				f := unswept()
				defer end(t, f)
				p := newPair(t, f, secure, 10*time.Second)
				p.rest()
				event(p)
			})
		}
	}
}

// A connection rests after restAfter without input, and not before.
func TestRestAfterSilence(t *testing.T) {
	f := unswept()
	defer end(t, f)
	p := newPair(t, f, nil, 0)
	p.waits()
	p.conn.heardAt.Store(0)
	now := p.sweep(f.began, int(restAfter/SweepEvery)-1)
	p.echo()
	p.echo() // an interruption that the first one overtook would have shown by now
	if n := p.conn.handler.(*echoing).idle.Load(); n > 0 {
		t.Error("the connection has rested too early")
	}
	p.waits()
	p.conn.heardAt.Store(0)
	p.sweep(now, 1)
	eventually(t, "the connection rests", p.conn.rests)
}

// Of many new connections only the last ones keep their readers.
func TestRestInAStorm(t *testing.T) {
	f := unswept()
	defer end(t, f)
	first := newPair(t, f, nil, 0)
	first.waits()
	for range restBehind {
		newPair(t, f, nil, 0)
	}
	eventually(t, "the first connection rests", first.conn.rests)
}

// No input and no poke is lost while a connection begins to rest.
func TestRestRaces(t *testing.T) {
	f := unswept()
	defer end(t, f)
	p := newPair(t, f, nil, 0)
	for range 2000 {
		var both sync.WaitGroup
		both.Go(p.conn.tire)
		p.echo()
		both.Go(p.conn.tire)
		both.Add(1)
		p.conn.Poke(both.Done)
		both.Wait()
	}
}
