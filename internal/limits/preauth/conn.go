package preauth

import (
	"container/list"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// A Conn is a socket in a Pool. Its Read counts the input, and waits while the Pool has no memory for it. After Release
// it only passes calls on. A nil *Conn stands for a socket without limits in the methods that are not net.Conn's.
type Conn struct {
	// immutable
	net.Conn
	port    *Port
	base    int64 // bytes charged without input
	prepaid int64 // bytes of input that base covers

	released atomic.Bool // changes under the Pool's mutex

	// guarded by the Pool's mutex
	element *list.Element // nil: not in the Pool
	entered time.Time
	active  time.Time // of the last input or output; zero: not known yet
	busy    bool      // see SetBusy
	waiting bool      // for room, in charge
	input   int64     // bytes since entered
	allowed int64     // see Allow
	buffer  int64     // see SetBuffer
	kept    int64     // bytes charged for the input before Restart
	charged int64
	err     error         // why the Pool has closed the socket
	closed  chan struct{} // see Closed; nil until somebody asks

	delayedIn *list.List // of the port, see Delay; nil: not delayed
	delayedAt *list.Element
}

// enter adds c to the Pool as its youngest socket. The Pool's mutex is held.
func (c *Conn) enter() {
	p := c.port.pool
	c.element, c.entered, c.charged = p.sockets.PushBack(c), time.Now(), c.base
	c.input, c.allowed, c.buffer, c.kept, c.busy = 0, 0, 0, 0, false
	c.port.sockets++
	p.ports[c.port] = struct{}{}
	p.memory.Resize(p.memory.Bytes() + c.charged)
	c.released.Store(false)
}

// leave removes c from the Pool, if it is there. why is nil unless the socket is to be closed. The Pool's mutex is
// held.
func (c *Conn) leave(why error) {
	if c.element == nil {
		return
	}
	p := c.port.pool
	p.sockets.Remove(c.element)
	c.endDelay()
	c.port.sockets--
	if c.port.sockets == 0 {
		delete(p.ports, c.port)
	}
	p.memory.Shrink(c.charged)
	c.element, c.charged, c.err = nil, 0, why
	c.released.Store(why == nil)
	if why != nil && c.closed != nil {
		close(c.closed)
	}
}

// abort closes a socket that has left the Pool.
func (c *Conn) abort(why error) {
	c.Conn.Close()
	c.port.Warn(why.Error(), c.RemoteAddr())
}

// stalled reports whether the socket may be closed to make room for the input of asker, or for a new socket if asker
// is nil. The Pool's mutex is held.
func (c *Conn) stalled(now time.Time, asker *Conn) bool {
	switch {
	case c.busy || c == asker: // closing a busy socket would free no memory
		return false
	case c.delayedIn != nil: // see removeDelayed
		return false
	case c.waiting: // not the client's fault, but sockets must not wait for each other: the smallest goes first
		return asker != nil && c.hinders(asker) && now.Sub(c.entered) >= time.Second
	case now.Sub(c.entered) >= slowAfter:
		return true
	case c.active.IsZero():
		// In all protocols the client begins. So its time in the backlog counts, and any number of silent sockets
		// there delay the clients behind them only once.
		silent := now.Sub(c.entered)
		c.control(func(fd uintptr) { silent = max(silent, silence(fd)) })
		c.active = now.Add(-silent)
	}
	quiet := quietAfter
	if c.charged >= largeCharge {
		quiet = largeQuietAfter
	}
	return now.Sub(c.active) >= quiet && !c.hasInput()
}

// hinders reports whether c, which waits for room, has to give way to asker. Sockets of about the same size that have
// got no room for input yet do not hinder each other: honest clients look alike, and all wait for the same room.
func (c *Conn) hinders(asker *Conn) bool {
	if c.charged == c.base {
		return c.estimate() >= asker.estimate()*3/2
	}
	return c.estimate() >= asker.estimate()
}

// hasInput reports whether input waits in the socket. Then it is not the client that is late, but a busy node. It does
// not block.
func (c *Conn) hasInput() (has bool) {
	c.control(func(fd uintptr) {
		var b [1]byte
		n, _, _ := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		has = n > 0
	})
	return has
}

// control calls f with the socket's file descriptor, unless the socket is closed or has none.
func (c *Conn) control(f func(fd uintptr)) {
	sc, ok := c.Conn.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := sc.SyscallConn(); err == nil {
		raw.Control(f)
	}
}

// update calls change with the Pool's mutex held, unless c is released. It returns the reason why the Pool has closed
// the socket, if it has.
func (c *Conn) update(change func()) error {
	if c == nil || c.released.Load() {
		return nil
	}
	c.port.pool.mu.Lock()
	defer c.port.pool.mu.Unlock()
	change()
	return c.err
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) { return c.Count(c.Conn.Read(b)) }

// Count takes and returns the results of a read that has bypassed c. If the Pool has closed the socket, the error is
// the reason, such as ErrStalled.
func (c *Conn) Count(n int, err error) (int, error) {
	if c == nil || c.released.Load() {
		return n, err
	}
	tooMuch := false
	closed := c.update(func() {
		c.input += int64(n)
		if n > 0 {
			c.active = time.Now()
		}
		tooMuch = c.input > c.port.inputMax+c.allowed && c.element != nil
		if tooMuch {
			c.leave(ErrInput)
		}
	})
	if tooMuch {
		c.abort(ErrInput)
	}
	if closed == nil && n > 0 {
		closed = c.charge()
	}
	if closed != nil {
		return 0, closed
	}
	return n, err
}

// SetBuffer charges the bytes of a buffer for input that the client has only announced. It waits and fails as Read
// does.
func (c *Conn) SetBuffer(bytes int) error {
	if c == nil || c.released.Load() {
		return nil
	}
	c.update(func() { c.buffer = int64(bytes) })
	return c.charge()
}

// estimate returns the bytes of memory that the socket may take. The Pool's mutex is held.
func (c *Conn) estimate() int64 {
	if c.element == nil {
		return 0
	}
	return c.base + max(c.buffer-freeBuffer, inputWeight*(min(c.input, keptInput)-c.prepaid), c.kept)
}

// charge charges the present estimate. It waits for room, and closes the socket if there is none after waitMax.
func (c *Conn) charge() error {
	p := c.port.pool
	fits := func() bool {
		more := c.estimate() - c.charged
		return more <= 0 || more <= p.memory.Account.Room()
	}
	var err error
	take := func() {
		p.memory.Shrink(c.charged - c.estimate())
		c.charged, err = c.estimate(), c.err
		if c.waiting {
			c.waiting, c.active = false, time.Now()
		}
	}
	for began := time.Now(); !p.tryWithRoom(c, fits, take); time.Sleep(retryEvery) {
		if time.Since(began) >= waitMax {
			c.update(func() { c.leave(ErrNoRoom) })
			c.abort(ErrNoRoom)
			return ErrNoRoom
		}
		c.update(func() { c.waiting = true })
	}
	return err
}

// Write implements net.Conn. It ends SetBusy, because the client decides how long a write takes.
func (c *Conn) Write(b []byte) (int, error) {
	c.SetBusy(false)
	return c.Conn.Write(b)
}

// Warn is Port.Warn for this client.
func (c *Conn) Warn(message string) {
	if c != nil {
		c.port.Warn(message, c.RemoteAddr())
	}
}

// Touch restarts the time after which a quiet socket counts as stalled. Call it when the node has answered.
func (c *Conn) Touch() { c.update(func() { c.active = time.Now() }) }

// Extend gives the client d more for its login. Call it when the client has waited that long for the node.
func (c *Conn) Extend(d time.Duration) { c.update(func() { c.entered = c.entered.Add(d) }) }

// Allow lets the client send bytes beyond the port's limit. Their buffer still needs room: see SetBuffer.
func (c *Conn) Allow(bytes int) { c.update(func() { c.allowed = int64(bytes) }) }

// SetBusy says whether the client is waiting for the node, for example for a back end. A busy socket is never closed to
// make room, except during a Delay.
func (c *Conn) SetBusy(busy bool) {
	c.update(func() { c.busy, c.active = busy, time.Now() })
}

// Closed returns a channel that is closed when the Pool closes the socket. Whoever waits for anything but the socket
// or SetBusy's work must then give up, because the memory counts as free.
func (c *Conn) Closed() <-chan struct{} {
	var closed chan struct{}
	c.update(func() {
		if c.closed == nil {
			c.closed = make(chan struct{})
			if c.err != nil {
				close(c.closed)
			}
		}
		closed = c.closed
	})
	return closed
}

// Restart counts time and input from zero, after a step that has proved who the client is. The earlier input stays
// charged, because the owner keeps what it has parsed. Restart puts a released socket back into the Pool, without
// waiting for room.
func (c *Conn) Restart() {
	if c == nil {
		return
	}
	c.port.pool.mu.Lock()
	defer c.port.pool.mu.Unlock()
	if c.err == nil {
		kept := max(c.charged-c.base, 0)
		c.leave(nil)
		c.enter()
		c.active, c.kept, c.charged = c.entered, kept, c.charged+kept
		c.port.pool.memory.Resize(c.port.pool.memory.Bytes() + kept)
	}
}

// Release removes the socket from the Pool: its client has logged in, or its owner is done with it. Closing the
// socket does not release it.
func (c *Conn) Release() { c.update(func() { c.leave(nil) }) }
