package machine

import (
	"os"
	"runtime"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// idleTimer is open for the life of the process; nil if the system has refused it.
var idleTimer = sync.OnceValue(func() syscall.RawConn {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil
	}
	raw, _ := os.NewFile(uintptr(fd), "timerfd").SyscallConn() // fails only for a nil file
	return raw
})

// awaitIdle lets all other goroutines go first. runtime.Gosched would not do: only a processor that has nothing to run
// looks at the sockets, and takes over the goroutines that wait for a busy processor. And time.Sleep takes either no
// time or a millisecond. So awaitIdle waits for some microseconds, with a timer that the runtime takes for a socket.
func awaitIdle() {
	if timer := idleTimer(); timer != nil {
		set := false
		timer.Read(func(fd uintptr) (done bool) {
			if set {
				return true
			}
			after := unix.ItimerSpec{Value: unix.Timespec{Nsec: 20_000}}
			set = unix.TimerfdSettime(int(fd), 0, &after, nil) == nil
			return !set
		})
	}
	runtime.Gosched() // for the goroutines that the same poll has woken
}
