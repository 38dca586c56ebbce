package replica

import "sync"

// The callbackQueue has the pending calls of Host, by replica. A replica has an entry, perhaps an empty one, until its
// goroutine has made all calls.
//
// After a failover thousands of replicas have calls at once, and the runtime never frees the record of a goroutine. So
// only one goroutine is starting at any time, and that goroutine starts the next.
type callbackQueue struct {
	mu       sync.Mutex // guards the fields below; held for an append or a swap
	of       map[*replica][]func()
	starting []*replica // replicas without a goroutine yet; the goroutine of the first is starting
	closed   bool       // no more calls
}

// callHost calls f on a goroutine that may wait, after all earlier calls for the replica.
func (p *replica) callHost(f func()) {
	e := &p.r.callbacks
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return
	}
	if e.of == nil {
		e.of = map[*replica][]func(){}
	}
	tasks, begun := e.of[p]
	e.of[p] = append(tasks, f)
	if begun {
		return
	}
	e.starting = append(e.starting, p)
	if len(e.starting) == 1 {
		p.r.tasks.Go(p.runCallbacks) // ends when there is nothing to call
	}
}

// started removes the first replica from starting, and starts the goroutine of the next.
func (e *callbackQueue) started() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.starting = e.starting[1:]
	if len(e.starting) == 0 {
		e.starting = nil
		return
	}
	p := e.starting[0]
	p.r.tasks.Go(p.runCallbacks) // ends when there is nothing to call
}

func (p *replica) runCallbacks() {
	e := &p.r.callbacks
	e.started()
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
