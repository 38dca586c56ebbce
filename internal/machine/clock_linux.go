package machine

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// bootTime reads a clock that keeps running during suspend: a lease must have expired when the machine wakes up. The
// raw system call bypasses the scheduler, and leaves the runtime's monitor thread asleep.
func bootTime() time.Duration {
	var t unix.Timespec
	_, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&t)), 0)
	if errno != 0 {
		panic(errno) // Linux has had the clock since 2.6.39
	}
	return time.Duration(t.Nano())
}
