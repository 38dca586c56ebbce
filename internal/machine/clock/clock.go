// Package clock tells the time of day without the jumps of the wall clock. Queues, connections and statistics use this
// package for all times that they keep as numbers: when a message expires, when a delivery was made.
//
// This steady time is the wall clock's time at the start of the process, plus what the monotonic clock has counted
// since. So the difference of two readings is a true duration, and a reading still has a meaning on disk and on other
// nodes. If the wall clock stays different, the steady time catches up slowly, as Erlang's time does in RabbitMQ.
//
// Code that only compares values of time.Now needs none of this: Go compares their monotonic readings. Dates from other
// systems, such as the end of a token or a certificate, are compared with the wall clock.
package clock

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	jumpMin   = time.Second           // smallest change of the wall clock that counts as a jump
	slewMin   = 50 * time.Millisecond // smallest difference that is corrected
	slewRate  = 100                   // a correction changes durations by at most 1/slewRate
	slewAfter = time.Hour             // after a jump, because a mistake may be undone meanwhile
)

// earliestValid is a time before which the wall clock cannot have been set. If the steady time is earlier, it follows a
// jump of the wall clock at once.
var earliestValid = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)

var process = clock{start: time.Now()}

// current returns the clock of the process. The simulation replaces it, to give each node a clock of its own.
func current() *clock { return &process }

// Now returns the steady time. The result has no monotonic reading, so it must not be compared with time.Now.
func Now() time.Time { return current().after(time.Since(current().start)) }

// Millis returns the steady time in Unix milliseconds.
func Millis() int64 { return Now().UnixMilli() }

// At returns the steady time of t, which is a recent result of time.Now or comes from a timer.
func At(t time.Time) time.Time { return current().after(t.Sub(current().start)) }

// Since returns the time that has passed since the steady time t.
func Since(t time.Time) time.Duration { return Now().Sub(t) }

// Until returns the time that is left until the steady time t.
func Until(t time.Time) time.Duration { return t.Sub(Now()) }

// Offset returns how far the wall clock is ahead of the steady time.
func Offset() time.Duration {
	now := time.Now()
	return now.Round(0).Sub(At(now))
}

// Check compares the steady time with the wall clock, and corrects the steady time if a correction is due. Check
// returns how far the wall clock has jumped since the last call; 0 if there was no jump. Call Check about once a
// second, from any goroutine.
func Check() (jump time.Duration) {
	now := time.Now()
	if now == now.Round(0) { // no monotonic reading: the time of a synctest bubble, which is not that of the process
		return 0
	}
	return current().check(now.Sub(current().start), now.Round(0))
}

// A clock maps elapsed time, which the monotonic clock has counted since start, to steady time.
type clock struct {
	start time.Time
	slew  atomic.Pointer[slew] // nil before the first correction

	mu        sync.Mutex    // guards the fields below
	wallAhead time.Duration // of the wall clock over start plus the elapsed time, at the last check
	slewFrom  time.Duration // elapsed time before which no correction begins
}

// A slew is a correction that changes gradually.
type slew struct {
	began    time.Duration // elapsed time
	from, to time.Duration
}

// at returns the correction at an elapsed time. s may be nil.
func (s *slew) at(elapsed time.Duration) time.Duration {
	if s == nil {
		return 0
	}
	most := max(elapsed-s.began, 0) / slewRate
	return s.from + max(-most, min(s.to-s.from, most))
}

func (c *clock) after(elapsed time.Duration) time.Time {
	return c.start.Round(0).Add(elapsed + c.slew.Load().at(elapsed))
}

func (c *clock) check(elapsed time.Duration, wall time.Time) (jump time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	lead, correction := wall.Sub(c.start.Round(0))-elapsed, c.slew.Load().at(elapsed)
	jump, c.wallAhead = lead-c.wallAhead, lead
	switch {
	case jump.Abs() < jumpMin:
		if elapsed >= c.slewFrom && (lead-correction).Abs() >= slewMin {
			c.slew.Store(&slew{elapsed, correction, lead})
		}
		return 0
	case c.after(elapsed).Before(earliestValid):
		correction = lead
	}
	c.slew.Store(&slew{elapsed, correction, correction})
	c.slewFrom = elapsed + slewAfter
	return jump
}
