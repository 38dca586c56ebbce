package perf

import (
	"sync"
	"sync/atomic"
)

// A window limits the number of messages in transit. Producers call acquire before they write, and release is called
// when messages arrive or are confirmed. Both cost an atomic add, unless a producer has to wait.
type window struct {
	limit int64

	taken    atomic.Int64
	released atomic.Int64
	waiting  atomic.Int32
	need     atomic.Int64 // requested by the waiting producer

	mu     sync.Mutex // guards closed, and waiting on wake
	wake   *sync.Cond
	closed bool
}

// newWindow returns a window for limit messages. With 0 producers never wait, but messages are counted.
func newWindow(limit int64) *window {
	w := &window{limit: limit}
	w.wake = sync.NewCond(&w.mu)
	return w
}

// take reserves n messages if they fit. More than the limit fits if nothing is in transit.
func (w *window) take(n int64) bool {
	for {
		t := w.taken.Load()
		out := t - w.released.Load()
		if w.limit > 0 && out+n > w.limit && out > 0 {
			return false
		}
		if w.taken.CompareAndSwap(t, t+n) {
			return true
		}
	}
}

// acquire waits until n more messages fit. It returns false if the window was closed.
func (w *window) acquire(n int64) bool {
	if w.take(n) {
		return true
	}
	w.need.Store(n)
	w.waiting.Add(1)
	defer w.waiting.Add(-1)
	w.mu.Lock()
	defer w.mu.Unlock()
	for !w.closed {
		if w.take(n) {
			return true
		}
		w.wake.Wait()
	}
	return false
}

// release frees n messages.
func (w *window) release(n int64) {
	out := w.taken.Load() - w.released.Add(n)
	if w.waiting.Load() == 0 || out > 0 && out+w.need.Load() > w.limit {
		return
	}
	w.mu.Lock()
	w.wake.Broadcast()
	w.mu.Unlock()
}

// close wakes all waiting producers.
func (w *window) close() {
	w.mu.Lock()
	w.closed = true
	w.wake.Broadcast()
	w.mu.Unlock()
}
