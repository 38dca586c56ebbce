package system

import (
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/queue"
)

// A Drain is the state of Engine.Drain, in an engine that passes messages on. Only the runner begins and ends it.
type Drain struct {
	done atomic.Pointer[chan struct{}] // nil unless a drain is active
}

// Active reports whether the engine must pass no more messages on. Any goroutine may call it.
func (d *Drain) Active() bool { return d.done.Load() != nil }

// Begin starts a drain and calls catchUp, unless a drain is active. wait blocks until end is called, but at most for
// queue.LeaderTimeout: without a majority a destination may never answer. Such messages are passed on again later.
func (d *Drain) Begin(catchUp func()) (wait func()) {
	done := d.done.Load()
	if done == nil {
		done = new(make(chan struct{}))
		d.done.Store(done)
		catchUp()
	}
	return func() {
		select {
		case <-*done:
		case <-time.After(queue.LeaderTimeout * time.Millisecond):
		}
	}
}

// EndIfIdle ends the drain, if one is active and no message is in flight.
func (d *Drain) EndIfIdle(inFlight int) {
	if inFlight != 0 {
		return
	}
	if done := d.done.Swap(nil); done != nil {
		close(*done)
	}
}
