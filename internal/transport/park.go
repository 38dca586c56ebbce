package transport

import (
	"errors"
	"os"
	"time"

	"github.com/warrenmq/warren/internal/machine/socket"
)

// A reader's goroutine and stack take more memory than everything else of an idle connection. So an idle connection
// parks: its reader ends, and input, an interrupt or the closing of the socket starts a new one. Output needs no
// reader.

const (
	// parkAfter is the time without input after which a connection parks. Parking and unparking cost several system
	// calls, which a client that sends every second or two should not pay.
	parkAfter = 5 * time.Second
	// parkDistance is the number of later connections after which a new one parks at once, if it is waiting. When
	// thousands of clients connect together, they thus reuse a few stacks.
	parkDistance = 32
)

// ErrIdle is returned by ReadOrPark.
var ErrIdle = errors.New("transport: the connection is idle")

// The values of Conn.reader.
const (
	busy    = iota
	reading // in Read
	mayPark // in ReadOrPark, or parked after it
)

// ReadOrPark is like Read, but may also return ErrIdle. Handler.Serve must then return without calling End; it is
// called again when Read would have returned, or sooner, and must read before it waits for anything else. No read
// deadline may be set, see EndHandshake.
func (c *Conn) ReadOrPark() (int, error) {
	if c.wokenByHeartbeat() {
		c.reader.Store(mayPark)
		c.requestPark() // the read still returns input that TLS has buffered, which the watcher cannot see
	}
	n, err := c.readAs(mayPark)
	if n == 0 && errors.Is(err, os.ErrDeadlineExceeded) && !c.Interrupted() {
		return 0, ErrIdle // c.reader stays as it is, so that the heartbeat timeout goes on
	}
	c.reader.Store(busy)
	return n, err
}

// wokenByHeartbeat reports whether the input since the connection last parked has the size of a heartbeat. The client
// is then still idle, and the connection parks again at once.
func (c *Conn) wokenByHeartbeat() bool {
	n := c.ReadBytes() - c.parkedAt
	return n > 0 && n == int64(len(c.Out.heartbeat)) && c.canPark()
}

func (c *Conn) canPark() bool { return c.sock != nil && c.server.watcher.Load() != nil }

// requestPark makes a waiting ReadOrPark return ErrIdle. If input comes first, the next call does. Any goroutine may
// call it.
func (c *Conn) requestPark() {
	c.interrupts.Lock()
	defer c.interrupts.Unlock()
	if c.reader.Load() == mayPark && !c.interrupts.parked && c.canPark() {
		c.nc.SetReadDeadline(longAgo)
	}
}

// park leaves the socket to the watcher. If it returns true, the caller is no longer the reader. Otherwise a later
// sweep tries again.
func (c *Conn) park() bool {
	c.parkedAt = c.ReadBytes()
	c.In.Shrink()
	c.input.resize(c.In.Footprint() + c.input.retained)
	c.interrupts.Lock()
	defer c.interrupts.Unlock()
	if len(c.interrupts.list) == 0 {
		c.nc.SetReadDeadline(time.Time{})
		c.interrupts.parked = c.canPark() && c.server.watcher.Load().Watch(c.sock, c.ID) == nil
	}
	if !c.interrupts.parked {
		c.reader.Store(busy)
	}
	return c.interrupts.parked
}

// unpark starts a reader if the connection is parked. Any goroutine may call it.
func (c *Conn) unpark() {
	c.interrupts.Lock()
	defer c.interrupts.Unlock()
	if c.interrupts.parked {
		c.interrupts.parked = false
		c.resumeSweeps()
		c.reader.Store(busy)
		go c.serve() // ends with the connection, or when it parks
	}
}

// startWatcher starts the watcher of parked connections, unless it runs. Without one, connections keep their readers.
// s.mu is held.
func (s *Server) startWatcher() {
	if s.watcher.Load() != nil {
		return
	}
	if w, err := socket.NewWatcher(); err == nil {
		s.watcher.Store(w)
		s.tasks.Go(func() { w.Run(s.readable) }) // ends with Close
	}
}

// readable handles input on the connection with the given ID, if it still exists.
func (s *Server) readable(id uint64) {
	s.mu.Lock()
	c := s.conns[id]
	s.mu.Unlock()
	if c != nil && !c.takeHeartbeat() {
		c.unpark()
	}
}

// takeHeartbeat reads the input of a parked connection without TLS if that input is one heartbeat, and reports whether
// the connection stays parked. Starting a reader would wake a second thread, which costs more than the heartbeat.
func (c *Conn) takeHeartbeat() bool {
	c.interrupts.Lock()
	defer c.interrupts.Unlock()
	if !c.interrupts.parked || !c.plain() || c.In.Len() > 0 || c.Out.onlyAnswers ||
		!c.sock.Discard(c.Out.heartbeat) {
		return false
	}
	c.parkedAt = c.readBytes.Add(int64(len(c.Out.heartbeat)))
	c.reads.Add(1)
	c.MarkAlive()
	return c.server.watcher.Load().Watch(c.sock, c.ID) == nil
}
