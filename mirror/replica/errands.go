package replica

import "sync"

// errands are the calls of Host that are due, by part. A part has an entry, perhaps an empty one, until its goroutine
// has made all calls.
//
// After a failover thousands of parts have calls at once, and the runtime never frees the record of a goroutine. So
// only one is starting at any time, and it starts the next.
type errands struct {
	mu     sync.Mutex // guards the fields below; held for an append or a swap
	of     map[*part][]func()
	line   []*part // parts that have no goroutine yet; one is starting for the first
	closed bool    // no more calls
}

// host calls f on a goroutine that may wait, after all earlier calls for the part.
func (p *part) host(f func()) {
	e := &p.r.errands
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return
	}
	if e.of == nil {
		e.of = map[*part][]func(){}
	}
	tasks, begun := e.of[p]
	e.of[p] = append(tasks, f)
	if begun {
		return
	}
	e.line = append(e.line, p)
	if len(e.line) == 1 {
		p.r.tasks.Go(p.serveHost) // ends when there is nothing to call
	}
}

// started takes the first part out of the line, and starts the goroutine of the next.
func (e *errands) started() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.line = e.line[1:]
	if len(e.line) == 0 {
		e.line = nil
		return
	}
	p := e.line[0]
	p.r.tasks.Go(p.serveHost) // ends when there is nothing to call
}

func (p *part) serveHost() {
	e := &p.r.errands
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
