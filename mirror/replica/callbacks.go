package replica

import (
	"sync"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/workers"
)

// The callbackQueue has the pending calls of Host, by replica. A replica has an entry, perhaps an empty one, until a
// goroutine of the pool has made all calls.
type callbackQueue struct {
	pool *workers.Pool[*replica] // immutable

	mu     sync.Mutex // guards the fields below; held for an append or a swap
	of     map[*replica][]func()
	closed bool // no more calls
}

// callHost calls f on a goroutine that may wait, after all earlier calls for the replica.
func (p *replica) callHost(f func()) {
	e := &p.r.callbacks
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return
	}
	tasks, begun := e.of[p]
	container.Put(&e.of, p, append(tasks, f))
	if !begun {
		p.r.tasks.Add(1)
		e.pool.Add(p)
	}
}

// runAllCallbacks is a goroutine of the pool.
func runAllCallbacks(pool *workers.Pool[*replica]) {
	for p := range pool.Tasks {
		p.runCallbacks()
		p.r.tasks.Done()
	}
}

func (p *replica) runCallbacks() {
	e := &p.r.callbacks
	for {
		e.mu.Lock()
		tasks := e.of[p]
		if len(tasks) > 0 {
			e.of[p] = nil
		} else {
			delete(e.of, p)
			if len(e.of) == 0 {
				e.of = nil // the map may have been very large
			}
		}
		e.mu.Unlock()
		if len(tasks) == 0 {
			return
		}
		for _, f := range tasks {
			if !p.r.closed.Load() {
				f()
			}
		}
	}
}
