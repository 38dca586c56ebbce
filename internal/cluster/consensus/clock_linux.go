package consensus

import (
	"time"

	"golang.org/x/sys/unix"
)

// now reads a clock that keeps running during suspend: a lease must have expired when the machine wakes up.
func now() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic(err) // Linux has had it since 2.6.39
	}
	return time.Duration(t.Nano())
}
