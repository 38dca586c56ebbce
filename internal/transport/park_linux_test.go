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
	for end := time.Now().Add(testTimeout); !ok(); runtime.Gosched() {
		if time.Now().After(end) {
			t.Fatalf("it never happens that %s", what)
		}
	}
}

func (c *Conn) isParked() bool {
	c.interrupts.Lock()
	defer c.interrupts.Unlock()
	return c.interrupts.parked
}

// A pair is both ends of a connection with the protocol echo.
type pair struct {
	*testing.T
	server *Server
	conn   *Conn
	client net.Conn
	in     *bufio.Reader
}

// unswept returns a Server without a sweeper, so that only the test decides when connections park.
func unswept() *Server {
	return newServer(Options{Log: slog.New(slog.DiscardHandler), SocketMax: 1000, OutboxMax: 1 << 20})
}

// end closes s without waiting for its clients.
func end(t *testing.T, s *Server) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	s.Close(ctx)
	if s.Connections() > 0 {
		t.Errorf("%d connections are left", s.Connections())
	}
}

func newPair(t *testing.T, s *Server, secure *tls.Config, heartbeat time.Duration) *pair {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	s.Serve(l, secure, echo(heartbeat))
	p := &pair{T: t, server: s}
	p.client, err = net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if secure != nil {
		p.client = tls.Client(p.client, &tls.Config{InsecureSkipVerify: true})
	}
	t.Cleanup(func() { p.client.Close() })
	p.client.SetDeadline(time.Now().Add(testTimeout))
	p.in = bufio.NewReader(p.client)
	p.echo()
	s.mu.Lock()
	defer s.mu.Unlock()
	p.conn = s.conns[s.accepted.Load()]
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
	eventually(p.T, "the reader waits", func() bool { return p.conn.reader.Load() == mayPark })
}

func (p *pair) park() {
	p.waits()
	p.conn.requestPark()
	eventually(p.T, "the connection parks", p.conn.isParked)
}

// sweep sweeps n times, a second apart, and returns the time of the last sweep.
func (p *pair) sweep(from time.Time, n int) time.Time {
	for range n {
		from = from.Add(SweepEvery)
		p.server.sweepAll(from)
	}
	return from
}

func (p *pair) ended() {
	eventually(p.T, "the connection ends", func() bool { return p.server.Connections() == 0 })
}

// Everything that a waiting reader would notice wakes a parked connection.
func TestPark(t *testing.T) {
	cert, err := tls.LoadX509KeyPair("../../testdata/tls/server_cert.pem", "../../testdata/tls/server_key.pem")
	if err != nil {
		t.Fatal(err)
	}
	for name, event := range map[string]func(p *pair){
		"input": func(p *pair) {
			for range 3 {
				p.echo()
				p.park()
			}
		},
		"interrupt": func(p *pair) {
			p.conn.Interrupt(func() { p.conn.handler.(*echoing).write([]byte("interrupted\n")) })
			p.expect("interrupted\n")
			p.park()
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
			p.sweep(p.server.began, 1)
			p.conn.CloseIn(0)
			p.sweep(time.Now(), 1)
			p.ended()
		},
		"heartbeats are missed": func(p *pair) {
			p.conn.Out.heartbeat = "" // or a failed write would end the connection too
			p.conn.aliveAt.Store(0)
			now := p.sweep(p.server.began, 19)
			if p.conn.MissedHeartbeats() {
				p.Error("the client is cut too early")
			}
			p.sweep(now, 1)
			if !p.conn.MissedHeartbeats() {
				p.Fatal("the client is not cut in time")
			}
			p.ended()
		},
		"heartbeat": func(p *pair) {
			for range 3 {
				p.conn.aliveAt.Store(0)
				io.WriteString(p.client, "beat\n")
				eventually(p.T, "the heartbeat counts", func() bool { return p.conn.aliveAt.Load() > 0 })
				eventually(p.T, "the connection is parked without a sweep", p.conn.isParked)
			}
			if n := p.conn.handler.(*echoing).idle.Load(); p.conn.plain() && n != 1 {
				p.Errorf("there were %d readers", n)
			}
			p.echo()
		},
		"heartbeat and input": func(p *pair) {
			for range 20 { // TLS may read both records at once
				io.WriteString(p.client, "beat\n")
				io.WriteString(p.client, "hello\n")
				p.expect("hello\n")
				p.conn.requestPark()
			}
		},
		"node stops": func(*pair) {},
	} {
		for kind, secure := range map[string]*tls.Config{"TCP": nil, "TLS": {Certificates: []tls.Certificate{cert}}} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				s := unswept()
				defer end(t, s)
				p := newPair(t, s, secure, 10*time.Second)
				p.park()
				event(p)
			})
		}
	}
}

// Input that looks like a heartbeat may be the rest of a frame.
func TestNoHeartbeatWithinAFrame(t *testing.T) {
	s := unswept()
	defer end(t, s)
	p := newPair(t, s, nil, 0)
	p.park()
	p.conn.interrupts.Lock()
	p.conn.In.Filled(copy(p.conn.In.Space(), "\n"))
	p.conn.interrupts.Unlock()
	io.WriteString(p.client, "beat\n")
	p.expect("\n") // the reader has run
}

// A connection parks after parkAfter without input, and not before.
func TestParkAfterSilence(t *testing.T) {
	s := unswept()
	defer end(t, s)
	p := newPair(t, s, nil, 0)
	p.waits()
	p.conn.aliveAt.Store(0)
	now := p.sweep(s.began, int(parkAfter/SweepEvery)-1)
	p.echo()
	p.echo() // an interruption that the first one overtook would have shown by now
	if n := p.conn.handler.(*echoing).idle.Load(); n > 0 {
		t.Error("the connection has parked too early")
	}
	p.waits()
	p.conn.aliveAt.Store(0)
	p.sweep(now, 1)
	eventually(t, "the connection parks", p.conn.isParked)
}

// Of many new connections only the last ones keep their readers.
func TestParkInAStorm(t *testing.T) {
	s := unswept()
	defer end(t, s)
	first := newPair(t, s, nil, 0)
	first.waits()
	for range parkDistance {
		newPair(t, s, nil, 0)
	}
	eventually(t, "the first connection parks", first.conn.isParked)
}

// No input and no interrupt is lost while a connection begins to park.
func TestParkRaces(t *testing.T) {
	s := unswept()
	defer end(t, s)
	p := newPair(t, s, nil, 0)
	for range 2000 {
		var both sync.WaitGroup
		both.Go(p.conn.requestPark)
		p.echo()
		both.Go(p.conn.requestPark)
		both.Add(1)
		p.conn.Interrupt(both.Done)
		both.Wait()
	}
}

// sweeps sweeps n times like sweep, and returns how often the Handler was called. The clock of the test advances.
func (p *pair) sweeps(now *time.Time, n int) int {
	calls := &p.conn.handler.(*echoing).sweeps
	calls.Store(0)
	*now = p.sweep(*now, n)
	return int(calls.Load())
}

// settled returns when the outbox has no writer.
func (p *pair) settled() {
	eventually(p.T, "the writer ends", func() bool {
		idle, _ := p.conn.Out.sweep()
		return idle
	})
}

// The sweeper leaves out a parked connection, until anything happens that may start a timeout.
func TestSweepsArePostponed(t *testing.T) {
	for name, event := range map[string]func(p *pair){
		"input":     func(p *pair) { p.echo() },
		"interrupt": func(p *pair) { p.conn.Interrupt(func() {}) },
		"output":    func(p *pair) { p.conn.handler.(*echoing).write([]byte("delivery\n")) },
		"a queue waits": func(p *pair) {
			p.conn.Out.Lock()
			defer p.conn.Out.Unlock()
			p.conn.Out.Room(nil, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := unswept()
			defer end(t, s)
			p, now := newPair(t, s, nil, 0), s.began
			p.park()
			p.settled()
			if n := p.sweeps(&now, 10); n != 1 {
				t.Errorf("an idle connection is swept %d times", n)
			}
			p.conn.handler.(*echoing).hasTimeout.Store(true)
			event(p)
			if n := p.sweeps(&now, 10); n != 10 {
				t.Errorf("a connection with a timeout is swept %d times of 10", n)
			}
		})
	}
}

// A parked connection is swept when its heartbeat is due, and not before.
func TestHeartbeatOfParkedConnection(t *testing.T) {
	s := unswept()
	defer end(t, s)
	p, now := newPair(t, s, nil, time.Minute), s.began
	p.park()
	p.settled()
	p.conn.Out.lastWrote = s.began
	if n := p.sweeps(&now, 29); n != 1 {
		t.Errorf("swept %d times before the heartbeat", n)
	}
	p.sweeps(&now, 1)
	p.expect("beat\n")
}

// The entries of a schedule move when others are removed.
func TestScheduleAfterRemoval(t *testing.T) {
	s := new(Server)
	conns := []*Conn{{server: s}, {server: s}, {server: s}}
	for _, c := range conns {
		s.schedule.add(c)
		c.postponed.Store(true)
		s.schedule.postpone(c, never)
	}
	s.schedule.remove(conns[0])
	conns[0].resumeSweeps()
	if due := s.schedule.takeDue(time.Hour, nil); len(due) != 0 {
		t.Errorf("%d connections are due for a removed connection", len(due))
	}
	conns[2].resumeSweeps()
	s.schedule.postpone(conns[2], never) // too late
	if due := s.schedule.takeDue(time.Hour, nil); len(due) != 1 || due[0] != conns[2] {
		t.Errorf("%d connections are due, want the last one", len(due))
	}
}
