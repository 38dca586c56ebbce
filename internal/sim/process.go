// Package sim runs real nodes and real clients under faults that a seed chooses, on a simulated clock. A seed repeats
// to the byte. docs/design/simulation.md says how to run it and how to extend it.
//
// plan.go chooses what happens, and run.go has the phases of a run. cluster.go starts the nodes, faults.go breaks
// them, and operations.go is their operator. The clients are in package workload, and the checkers in package history.
//
// Each seed runs in a program of its own, which is built with the overlay of internal/test/replay. There a goroutine
// runs until it blocks, so the simulation's own state needs no locks.
package sim

// A process is a set of goroutines and timers. A process that stays frozen is killed.
type process interface {
	// Go starts a goroutine. That goroutine's goroutines and timers belong to the process too.
	Go(func())
	// SetFrozen stops or continues all goroutines, as SIGSTOP and SIGCONT do.
	SetFrozen(bool)
	// SetStalls continues the stalled goroutines. Until the next call one in n goroutines stalls when it wakes up, as
	// if it had no processor. With 0 none does.
	SetStalls(n uint64)
	// SetClock sets how many nanoseconds the wall clock of the process is ahead.
	SetClock(ahead int64)
}

// The overlay sets these functions. They are nil in an ordinary build.
var (
	newProcess    func() process
	seedScheduler func(seed uint64) // also seeds the functions of math/rand
)
