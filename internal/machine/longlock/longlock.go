// Package longlock has the lock for the few operations that take turns although they wait for timers or other nodes,
// such as the start of the application. The clock of a synctest bubble stops while a goroutine waits for a sync.Mutex,
// so the holder would wait for ever there. Memory is guarded with sync.Mutex, which is faster.
package longlock

import "sync"

// A Mutex is like a sync.Mutex, but goroutines wait for it on a channel. The zero Mutex is unlocked.
type Mutex struct {
	once sync.Once
	held chan struct{} // has an element while the Mutex is locked
}

func (m *Mutex) channel() chan struct{} {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	return m.held
}

// Lock waits until m is free, and locks it.
func (m *Mutex) Lock() { m.channel() <- struct{}{} }

// TryLock locks m if it is free, and reports whether it was.
func (m *Mutex) TryLock() bool {
	select {
	case m.channel() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock panics unless m is locked.
func (m *Mutex) Unlock() {
	select {
	case <-m.channel():
	default:
		panic("longlock: unlock of an unlocked mutex")
	}
}
