// Package sysmon keeps the runtime's monitor thread from polling while the disk is synced often. cmd/warren enables
// that for its process, and package machine reports the syncs.
//
// The monitor sleeps while all processors of the runtime are idle. A system call wakes it, and it then looks every
// 20 µs until all is idle again. For a message that needs its own sync, that is a quarter of the CPU. If one processor
// never becomes idle, the monitor backs off to a look every 10 ms, as in any busy program, and nothing wakes it. So a
// goroutine occupies a processor with short sleeps in the kernel. Only the cost depends on these details of the
// runtime. See docs/decisions/0052-everyday-loads.md.
package sysmon

import (
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// nap is the length of a sleep. The runtime takes the processor from a system call that lasts 10 ms.
	nap = 8 * time.Millisecond

	// A period lasts periodNaps. The next one follows if it has had syncsMin syncs, and the process has left a third of
	// its processors unused. Otherwise the sleeps cost more than they save, or the processor is needed.
	periodNaps = 32
	syncsMin   = 24

	// procsMin is the least GOMAXPROCS during the sleeps: one processor each for them and for the sync, and two for the
	// clients. The first two need no core.
	procsMin = 4
)

var (
	enabled  atomic.Bool
	watching atomic.Bool // watch runs
	syncs    atomic.Int64
	procs    atomic.Int64 // GOMAXPROCS before it was raised; 0 if it is not raised
)

// Enable allows this package to act, and to raise GOMAXPROCS meanwhile. It is for a program that is Warren alone.
func Enable() { enabled.Store(true) }

// Procs returns GOMAXPROCS without the processors that this package has added: the number of goroutines that can
// compute at the same time.
func Procs() int {
	n := runtime.GOMAXPROCS(0)
	if before := procs.Load(); before != 0 {
		return int(before)
	}
	return n
}

// Syncing is called before each sync. Any goroutine may call it.
func Syncing() {
	if enabled.Load() && syncs.Add(1) >= syncsMin && watching.CompareAndSwap(false, true) {
		go watch() // ends after a period with few syncs
	}
}

// watch goes from period to period. It occupies a processor after a period that makes this worthwhile.
func watch() {
	defer watching.Store(false)
	defer restoreProcs()
	for occupies := false; ; {
		syncs.Store(0)
		began, used := time.Now(), cpuTime()
		if occupies {
			raiseProcs()
			occupy()
		} else {
			restoreProcs()
			time.Sleep(periodNaps * nap)
		}
		if syncs.Swap(0) < syncsMin {
			return
		}
		occupies = 3*(cpuTime()-used) < 2*time.Since(began)*time.Duration(Procs())
	}
}

// occupy keeps the caller's processor for a period.
func occupy() {
	for range periodNaps {
		timeout := unix.NsecToTimeval(int64(nap))
		unix.Select(0, nil, nil, nil, &timeout) // a signal may end it early
		runtime.Gosched()                       // or the monitor would preempt the goroutine, and be alert again
	}
}

func raiseProcs() {
	if n := runtime.GOMAXPROCS(0); n < procsMin {
		procs.Store(int64(n))
		runtime.GOMAXPROCS(procsMin)
	}
}

func restoreProcs() {
	switch n := procs.Load(); {
	case n == 0:
		return
	case os.Getenv("GOMAXPROCS") != "":
		runtime.GOMAXPROCS(int(n))
	default:
		runtime.SetDefaultGOMAXPROCS() // it follows the limit of the container again
	}
	procs.Store(0)
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // cannot fail for these arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
