package transport

import (
	"time"

	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/pulse"
)

// SweepEvery is how often heartbeats and timeouts are checked. Clients specify them in whole seconds.
const SweepEvery = time.Second

// sweep is the timer of all connections. It is a single goroutine, so that an idle connection needs no timer.
func (f *Front) sweep() {
	defer f.tasks.Done()
	t := time.NewTimer(pulse.Until(SweepEvery))
	defer t.Stop()
	for {
		select {
		case now := <-t.C:
			f.look(now)
			t.Reset(pulse.Until(SweepEvery))
		case <-f.stop:
			return
		}
	}
}

// look sweeps all connections once.
func (f *Front) look(now time.Time) {
	f.clock.Store(clock.At(now).UnixNano())
	at := int64(now.Sub(f.began))
	f.missed.Add(max(0, at-f.swept.Swap(at)-int64(SweepEvery)))
	f.each(func(c *Conn) {
		if !c.sweep(now) {
			return
		}
		c.Out.retryBudget()
		c.handler.Sweep(now)
		if f.awake(now)-time.Duration(c.heardAt.Load()) >= restAfter {
			c.tire()
		}
	})
	f.floods.sweep(f.clock.Load(), f.log)
}

// sweep sends a heartbeat if one is due, and disconnects a client that has missed its heartbeats or its deadline for
// closing. It reports whether the connection stays open.
func (c *Conn) sweep(now time.Time) bool {
	if by := c.closeBy.Load(); by != 0 {
		if clock.At(now).UnixNano() <= by {
			return true
		}
		c.abort() // the client did not close in time
		return false
	}
	if c.stallsTurn() {
		c.input.memory.Account.Report("a connection is closed that has stopped in the middle of a message")
		c.abort()
		return false
	}
	heartbeat := time.Duration(c.heartbeat.Load())
	if heartbeat == 0 {
		return true
	}
	c.Out.beat(now, heartbeat/2)
	at := c.front.awake(now)
	heard := time.Duration(c.heardAt.Load())
	switch {
	case c.reader.Load() == busy, // the reader is busy, so the client's input may be waiting in the socket
		heard > at+SweepEvery: // input arrived after a suspension that only this sweep has noticed
		c.heardAt.Store(int64(at))
	case at-heard >= 2*heartbeat:
		c.silent.Store(true)
		c.abort()
		return false
	}
	return true
}

// awake returns the time from the Front's start to now, minus the time for which this process or its machine was
// suspended. That time must not count as silence: input sent during it has not been read yet.
func (f *Front) awake(now time.Time) time.Duration {
	return now.Sub(f.began) - time.Duration(f.missed.Load())
}

// Seconds returns the time of the last sweep in Unix seconds by package clock, which is cheaper than reading the
// time. Any goroutine may call it.
func (c *Conn) Seconds() uint32 { return uint32(c.front.clock.Load() / int64(time.Second)) }

// Heard restarts the heartbeat timeout. Call it after input, and after the reader has waited for something other than
// the client.
func (c *Conn) Heard() { c.heardAt.Store(int64(c.front.awake(time.Now()))) }

// Silence returns the time since the client last counted as alive: see Heard.
func (c *Conn) Silence() time.Duration {
	return c.front.awake(time.Now()) - time.Duration(c.heardAt.Load())
}

// Silent reports whether the client was disconnected because it missed its heartbeats.
func (c *Conn) Silent() bool { return c.silent.Load() }
