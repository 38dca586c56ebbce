package node

import (
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
)

// growth returns how much the heap may grow before the next collection, in percent of the live heap. A broker's live
// heap is small while messages flow, so the collector would run constantly; it is therefore allowed to grow by twice
// its size. Message bytes get a limited allowance: there may be very many, and they are not scanned, so they do not
// make collections more expensive. For them it is better to save memory.
func growth(live, scannable uint64) int {
	if live == 0 {
		return growthMost
	}
	plain := live - min(scannable, live)
	return int(max(min(growthMost, 100*(2*scannable+min(2*plain, growthPlain))/live), growthLeast))
}

const (
	growthMost  = 200 // percent
	growthLeast = 10
	growthPlain = 128 << 20 // limit on the growth allowed for memory that is not scanned, bytes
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
