package heap

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
)

// growth returns how much the heap may grow before the next collection, in percent of the live heap. A broker's live
// heap is small while messages flow, so the collector would run constantly. A small heap may therefore grow by twice
// its size. A large heap has to stay near its live size. Its allowance grows only with the memory that is scanned,
// which makes collections more expensive. The bytes of messages are not scanned.
func growth(live, scannable uint64) int {
	if live == 0 {
		return growthMost
	}
	allowance := growthBase + min(scannable, live)/2
	return int(max(min(growthMost, 100*allowance/live), growthLeast))
}

const (
	growthMost  = 200 // percent
	growthLeast = 10
	growthBase  = 64 << 20 // bytes
)

// collectorSet is the percentage that TuneCollector set last.
var collectorSet atomic.Int64

// TuneCollector adapts the garbage collector's target to the current heap, unless the operator has set GOGC. Call it
// when the process starts, and then periodically.
func TuneCollector() {
	if os.Getenv("GOGC") != "" {
		return
	}
	samples := [...]metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}}
	metrics.Read(samples[:])
	percent := int64(growth(samples[0].Value.Uint64(), samples[1].Value.Uint64()))
	if was := collectorSet.Load(); percent > was+was/8 || percent < was-was/8 { // setting it stops the world briefly
		collectorSet.Store(percent)
		debug.SetGCPercent(int(percent))
	}
}

// programBytes is about half of the program's own pages. They are resident, and the runtime does not count them.
const programBytes = 16 << 20

// softLimit returns the memory at which the collector runs whatever the growth, in bytes. Garbage must not take the
// process far beyond the watermark. But a heap that is really larger needs some slack, or collections would never end.
func softLimit(watermark, inUse int64) int64 {
	if watermark == 0 {
		return math.MaxInt64
	}
	return max(watermark-programBytes, inUse+inUse/8+16<<20)
}

// LimitHeap sets the runtime's memory limit for a watermark in bytes, unless the operator has set GOMEMLIMIT. Call it
// periodically.
func LimitHeap(watermark int64) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	samples := [...]metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples[:])
	// All that is allocated during a collection counts as live. So one slow collection must not raise the limit.
	inUse := int64(samples[0].Value.Uint64() + samples[1].Value.Uint64())
	limit := softLimit(watermark, min(inUse, lastInUse.Swap(inUse)))
	if heapLimitSet.Swap(limit) != limit { // setting it stops the world briefly
		debug.SetMemoryLimit(limit)
	}
}

// The limit that LimitHeap set last, and the memory that was in use then.
var heapLimitSet, lastInUse atomic.Int64

// A GrowthCollector starts a collection whenever the number of connections has grown by an eighth.
//
// A login leaves several times more garbage than state, in the same pages. The runtime does not move objects, so only
// later connections can fill the holes, and only after a collection. The holes of the last cycle stay resident. With
// the usual cycles they would be a third of the memory of idle connections.
type GrowthCollector struct {
	mu   sync.Mutex // guards base
	base int        // connections at the last collection, or the fewest since then times baseSlack
}

const (
	collectFrom = 1024 // connections
	baseSlack   = 2    // clients that leave and return cause no collection, unless more than half of them leave
)

// due reports whether a collection is due, now that so many connections are open.
func (c *GrowthCollector) due(open int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base = min(c.base, open*baseSlack)
	if open < max(collectFrom, c.base+c.base/8) {
		return false
	}
	c.base = open
	return true
}

// Accepted is transport.Options.Accepted.
func (c *GrowthCollector) Accepted(open int) {
	if c.due(open) {
		go runtime.GC() // ends with the collection
	}
}
