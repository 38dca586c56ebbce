package transport

import (
	"time"

	"github.com/warrenmq/warren/internal/machine/panics"
)

// guard calls read, which is the reader's work. If a parser panics, guard ends the connection. Any other panic goes on,
// and ends the node. So does a second panic while the connection ends.
func (c *Conn) guard(read func()) {
	defer func() {
		value := recover()
		if value == nil {
			return
		}
		p := panics.Describe(value)
		if !p.InParser() || c.interrupts.over || !c.Out.unlocks() {
			panic(value)
		}
		c.abort()
		c.handler.Panicked(p)
	}()
	read()
}

// unlockTimeout is far longer than any goroutine keeps an Outbox locked. Only a test changes it.
var unlockTimeout = 10 * time.Second

// unlocks reports whether o is unlocked soon. If not, the caller has locked it, and has left its state half changed.
func (o *Outbox) unlocks() bool {
	unlocked := make(chan struct{})
	go func() { // ends with the lock, or else with the node
		o.Lock()
		defer o.Unlock()
		close(unlocked)
	}()
	select {
	case <-unlocked:
		return true
	case <-time.After(unlockTimeout):
		return false
	}
}
