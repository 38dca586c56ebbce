package link

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A wire buffers the small writes of the client library and combines them into few system calls: data written during
// one system call goes out with the next. So the broker at the other end also reads and processes many messages at a
// time.
type wire struct {
	net.Conn
	in          *letters     // reads from Conn
	readTimeout atomic.Int64 // nanoseconds from the latest SetReadDeadline to its deadline; 0: no deadline

	mu      sync.Mutex // guards the fields below
	room    sync.Cond  // uses mu; signals that pending has shrunk, or an error
	pending []byte
	spare   []byte
	writing bool // flush is running
	closed  bool
	err     error // why writing has failed for good
}

const (
	wireMax   = 256 << 10   // bytes in pending above which writers wait
	lastWrite = time.Second // limit for writing pending data when the connection is closed
)

func newWire(nc net.Conn) *wire {
	w := &wire{Conn: nc, in: newLetters(nc)}
	w.in.resume = w.renewReadDeadline
	w.room.L = &w.mu
	return w
}

// Write implements net.Conn. The data of one call stay together.
func (w *wire) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.pending) > wireMax && w.err == nil && !w.closed {
		w.room.Wait()
	}
	if w.err != nil {
		return 0, w.err
	}
	if w.closed {
		return 0, net.ErrClosed
	}
	w.pending = append(w.pending, b...)
	if !w.writing {
		w.writing = true
		go w.flush() // ends when pending is empty
	}
	return len(b), nil
}

func (w *wire) flush() {
	w.mu.Lock()
	for len(w.pending) > 0 && w.err == nil {
		out := w.pending
		w.pending, w.spare = w.spare[:0], nil
		w.mu.Unlock()
		_, err := w.Conn.Write(out)
		w.mu.Lock()
		if cap(out) <= 2*wireMax {
			w.spare = out
		}
		w.fail(err)
	}
	w.writing = false
	closed := w.closed
	w.mu.Unlock()
	if closed {
		w.Conn.Close()
	}
}

// fail records err unless there was an error before, and wakes waiting writers. The caller holds mu.
func (w *wire) fail(err error) {
	if w.err == nil {
		w.err = err
	}
	w.room.Broadcast()
}

// Read implements net.Conn. After an error it closes the connection, as a blocked write could last long. Writers get
// the error of the read, and not that the connection is closed: it may be the only reason that a broker gives for
// refusing a login.
func (w *wire) Read(b []byte) (int, error) {
	n, err := w.in.Read(b)
	if err != nil {
		w.mu.Lock()
		w.fail(err)
		w.mu.Unlock()
		w.Conn.Close()
	}
	return n, err
}

// SetReadDeadline implements net.Conn. The client library calls it after each frame, to detect missed heartbeats.
func (w *wire) SetReadDeadline(t time.Time) error {
	w.readTimeout.Store(int64(max(time.Until(t), 0)))
	return w.Conn.SetReadDeadline(t)
}

// renewReadDeadline starts the time for the next frame anew. The broker was not silent while nothing was read.
func (w *wire) renewReadDeadline() {
	if timeout := time.Duration(w.readTimeout.Load()); timeout > 0 {
		w.Conn.SetReadDeadline(time.Now().Add(timeout))
	}
}

// Close implements net.Conn. Pending data are still written, within a time limit.
func (w *wire) Close() error {
	w.in.intake.Load().end()
	w.mu.Lock()
	writing := w.writing
	w.closed = true
	w.room.Broadcast()
	w.mu.Unlock()
	if !writing {
		return w.Conn.Close()
	}
	return w.SetWriteDeadline(time.Now().Add(lastWrite)) // flush closes the connection
}
