package transport

import (
	"testing"
	"time"
)

// The connection cannot end without its outbox, and the queues that deliver to it would wait for ever.
func TestPanicWithLockedOutboxGoesOn(t *testing.T) {
	defer func(d time.Duration) { unlockTimeout = d }(unlockTimeout)
	unlockTimeout = 0
	c := new(Conn)
	defer func() {
		if value := recover(); value != "bug" {
			t.Errorf("the panic ends with %v", value)
		}
		c.Out.Unlock()
	}()
	c.guard(func() {
		c.Out.Lock()
		panic("bug")
	})
}
