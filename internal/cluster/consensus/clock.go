package consensus

import (
	"sync/atomic"
	"time"
)

// now reads the clock of leases.
func (g *Group) now() time.Duration { return g.net.Machine().BootTime() }

// fastNow is now for each batch of messages. The result may be ahead of now, but is never behind.
func (g *Group) fastNow() time.Duration {
	t := time.Now()
	return g.clock.read(t.Sub(processStart), time.Duration(t.UnixNano()), g.now)
}

var processStart = time.Now()

// A cachedClock derives the time of now, which takes a system call, from the two clocks that Go reads without one. The
// monotonic clock stops during a suspend, and the wall clock does not. So there was no suspend while both clocks have
// advanced by the same time.
type cachedClock struct{ last atomic.Pointer[clockReading] }

// A clockReading has the times of the three clocks. exact was read last.
type clockReading struct{ monotonic, wall, exact time.Duration }

const (
	clockSlack = time.Millisecond // by which the two clocks may differ, because they are read one after the other
	readingMax = time.Second      // age at which a reading is repeated in any case
)

// read returns the time of exact or a slightly later time, given the present times of the other two clocks.
func (c *cachedClock) read(monotonic, wall time.Duration, exact func() time.Duration) time.Duration {
	if r := c.last.Load(); r != nil {
		age := monotonic - r.monotonic
		if age >= 0 && age < readingMax && (wall-r.wall-age).Abs() < clockSlack {
			return r.exact + age + clockSlack
		}
	}
	r := &clockReading{monotonic, wall, exact()}
	c.last.Store(r)
	return r.exact
}
