package transport

import (
	"time"
)

// Interrupt schedules f to run on the reader, and interrupts the reader's wait for the socket. Any goroutine may call
// it.
func (c *Conn) Interrupt(f func()) {
	c.interrupts.Lock()
	if !c.interrupts.over {
		c.interrupts.list = append(c.interrupts.list, f)
		c.nc.SetReadDeadline(longAgo)
		if c.interrupts.arrived != nil {
			close(c.interrupts.arrived)
			c.interrupts.arrived = nil
		}
	}
	c.interrupts.Unlock()
	c.unpark()
}

// InterruptWithin is like Interrupt, for a function that the client must not be able to put off by keeping the reader
// waiting. If f has not begun after d, the socket is closed.
func (c *Conn) InterruptWithin(d time.Duration, f func()) {
	late := time.AfterFunc(d, func() { c.CloseIn(0) })
	c.Interrupt(func() {
		late.Stop()
		f()
	})
}

// longAgo is a deadline that interrupts a read.
var longAgo = time.Unix(1, 0)

// Interrupted reports whether functions passed to Interrupt are waiting to run.
func (c *Conn) Interrupted() bool {
	c.interrupts.Lock()
	defer c.interrupts.Unlock()
	return len(c.interrupts.list) > 0
}

// RunInterrupts runs the functions passed to Interrupt, and removes the read deadline.
func (c *Conn) RunInterrupts() {
	c.interrupts.Lock()
	list := c.interrupts.list
	c.interrupts.list = nil
	c.nc.SetReadDeadline(time.Time{})
	c.interrupts.Unlock()
	for _, f := range list {
		f()
	}
}

// ReadFor sets the read deadline to d from now, unless an interrupt is pending. A later interrupt still interrupts the
// read.
func (c *Conn) ReadFor(d time.Duration) {
	c.interrupts.Lock()
	defer c.interrupts.Unlock()
	if len(c.interrupts.list) == 0 {
		c.nc.SetReadDeadline(time.Now().Add(d))
	}
}

// AwaitInterrupt waits without reading until the reader is interrupted, at most for SweepEvery. A reader that must not
// read for now calls AwaitInterrupt and then RunInterrupts.
func (c *Conn) AwaitInterrupt() { c.AwaitInterruptOr(nil) }

// AwaitInterruptOr is AwaitInterrupt, but also returns when ready is closed, and reports whether that was the reason.
func (c *Conn) AwaitInterruptOr(ready <-chan struct{}) bool {
	c.interrupts.Lock()
	if len(c.interrupts.list) > 0 {
		c.interrupts.Unlock()
		return false
	}
	arrived := make(chan struct{})
	c.interrupts.arrived = arrived
	c.interrupts.Unlock()
	select {
	case <-ready:
		return true
	case <-arrived:
	case <-time.After(SweepEvery):
	}
	return false
}
