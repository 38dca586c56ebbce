// Package machine is what a node needs of its surroundings: a network, a disk and the clock of leases. node.Start takes
// a Machine and hands its parts down, so the same node runs on the operating system, inside another program's tests
// (internal/node/ephemeral) and in the simulation (internal/sim). internal/test/tree forbids the direct calls, and
// lists the exceptions.
//
// Timers and the time of day come from package time, because libraries use them too, and synctest replaces them.
package machine

import "time"

// A Machine is the surroundings of one node. It is immutable, and any goroutine may use its parts.
type Machine struct {
	Network Network
	Disk    Disk

	// BootTime reads a monotonic clock that keeps running during a suspend. The result is positive.
	BootTime func() time.Duration

	// AwaitIdle returns when a processor has had nothing else to do. It is nil if work is never to pause for that.
	AwaitIdle func()

	// Shared means that the process is not the node's alone. The node then leaves the garbage collector alone, ignores
	// the process's container, and has no socket for the operator.
	Shared bool

	// SegmentSize and LogMax are the store.Options of the same names, in bytes. 0 means the default.
	SegmentSize, LogMax int64
}

// OS is the operating system.
var OS = Machine{Network: osNetwork{}, Disk: osDisk{}, BootTime: bootTime, AwaitIdle: awaitIdle}
