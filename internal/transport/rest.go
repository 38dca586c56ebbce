package transport

import (
	"errors"
	"os"
	"time"

	"github.com/warrenmq/warren/internal/socket"
)

// A reader's goroutine and stack take more memory than all the rest of an idle connection. So an idle connection rests:
// its reader ends, and input, a poke or the closing of the socket starts a new one. Output needs no reader.

const (
	// restAfter is the time without input after which a connection rests. Resting and waking cost several system
	// calls, which a client that sends every second or two should not pay.
	restAfter = 5 * time.Second
	// restBehind is the number of later connections after which a new one rests at once, if it is waiting. When
	// thousands of clients connect together, they thus reuse a few stacks.
	restBehind = 32
)

// ErrIdle is returned by ReadOrRest.
var ErrIdle = errors.New("front: the connection is idle")

// The values of Conn.reader.
const (
	busy    = iota
	reading // in Read
	mayRest // in ReadOrRest, or resting after it
)

// ReadOrRest is like Read, but may also return ErrIdle. Handler.Serve must then return without calling End; it is
// called again when Read would have returned, or sooner, and must read before it waits for anything else. No read
// deadline may be set, see Ready.
func (c *Conn) ReadOrRest() (int, error) {
	n, err := c.readAs(mayRest)
	if n == 0 && errors.Is(err, os.ErrDeadlineExceeded) && !c.IsPoked() {
		return 0, ErrIdle // c.reader stays as it is, so that the heartbeat timeout goes on
	}
	c.reader.Store(busy)
	return n, err
}

func (c *Conn) canRest() bool { return c.sock != nil && c.front.watcher.Load() != nil }

// tire makes a waiting ReadOrRest return ErrIdle. If input comes first, the next call does. Any goroutine may call it.
func (c *Conn) tire() {
	c.pokes.Lock()
	defer c.pokes.Unlock()
	if c.reader.Load() == mayRest && !c.pokes.resting && c.canRest() {
		c.nc.SetReadDeadline(longAgo)
	}
}

// rest leaves the socket to the watcher. If it returns true, the caller is no longer the reader. Otherwise a later
// sweep tries again.
func (c *Conn) rest() bool {
	c.In.Shrink()
	c.input.resize(c.In.Footprint() + c.input.retained)
	c.pokes.Lock()
	defer c.pokes.Unlock()
	if len(c.pokes.list) == 0 {
		c.nc.SetReadDeadline(time.Time{})
		c.pokes.resting = c.canRest() && c.front.watcher.Load().Add(c.sock, c.ID) == nil
	}
	if !c.pokes.resting {
		c.reader.Store(busy)
	}
	return c.pokes.resting
}

// wake starts a reader if the connection rests. Any goroutine may call it.
func (c *Conn) wake() {
	c.pokes.Lock()
	defer c.pokes.Unlock()
	if c.pokes.resting {
		c.pokes.resting = false
		c.front.watcher.Load().Remove(c.sock)
		c.reader.Store(busy)
		go c.serve() // ends with the connection, or with its next rest
	}
}

// watch starts the watcher of resting connections, unless it runs. Without one, connections keep their readers. f.mu is
// held.
func (f *Front) watch() {
	if f.watcher.Load() != nil {
		return
	}
	if w, err := socket.NewWatcher(); err == nil {
		f.watcher.Store(w)
		f.tasks.Go(func() { w.Run(f.wake) }) // ends with Close
	}
}

// wake wakes the connection with the given ID, if it still exists.
func (f *Front) wake(id uint64) {
	f.mu.Lock()
	c := f.conns[id]
	f.mu.Unlock()
	if c != nil {
		c.wake()
	}
}
