// Package socket reads and writes sockets at the lowest cost that Go allows. Package transport uses it for clients.
// The package knows no protocol. A Watcher waits for idle sockets.
//
// The first ordinary system call after a pause wakes the runtime's monitor thread, which at low message rates costs
// more than the call itself. A call on a non-blocking socket never waits, so this package makes it a raw call, of
// which the runtime learns nothing. See docs/decisions/0014-low-rates.md.
package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// A Conn is a stream socket. One goroutine at a time may read it; any goroutine may write it.
type Conn struct {
	// immutable
	net.Conn
	raw       syscall.RawConn
	readFunc  func(fd uintptr) bool
	writeFunc func(fd uintptr) bool

	// owned by the reader
	into    Buffer // destination of the current read
	slice   slice
	n       int // result of the current read
	readErr error
	streak  uint8 // reads since the socket was last empty, up to streakMax
	watched bool  // the socket is in a Watcher

	mu       sync.Mutex // guards the fields below; held during a write
	noWait   bool       // see SetWait
	unsent   []byte     // rest of the current write
	writeErr error
	backlog  []byte // accepted by Write without waiting, and not yet by the socket
}

const (
	streakMax  = 4         // raw reads in a row: see WakeMonitor
	rawMax     = 64 << 10  // bytes of the largest raw write; a longer call would delay the garbage collector
	backlogMax = 256 << 10 // bytes
)

// YieldEvery is the number of sockets after which a goroutine that starts their readers lets other goroutines run.
// Starting a reader is much faster than the reader's work, and Go's scheduler has no priorities. When thousands of
// clients come or go at once, confirms and leases would otherwise wait behind all their readers. Instead the clients
// wait in the kernel.
const YieldEvery = 8

// ErrBacklog is returned by a Write that may not wait, if the backlog is full.
var ErrBacklog = errors.New("socket: too much unsent data")

// New takes over nc. It returns nil if nc has no file descriptor, like a pipe in a test.
func New(nc net.Conn) *Conn {
	sc, ok := nc.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil
	}
	c := &Conn{Conn: nc, raw: raw}
	c.readFunc, c.writeFunc = c.tryRead, c.tryWrite
	return c
}

// WakeMonitor wakes the runtime's monitor thread. Call it between a read and work that may take long: while the monitor
// sleeps, no goroutine is preempted, and input on other sockets may go unnoticed until the caller waits again.
func WakeMonitor() { syscall.Write(-1, nil) }

// A Buffer provides memory for a read only while there may be input, so that an idle connection needs none.
type Buffer interface {
	// Space returns the memory to read into. It is not empty.
	Space() []byte
	// Shrink reports that the result of Space was not used, because the read has to wait.
	Shrink()
}

// slice is the Buffer of a caller that brings its own memory.
type slice []byte

func (s *slice) Space() []byte { return *s }
func (s *slice) Shrink()       {}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	c.slice = p
	n, err := c.ReadInto(&c.slice)
	c.slice = nil
	return n, err
}

// ReadInto waits for input and reads once into b. Results and deadlines are those of Read.
func (c *Conn) ReadInto(b Buffer) (int, error) {
	c.into = b
	if err := c.raw.Read(c.readFunc); err != nil {
		return 0, c.fault("read", errors.Unwrap(err))
	}
	return c.n, c.readErr
}

// tryRead reads without waiting. It returns false if there is no input.
func (c *Conn) tryRead(fd uintptr) bool {
	read := rawRead
	if c.streak == streakMax { // a reader that never waits must not keep the monitor asleep
		read = syscall.Read
	}
	for {
		n, err := read(int(fd), c.into.Space())
		switch {
		case err == syscall.EAGAIN:
			c.streak = 0
			c.into.Shrink()
			return false
		case err == syscall.EINTR:
			continue
		case err != nil:
			c.n, c.readErr = 0, c.fault("read", os.NewSyscallError("read", err))
		case n == 0:
			c.n, c.readErr = 0, io.EOF
		default:
			c.n, c.readErr = n, nil
		}
		c.streak = min(c.streak+1, streakMax)
		return true
	}
}

// SetWait sets whether Write waits for room in the socket, as it does at first. A Write that may not wait appends the
// rest of its data to a backlog and reports success, because crypto/tls cannot resume a partial write.
//
// SetWait(true) waits until the backlog is written, and returns the error of that write. Both forms wait for a Write in
// progress.
func (c *Conn) SetWait(wait bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noWait = !wait
	if !wait || len(c.backlog) == 0 {
		return nil
	}
	_, err := c.send(c.backlog)
	c.backlog = nil
	return err
}

// Backlog returns the number of bytes that only SetWait(true) will write.
func (c *Conn) Backlog() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.backlog)
}

// Write implements net.Conn. See SetWait.
func (c *Conn) Write(p []byte) (n int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.backlog) == 0 {
		n, err = c.send(p)
		if err != nil {
			return n, err
		}
	}
	if len(c.backlog)+len(p)-n > backlogMax {
		return n, c.fault("write", ErrBacklog)
	}
	c.backlog = append(c.backlog, p[n:]...)
	return len(p), nil
}

// send writes p to the socket; with noWait only the part that fits. c.mu is held.
func (c *Conn) send(p []byte) (int, error) {
	c.unsent, c.writeErr = p, nil
	err := c.raw.Write(c.writeFunc)
	n := len(p) - len(c.unsent)
	c.unsent = nil
	if err != nil {
		return n, c.fault("write", errors.Unwrap(err))
	}
	return n, c.writeErr
}

// tryWrite writes as much of c.unsent as fits. It returns false to wait for room.
func (c *Conn) tryWrite(fd uintptr) bool {
	for len(c.unsent) > 0 {
		write := rawWrite
		if len(c.unsent) > rawMax {
			write = syscall.Write
		}
		switch n, err := write(int(fd), c.unsent); err {
		case nil:
			c.unsent = c.unsent[n:]
		case syscall.EINTR:
		case syscall.EAGAIN:
			return c.noWait
		default:
			c.writeErr = c.fault("write", os.NewSyscallError("write", err))
			return true
		}
	}
	return true
}

// fault returns err in the form that package net gives it.
func (c *Conn) fault(op string, err error) error {
	return &net.OpError{Op: op, Net: c.LocalAddr().Network(), Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}
