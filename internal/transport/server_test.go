package transport

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/panics"
)

// testTimeout is the timeout for all waits in tests. Only an event that never happens reaches it.
const testTimeout = 3 * time.Minute

// An echo is a protocol that returns the client's input. Its heartbeat is the line "beat", at the given interval.
type echo time.Duration

// Open implements Protocol.
func (e echo) Open(c *Conn) Handler { return &echoing{Conn: c, heartbeat: time.Duration(e)} }

type echoing struct {
	*Conn
	heartbeat time.Duration
	idle      atomic.Int32 // times that the reader got ErrIdle
	bye       bool         // the client was notified of the shutdown

	sweeps     atomic.Int32 // calls of Sweep
	hasTimeout atomic.Bool  // the result of Sweep
}

// Start implements Handler.
func (e *echoing) Start(err error) {
	if err != nil {
		e.End(false)
		return
	}
	e.EndHandshake(e.heartbeat, "beat\n")
}

// Serve implements Handler.
func (e *echoing) Serve() {
	for !e.bye {
		n, err := e.ReadOrPark()
		switch {
		case n > 0:
			if input := e.In.Peek(n); string(input) != "beat\n" {
				e.write(bytes.TrimPrefix(input, []byte("beat\n")))
			}
			e.In.Skip(n)
		case errors.Is(err, os.ErrDeadlineExceeded):
			e.RunInterrupts()
		case err == ErrIdle:
			e.idle.Add(1)
			return
		default:
			e.End(false)
			return
		}
	}
	e.End(true)
}

func (e *echoing) write(b []byte) {
	e.Out.Lock()
	defer e.Out.Unlock()
	e.Out.Prepare()
	e.Out.Buf = append(e.Out.Buf, b...)
	e.Out.Wake()
}

// Shutdown implements Handler.
func (e *echoing) Shutdown() {
	if !e.IsShuttingDown() {
		panic("a connection that ended now would not know that the node is the cause")
	}
	e.Interrupt(func() {
		e.write([]byte("bye\n"))
		e.bye = true
	})
}

func (e *echoing) AppendDeferred() {}

func (e *echoing) Panicked(p *panics.Panic) { panic(p) }
func (e *echoing) Wrote(int)                {}

func (e *echoing) Sweep(time.Time) bool {
	e.sweeps.Add(1)
	return e.hasTimeout.Load()
}

// start makes a Server that takes one client at a time. It is closed with the test, or by the function returned.
func start(t *testing.T) (*Server, func()) {
	f := New(Options{Log: slog.New(slog.DiscardHandler), SocketMax: 1, OutboxMax: 1 << 20})
	stop := sync.OnceFunc(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		f.Close(ctx)
	})
	t.Cleanup(stop)
	return f, stop
}

// A client of any protocol is accepted, read, answered, and notified when the node closes. A client beyond the limit is
// refused.
func TestProtocol(t *testing.T) {
	f, stop := start(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f.Serve(l, nil, echo(0))
	dial := func() *bufio.ReadWriter {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		c.SetDeadline(time.Now().Add(testTimeout))
		return bufio.NewReadWriter(bufio.NewReader(c), bufio.NewWriter(c))
	}
	client := dial()
	for _, line := range []string{"one\n", "two\n"} {
		client.WriteString(line)
		client.Flush()
		if got, err := client.ReadString('\n'); got != line {
			t.Fatalf("got %q, %v, want %q", got, err, line)
		}
	}
	if got, err := dial().ReadString('\n'); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a second client is let in: %q, %v", got, err)
	}
	go stop() // ends when the client has gone
	if got, err := io.ReadAll(client); string(got) != "bye\n" {
		t.Errorf("at the end came %q, %v", got, err)
	}
}

// After a node or its machine was suspended, its clients still get their full heartbeat timeout.
func TestHeartbeatsAfterAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := start(t)
		ours, theirs := net.Pipe()
		defer ours.Close()
		go io.Copy(io.Discard, ours) // ends with the connection
		f.ServeInProcess(theirs, echo(time.Minute))
		var client *Conn
		f.each(func(c *Conn) { client = c })
		synctest.Wait()
		now := time.Now().Add(time.Hour)
		f.sweepAll(now)
		sweeps := 0
		for ; !client.MissedHeartbeats() && sweeps < 200; sweeps++ {
			now = now.Add(SweepEvery)
			f.sweepAll(now)
		}
		if sweeps != 119 { // one second of the suspension counts
			t.Errorf("after an hour's stop a silent client is cut by sweep %d, want 119", sweeps)
		}
	})
}

// The output for a client that is behind retains about as much memory as its size, not the much larger buffers that it
// arrived in.
func TestWaitingForSlowClient(t *testing.T) {
	const size = 5 << 10
	for _, tt := range []struct {
		name string
		held int  // bytes of each message's buffer
		all  bool // are spliced
	}{{"small parts of buffers", 256 << 10, false}, {"most of buffers", size + 100, true}} {
		t.Run(tt.name, func(t *testing.T) {
			var o Outbox
			for range 100 {
				b := amqp.NewBuffer(tt.held)
				m := amqp.NewMessage(b)
				m.SetHeader(amqp.AppendHeader(nil, &amqp.Properties{}, size), b)
				m.Size = size
				m.AddBody(b.Bytes()[:size], b)
				if o.Splices(m) {
					o.Splice(m.Body)
					o.Keep(m)
				}
				m.Release(1)
			}
			if n := len(o.splices); (n == 100) != tt.all || n > RoomStep/size+1 && !tt.all {
				t.Errorf("the buffers of %d messages of 100 are held", n)
			}
			o.shrink()
		})
	}
}
