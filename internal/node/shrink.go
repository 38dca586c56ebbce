package node

import (
	"runtime/debug"
	"runtime/metrics"
	"slices"
)

// A rest finds the moments at which memory that a burst of work has left behind can go back to the system. By itself the
// collector comes when the heap has grown to a multiple of what is live, or after two minutes, and the process keeps most of
// what it frees.
type rest struct {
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
func (r *rest) look(allocated, live uint64) (giveBack bool) {
	quiet := allocated-r.allocated <= quietBytes
	r.allocated = allocated
	if !quiet {
		r.idle = 0
		return false
	}
	r.idle++
	if !slices.Contains(anyway, r.idle) && allocated-r.given < max(worthBytes, live/8) {
		return false
	}
	r.given = allocated
	return true
}

// giveBack returns memory to the system if the node has nothing else to do.
func (n *Node) giveBack() {
	samples := [...]metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples[:])
	if n.rest.look(samples[0].Value.Uint64(), samples[1].Value.Uint64()) {
		debug.FreeOSMemory()
	}
}
