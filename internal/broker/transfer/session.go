package transfer

import (
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/container"
)

// A backup and a restore consist of many requests, which may arrive through any node. A node keeps its part of the work
// in a session. The client may be killed at any moment, so a session ends by itself unless the client renews it.

// sessionTimeout is the time without a request after which a session ends.
const sessionTimeout = time.Minute

// sessions are the sessions of one kind, with a value of type V each. The zero value has no sessions.
type sessions[K comparable, V any] struct {
	mu   sync.Mutex // guards open
	open map[K]*session[V]
}

type session[V any] struct {
	value V
	timer *time.Timer
	ended chan struct{} // closed by sessions.end
}

// renew returns the value of a session, nil if there is no such session.
func (all *sessions[K, V]) renew(id K) *V {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.open[id]
	if s == nil {
		return nil
	}
	s.timer.Reset(sessionTimeout)
	return &s.value
}

// join is like renew, but begins the session if necessary. When the session ends or expires, another goroutine calls
// release. If the broker stops first, release is not called.
func (all *sessions[K, V]) join(b *broker.Broker, id K, release func(*V)) *V {
	all.mu.Lock()
	defer all.mu.Unlock()
	if s := all.open[id]; s != nil {
		s.timer.Reset(sessionTimeout)
		return &s.value
	}
	s := &session[V]{timer: time.NewTimer(sessionTimeout), ended: make(chan struct{})}
	container.Put(&all.open, id, s)
	b.Go(func(stopped <-chan struct{}) { // ends with the session, or with Stop
		defer s.timer.Stop()
		select {
		case <-stopped:
			return
		case <-s.timer.C:
			all.end(id)
		case <-s.ended:
		}
		release(&s.value)
	})
	return &s.value
}

// end ends a session, if it exists.
func (all *sessions[K, V]) end(id K) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if s := all.open[id]; s != nil {
		delete(all.open, id)
		close(s.ended)
	}
}
