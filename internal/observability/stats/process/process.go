// Package process measures the resources that this process uses, as reported by Linux. internal/node samples them for
// the statistics, and the management API and the metrics read the limits. Values that are not available are 0.
package process

import (
	"io/fs"
	"os"
	"runtime"
	"runtime/metrics"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Usage contains the resources in use.
type Usage struct {
	Resident        int64 // bytes of memory
	Files           int   // open file descriptors
	FileLimit       int   // limit for open file descriptors
	ContextSwitches int64
	Goroutines      int
	Collections     int64 // number of garbage collections
	Collected       int64 // bytes freed by garbage collections
}

// Started is the approximate time at which the process started.
var Started = time.Now()

// Read measures the current usage. It takes some microseconds.
func Read() Usage {
	u := Usage{Goroutines: runtime.NumGoroutine()}
	u.Resident = resident(os.DirFS("/proc/self"))
	u.Files = files("/proc/self/fd")
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) == nil {
		u.FileLimit = int(min(limit.Cur, 1<<31-1))
	}
	var r syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &r) == nil {
		u.ContextSwitches = r.Nvcsw + r.Nivcsw
	}
	samples := [...]metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/frees:bytes"}}
	metrics.Read(samples[:])
	u.Collections, u.Collected = int64(samples[0].Value.Uint64()), int64(samples[1].Value.Uint64())
	return u
}

// resident reads statm, whose second number is that of resident pages.
func resident(proc fs.FS) int64 {
	b, err := fs.ReadFile(proc, "statm")
	if err != nil {
		return 0
	}
	fields := strings.Fields(string(b))
	if len(fields) < 2 {
		return 0
	}
	pages, _ := strconv.ParseInt(fields[1], 10, 64)
	return pages * int64(os.Getpagesize())
}

// files returns the number of entries in dir. Since Linux 6.2 it is the folder's size; before, the entries must be
// read.
func files(dir string) int {
	if st, err := os.Stat(dir); err == nil && st.Size() > 0 {
		return int(st.Size())
	}
	d, err := os.Open(dir)
	if err != nil {
		return 0
	}
	defer d.Close()
	names, _ := d.Readdirnames(0)
	return max(0, len(names)-1) // without the descriptor of dir itself
}
