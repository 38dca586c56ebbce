// Package workers runs many short tasks on few goroutines. Queues and replicas use it for the work that one event
// causes in very many of them, such as a failover.
//
// A goroutine for each task would need a stack, and would grow it. And Go's scheduler has no priorities: the renewal of
// a lease would wait behind all of these goroutines. A fixed number of goroutines would not do either, because a task
// may wait for a long time, even for another task.
package workers

import (
	"sync"

	"github.com/warrenmq/warren/internal/machine/sysmon"
)

// A Pool has the tasks that wait for a goroutine. Tasks begin in the order of Add. An idle Pool has no goroutine.
//
// While tasks wait, one spare goroutine is ready to run. The spare takes the next task when a processor is free, and
// starts the next spare. So a task that blocks delays no other task. Goroutines in excess of the processors end after
// their task. So few goroutines compete for the processors.
type Pool[T any] struct {
	// immutable
	work  func()
	limit int // of goroutines that continue with further tasks

	mu    sync.Mutex // guards the fields below
	tasks []T        // from head on
	head  int
	taken uint64 // tasks so far
	busy  int    // goroutines that have a task
	spare bool   // a goroutine is started, and has not asked for a task yet
}

// keptMax is the capacity up to which an empty Pool keeps its array.
const keptMax = 256

// New returns an empty Pool. Each of its goroutines calls work, which must range over Tasks once.
func New[T any](work func(*Pool[T])) *Pool[T] {
	p := &Pool[T]{limit: sysmon.Procs()}
	p.work = func() {
		growStack(0)
		work(p)
	}
	return p
}

// growStack gives a new goroutine the stack that tasks need. Go grows a stack by copying it, which costs much more in
// the middle of a task.
//
//go:noinline
func growStack(i int) byte {
	var frame [10 << 10]byte
	return frame[i]
}

// Add adds a task. Any goroutine may call Add, which does not wait.
func (p *Pool[T]) Add(task T) {
	p.mu.Lock()
	p.tasks = append(p.tasks, task)
	p.unlock()
}

// unlock releases p.mu, and starts a spare goroutine if tasks wait without one.
func (p *Pool[T]) unlock() {
	start := len(p.tasks) > 0 && !p.spare
	p.spare = p.spare || start
	p.mu.Unlock()
	if start {
		go p.work() // ends with Tasks
	}
}

// Tasks yields the tasks of the calling goroutine.
func (p *Pool[T]) Tasks(yield func(T) bool) {
	p.mu.Lock()
	p.spare = false
	for len(p.tasks) > 0 {
		task := p.take()
		turn := p.taken
		p.busy++
		p.unlock()
		more := yield(task)
		p.mu.Lock()
		p.busy--
		// The other goroutines may all be blocked. So the goroutine with the newest task continues in any case.
		if !more || p.busy >= p.limit && turn != p.taken {
			break
		}
	}
	p.unlock()
}

// take removes the first task. p.mu is held.
func (p *Pool[T]) take() (task T) {
	task, p.tasks[p.head] = p.tasks[p.head], task
	p.head++
	p.taken++
	if 2*p.head >= len(p.tasks) {
		left := copy(p.tasks, p.tasks[p.head:])
		clear(p.tasks[left:])
		p.tasks, p.head = p.tasks[:left], 0
		if left == 0 && cap(p.tasks) > keptMax {
			p.tasks = nil
		}
	}
	return task
}
