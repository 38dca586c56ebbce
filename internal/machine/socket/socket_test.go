package socket

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/wait"
)

// pair returns the ends of a connection whose buffers are small.
func pair(t *testing.T) (*Conn, net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	theirs, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	ours, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	ours.(*net.TCPConn).SetWriteBuffer(32 << 10)
	for _, c := range []net.Conn{ours, theirs} {
		c.SetDeadline(time.Now().Add(3 * time.Minute))
		t.Cleanup(func() { c.Close() })
	}
	return New(ours), theirs
}

func TestHungUp(t *testing.T) {
	for name, end := range map[string]func(ours *Conn, theirs *net.TCPConn){
		"end of output": func(_ *Conn, theirs *net.TCPConn) { theirs.CloseWrite() },
		"reset":         func(_ *Conn, theirs *net.TCPConn) { theirs.SetLinger(0); theirs.Close() },
		"closed here":   func(ours *Conn, _ *net.TCPConn) { ours.Close() },
	} {
		ours, theirs := pair(t)
		theirs.Write([]byte("unread"))
		if ours.HungUp() {
			t.Error("unread input counts as a hang-up")
		}
		end(ours, theirs.(*net.TCPConn))
		wait.Until(t, name+" is noticed", ours.HungUp)
	}
}

// pattern returns n bytes in which any loss or change of order shows.
func pattern(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i ^ i>>8 ^ i>>16)
	}
	return b
}

// Writes that may not wait fill the socket and then the backlog. The peer gets all of it in order.
func TestBacklog(t *testing.T) {
	c, peer := pair(t)
	c.SetWait(false)
	all, sent := pattern(32<<20), 0
	for ; ; sent += 1000 {
		n, err := c.Write(all[sent : sent+1000])
		if errors.Is(err, ErrBacklog) && n == 0 {
			break
		} else if n != 1000 || err != nil {
			t.Fatalf("write at %d: %d, %v", sent, n, err)
		}
	}
	if n := c.Backlog(); n <= backlogMax-1000 || n > backlogMax {
		t.Errorf("backlog of %d bytes when it is full", n)
	}
	got := make(chan []byte)
	go func() { // ends when c is closed
		b, _ := io.ReadAll(peer)
		got <- b
	}()
	if err := c.SetWait(true); err != nil || c.Backlog() != 0 {
		t.Errorf("after waiting: %v, backlog of %d bytes", err, c.Backlog())
	}
	all = all[:sent+1<<20]
	if n, err := c.Write(all[sent:]); n != 1<<20 || err != nil {
		t.Errorf("write that waits: %d, %v", n, err)
	}
	c.Close()
	if b := <-got; !bytes.Equal(b, all) {
		t.Errorf("the peer got %d bytes that differ from the %d written", len(b), len(all))
	}
}

// A lender is a Buffer that reports when a read waits.
type lender struct {
	slice
	waits chan struct{}
}

func (l *lender) Shrink() { l.waits <- struct{}{} }

// A read gives its memory back before it waits, and delivers a long stream intact.
func TestRead(t *testing.T) {
	c, peer := pair(t)
	l, want := &lender{make(slice, 1), make(chan struct{}, 10)}, pattern(100_000)
	go func() { // ends when all is written
		<-l.waits
		peer.Write(want)
		peer.Close()
	}()
	if n, err := c.ReadInto(l); n != 1 || err != nil {
		t.Fatalf("first read: %d, %v", n, err)
	}
	rest, err := io.ReadAll(c)
	if err != nil || !bytes.Equal(append(l.slice, rest...), want) {
		t.Errorf("read %d bytes that differ from the %d written: %v", 1+len(rest), len(want), err)
	}
}

// Errors have the types and texts of package net: crypto/tls and callers depend on them.
func TestErrors(t *testing.T) {
	for _, tt := range []struct {
		name  string
		cause func(c net.Conn)
		want  error
	}{
		{"deadline", func(c net.Conn) { c.SetDeadline(time.Unix(1, 0)) }, os.ErrDeadlineExceeded},
		{"closed", func(c net.Conn) { c.Close() }, net.ErrClosed},
	} {
		c, _ := pair(t)
		tt.cause(c)
		for _, op := range []func(net.Conn, []byte) (int, error){net.Conn.Read, net.Conn.Write} {
			_, err := op(c, make([]byte, 1))
			_, plain := op(c.Conn, make([]byte, 1))
			e, ok := err.(net.Error)
			if !ok || !errors.Is(err, tt.want) || e.Error() != plain.Error() || e.Timeout() != os.IsTimeout(plain) {
				t.Errorf("%s: %v, want %v", tt.name, err, plain)
			}
		}
	}
}
