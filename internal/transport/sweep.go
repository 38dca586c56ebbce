package transport

import (
	"time"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// SweepEvery is how often heartbeats and timeouts are checked. Clients specify them in whole seconds.
const SweepEvery = time.Second

// sweep is the timer of all connections. It is a single goroutine, so that an idle connection needs no timer.
func (s *Server) sweep() {
	t := time.NewTimer(pulse.Until(SweepEvery))
	defer t.Stop()
	for {
		select {
		case now := <-t.C:
			s.sweepAll(now)
			t.Reset(pulse.Until(SweepEvery))
		case <-s.stop:
			return
		}
	}
}

// sweepAll sweeps the connections that are due.
func (s *Server) sweepAll(now time.Time) {
	s.clock.Store(clock.At(now).UnixNano())
	at := now.Sub(s.began)
	s.suspended.Add(max(0, int64(at)-s.swept.Swap(int64(at))-int64(SweepEvery)))
	s.due = s.schedule.takeDue(at, s.due[:0])
	for _, c := range s.due {
		c.sweep(now)
	}
	clear(s.due)
	s.logLimiter.sweep(s.clock.Load(), s.log)
}

// sweep checks all timeouts of c. If c is parked and only its heartbeats need the sweeper, the next sweep of c is
// postponed. Input, output, an interrupt and CloseIn end that.
func (c *Conn) sweep(now time.Time) {
	if !c.checkSocket(now) {
		return
	}
	c.interrupts.Lock()
	handler, parked := c.handler, c.interrupts.parked
	c.postponed.Store(parked)
	c.interrupts.Unlock()
	pingDue := never
	if w := c.webSocket(); w != nil {
		pingDue = w.sweep(now)
	}
	idle, lastWrote := c.Out.sweep()
	again := handler.Sweep(now)
	switch {
	case !parked && c.server.uptime(now)-time.Duration(c.aliveAt.Load()) >= parkAfter:
		c.requestPark()
	case parked && idle && !again && !c.Closing() && !c.input.hasTurn.Load():
		c.server.schedule.postpone(c, min(c.heartbeatDue(lastWrote), pingDue))
	}
}

// heartbeatDue returns the earliest time at which c may have to send a heartbeat or to disconnect its client, counted
// from Server.began.
func (c *Conn) heartbeatDue(lastWrote time.Time) time.Duration {
	heartbeat := time.Duration(c.heartbeat.Load())
	if heartbeat == 0 {
		return never
	}
	s := c.server
	missed := time.Duration(c.aliveAt.Load()+s.suspended.Load()) + c.silenceMax
	if c.Out.onlyAnswers {
		return missed
	}
	return min(missed, lastWrote.Add(heartbeatAfter(heartbeat)).Sub(s.began))
}

// heartbeatAfter returns the time without output after which a sweep sends a heartbeat.
func heartbeatAfter(heartbeat time.Duration) time.Duration { return (heartbeat - SweepEvery) / 2 }

// checkSocket sends a heartbeat if one is due, and disconnects a client that has missed its heartbeats or its deadline
// for closing. It reports whether the connection stays open.
func (c *Conn) checkSocket(now time.Time) bool {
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
	c.Out.sendHeartbeat(now, heartbeatAfter(heartbeat))
	at := c.server.uptime(now)
	alive := time.Duration(c.aliveAt.Load())
	switch {
	case c.reader.Load() == busy, // the reader is busy, so the client's input may be waiting in the socket
		alive > at+SweepEvery: // input arrived after a suspension that only this sweep has noticed
		c.aliveAt.Store(int64(at))
	case at-alive >= c.silenceMax:
		c.missedHeartbeats.Store(true)
		c.abort()
		return false
	}
	return true
}

// uptime returns the time from the Server's start to now, minus the time for which this process or its machine was
// suspended. That time must not count as silence: input sent during it has not been read yet.
func (s *Server) uptime(now time.Time) time.Duration {
	return now.Sub(s.began) - time.Duration(s.suspended.Load())
}

// Seconds returns the time of the last sweep in Unix seconds by package clock, which is cheaper than reading the
// time. Any goroutine may call it.
func (c *Conn) Seconds() uint32 { return uint32(c.server.clock.Load() / int64(time.Second)) }

// MarkAlive restarts the heartbeat timeout. Call it after input, and after the reader has waited for something other
// than the client.
func (c *Conn) MarkAlive() { c.aliveAt.Store(int64(c.server.uptime(time.Now()))) }

// Silence returns the time since the client last counted as alive: see MarkAlive.
func (c *Conn) Silence() time.Duration {
	return c.server.uptime(time.Now()) - time.Duration(c.aliveAt.Load())
}

// MissedHeartbeats reports whether the client was disconnected because it missed its heartbeats.
func (c *Conn) MissedHeartbeats() bool { return c.missedHeartbeats.Load() }
