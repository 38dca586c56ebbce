//go:build !linux

package perf

import (
	"errors"
	"fmt"
	"time"
)

// A timer lets one goroutine sleep, with the precision of the runtime's timers.
type timer struct{}

func newTimer() (*timer, error) { return &timer{}, nil }

// sleepUntil blocks until the given time, as returned by now.
func (*timer) sleepUntil(at int64) error {
	time.Sleep(time.Duration(at - now()))
	return nil
}

func (*timer) close() {}

func processCPU(pid int) (time.Duration, error) {
	return 0, fmt.Errorf("CPU clock of process %d: %w", pid, errors.ErrUnsupported)
}
