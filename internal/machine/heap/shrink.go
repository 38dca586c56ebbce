package heap

import (
	"runtime/debug"
	"runtime/metrics"
	"slices"
)

// A Shrinker decides when to return the memory left over from a burst of work to the system. On its own the collector
// runs only when the heap has grown to a multiple of the live heap, or after two minutes, and the process keeps most of
// the freed memory.
type Shrinker struct {
	allocated uint64 // bytes allocated since the process started, as of the last check
	given     uint64 // value of allocated when memory was last returned
	idle      int    // number of checks since the node was last busy
}

const (
	quietBytes = 1 << 20 // most that an idle node allocates between two checks
	worthBytes = 4 << 20 // least allocation since memory was last returned that is worth a collection
)

// shrinkAlwaysAt lists the checks, counted from the end of work, at which memory is always returned. The contents of a
// sync.Pool survive one collection. And queued messages may expire, which frees memory without any allocation.
var shrinkAlwaysAt = []int{3, 4, 60}

// observe reports whether to return memory now. Call it once a second. live is the live heap after the last collection.
func (s *Shrinker) observe(allocated, live uint64) (shrink bool) {
	quiet := allocated-s.allocated <= quietBytes
	s.allocated = allocated
	if !quiet {
		s.idle = 0
		return false
	}
	s.idle++
	if !slices.Contains(shrinkAlwaysAt, s.idle) && allocated-s.given < max(worthBytes, live/8) {
		return false
	}
	s.given = allocated
	return true
}

// Shrink returns memory to the system if the process is idle. Call it once a second.
func (s *Shrinker) Shrink() {
	samples := [...]metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples[:])
	if s.observe(samples[0].Value.Uint64(), samples[1].Value.Uint64()) {
		debug.FreeOSMemory()
	}
}
