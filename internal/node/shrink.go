package node

import (
	"runtime/debug"
	"runtime/metrics"
	"slices"
)

// A shrinker finds the moments at which memory that a burst of work has left behind can go back to the system. By itself the
// collector comes when the heap has grown to a multiple of what is live, or after two minutes, and the process keeps most of
// what it frees.
type shrinker struct {
	allocated uint64 // bytes since the process started, at the last look
	given     uint64 // the same when memory went back last
	idle      int    // looks since the node had something to do
}

const (
	quietBytes = 1 << 20 // allocated between two looks of a node that has nothing to do, at most: heartbeats of a cluster take half of it
	worthBytes = 4 << 20 // allocated since memory went back last, for it to be worth a collection
)

// anyway are the looks after the end of work at which memory goes back in any case. A collection leaves what a sync.Pool holds to the
// next one; and what waits in queues may expire, which frees memory though nothing is allocated.
var anyway = []int{3, 4, 60}

// look is to be called once a second. live is what the last collection left.
func (s *shrinker) look(allocated, live uint64) (shrink bool) {
	quiet := allocated-s.allocated <= quietBytes
	s.allocated = allocated
	if !quiet {
		s.idle = 0
		return false
	}
	s.idle++
	if !slices.Contains(anyway, s.idle) && allocated-s.given < max(worthBytes, live/8) {
		return false
	}
	s.given = allocated
	return true
}

// shrink returns memory to the system if the node has nothing else to do.
func (n *Node) shrink() {
	samples := [...]metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples[:])
	if n.shrinker.look(samples[0].Value.Uint64(), samples[1].Value.Uint64()) {
		debug.FreeOSMemory()
	}
}
