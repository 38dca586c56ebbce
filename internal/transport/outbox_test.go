package transport

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// connect returns a client of the protocol echo, and its Conn.
func connect(t *testing.T, secure bool) (net.Conn, *Conn) {
	t.Helper()
	f, _ := start(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	var config *tls.Config
	if secure {
		cert, err := tls.LoadX509KeyPair("../../testdata/tls/server_cert.pem", "../../testdata/tls/server_key.pem")
		if err != nil {
			t.Fatal(err)
		}
		config = &tls.Config{Certificates: []tls.Certificate{cert}}
		client = tls.Client(client, &tls.Config{InsecureSkipVerify: true})
	}
	t.Cleanup(func() { client.Close() })
	client.SetDeadline(time.Now().Add(testTimeout))
	f.Serve(l, config, echo(0))
	if secure {
		if err := client.(*tls.Conn).Handshake(); err != nil {
			t.Fatal(err)
		}
	}
	var c *Conn
	for c == nil || c.reader.Load() == busy {
		runtime.Gosched()
		f.each(func(one *Conn) { c = one })
	}
	return client, c
}

func receive(t *testing.T, client net.Conn, want []byte) {
	t.Helper()
	got := make([]byte, len(want))
	if n, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("received %d bytes that differ from the %d sent: %v", n, len(want), err)
	}
}

// add appends output as a protocol does, long after the last write.
func add(c *Conn, b []byte) {
	c.Out.Lock()
	c.Out.lastWrote = time.Time{}
	c.Out.Unlock()
	c.handler.(*echoing).write(b)
}

// state returns whether c has a writer, and the number of bytes that wait for one.
func state(c *Conn) (writing bool, waiting int) {
	c.Out.Lock()
	defer c.Out.Unlock()
	return c.Out.writing, len(c.Out.Buf)
}

func bothKinds(t *testing.T, test func(t *testing.T, client net.Conn, c *Conn)) {
	for name, secure := range map[string]bool{"TCP": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			client, c := connect(t, secure)
			test(t, client, c)
		})
	}
}

// Small output of a held outbox waits for the holder, and is written before Flush returns.
func TestHolderWrites(t *testing.T) {
	bothKinds(t, func(t *testing.T, client net.Conn, c *Conn) {
		if !c.Out.Hold() || c.Out.Hold() {
			t.Fatal("the outbox does not have exactly one holder")
		}
		add(c, []byte("small"))
		if writing, n := state(c); writing || n != 5 {
			t.Errorf("before Flush: writer %v, %d bytes wait", writing, n)
		}
		c.Out.Flush()
		if writing, n := state(c); writing || n != 0 {
			t.Errorf("after Flush: writer %v, %d bytes wait", writing, n)
		}
		receive(t, client, []byte("small"))
	})
}

// Large output does not wait for the holder, and Release passes small output to a goroutine.
func TestHoldEnds(t *testing.T) {
	bothKinds(t, func(t *testing.T, client net.Conn, c *Conn) {
		c.Out.Hold()
		add(c, []byte("small"))
		c.Out.Release()
		receive(t, client, []byte("small"))
		c.Out.Hold()
		large := make([]byte, flushMax+1)
		add(c, large)
		receive(t, client, large)
	})
}

// A client that does not read never blocks a caller of Flush. Once it reads, it gets everything in order, including the
// rest of the write that found the socket full.
func TestFlushNeverBlocks(t *testing.T) {
	for _, more := range []int{0, 10} { // writes after the socket is full
		bothKinds(t, func(t *testing.T, client net.Conn, c *Conn) {
			var sent []byte
			for i, left := 0, more+1; left > 0; i++ {
				chunk := bytes.Repeat([]byte{byte(i)}, 10_001)
				sent = append(sent, chunk...)
				c.Out.Hold()
				add(c, chunk)
				c.Out.Flush()
				if writing, _ := state(c); writing {
					left--
				} else if len(sent) > 64<<20 {
					t.Fatal("no goroutine takes over")
				}
			}
			receive(t, client, sent)
		})
	}
}

// A queue that waits for room is called after a Flush, but not by its caller, which may be the runner of a queue.
func TestFlushRunsNoQueue(t *testing.T) {
	client, c := connect(t, false)
	flushed, called := make(chan struct{}), make(chan struct{}, 10)
	q := queue.New(queue.Config{}, queue.NoSettings(), queuetest.NopOwner{}, queue.DefaultInboxMax, queue.Storage{
		Open: func() queue.Log { return nil },
		Mode: func() queue.Mode {
			<-flushed
			called <- struct{}{}
			return queue.Direct
		},
	})
	c.Out.Hold()
	add(c, []byte("small"))
	c.Out.Lock()
	c.Out.waiters.wait(waiter{q, c.Out.Limit()})
	c.Out.Unlock()
	c.Out.Flush()
	close(flushed)
	receive(t, client, []byte("small"))
	<-called
}

// The sweeper serves all connections, so it must not wait for one whose writer is stuck with the socket's backlog. TLS
// does not know of that write, and would queue its closing alert behind it.
func TestCloseDoesNotWaitForTheBacklog(t *testing.T) {
	for name, end := range map[string]func(c *Conn){
		"missed heartbeats": func(c *Conn) {
			c.heartbeat.Store(int64(time.Second))
			c.sweep(time.Now().Add(time.Hour))
		},
		"not closed in time": func(c *Conn) {
			c.CloseIn(0)
			c.sweep(time.Now().Add(time.Hour))
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, c := connect(t, true)
			socket := &deadlines{Conn: c.sock.Conn}
			c.sock.Conn = socket
			for writing := false; !writing; writing, _ = state(c) {
				c.Out.Hold()
				add(c, make([]byte, 10_000))
				c.Out.Flush()
			}
			end(c)
			if socket.set.Load() {
				t.Error("TLS has tried to write its closing alert, which waits for the client")
			}
		})
	}
}

// deadlines notices a write deadline on the open socket, which TLS sets before it writes its closing alert.
type deadlines struct {
	net.Conn
	set, closed atomic.Bool
}

func (d *deadlines) Close() error {
	d.closed.Store(true)
	return d.Conn.Close()
}

func (d *deadlines) SetWriteDeadline(t time.Time) error {
	if !d.closed.Load() {
		d.set.Store(true)
	}
	return d.Conn.SetWriteDeadline(t)
}

// Heartbeats do not wait for output that depends on a queue.
func TestHeartbeatOvertakes(t *testing.T) {
	bothKinds(t, func(t *testing.T, client net.Conn, c *Conn) {
		o := &c.Out
		o.heartbeat = "beat"
		for name, stalled := range map[string]*bool{"corked": &o.corked, "the writer runs a queue": &o.writing} {
			for writing, beating := true, true; writing || beating; runtime.Gosched() { // the previous round
				o.Lock()
				writing, beating = o.writing, o.writingHeartbeat
				*stalled = *stalled || !writing && !beating
				o.Unlock()
			}
			add(c, []byte(name))
			o.sendHeartbeat(time.Now().Add(time.Hour), time.Second)
			receive(t, client, []byte("beat"))
			o.Lock()
			*stalled = false
			o.Wake()
			o.Unlock()
			receive(t, client, []byte(name))
		}
	})
}

// A body arrives whole and in its place, whether it is copied or spliced, and after its owner has released it.
func TestAppendBody(t *testing.T) {
	bothKinds(t, func(t *testing.T, client net.Conn, c *Conn) {
		for _, size := range []int{0, 10, spliceLarge} {
			body := bytes.Repeat([]byte{'b'}, size)
			m := amqp.Compose("", "", new(amqp.Properties), body)
			c.Out.Lock()
			c.Out.Prepare()
			c.Out.Buf = append(c.Out.Buf, '<')
			c.Out.AppendBody(m)
			c.Out.Buf = append(c.Out.Buf, '>')
			c.Out.Unlock()
			m.Release(1)
			c.Out.Flush()
			receive(t, client, []byte("<"+string(body)+">"))
		}
	})
}
