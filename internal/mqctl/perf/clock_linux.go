package perf

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// A timer lets one goroutine sleep for less than a millisecond. The runtime's timers are rounded to a millisecond, the
// time for five messages at 5,000 per second, and nanosleep would hold a thread for each producer. So this is a timer
// of the kernel, for which the runtime's poller waits as for a socket.
type timer struct {
	fd   int
	file *os.File // owns fd
	buf  [8]byte  // for the number of expirations
}

func newTimer() (*timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	return &timer{fd: fd, file: os.NewFile(uintptr(fd), "timer")}, nil
}

// sleepUntil blocks until the given time, as returned by now.
func (t *timer) sleepUntil(at int64) error {
	left := max(1, at-now()) // 0 would disarm the timer
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(left)}, nil); err != nil {
		return os.NewSyscallError("timerfd_settime", err)
	}
	_, err := t.file.Read(t.buf[:])
	return err
}

func (t *timer) close() { t.file.Close() }

// processCPU reads the CPU clock of a process, which counts nanoseconds. /proc counts hundredths of a second, and a
// broker at a low rate uses only a few such ticks in a run.
func processCPU(pid int) (time.Duration, error) {
	const scheduler = 2 // the kind of clock; the ID is composed as in clock_getcpuclockid(3)
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|scheduler), &ts); err != nil {
		return 0, fmt.Errorf("CPU clock of process %d: %w", pid, err)
	}
	return time.Duration(ts.Nano()), nil
}
