package admission

import (
	"sync/atomic"

	"github.com/warrenmq/warren/internal/limits/quota"
)

// Copies admits the copies that the broker makes when no client is there to wait: of dead letters, due messages,
// commits and wills. A message's first copy replaces it, and is free. Further copies are paid from the vhost's
// allowance during a disk alarm, or while the vhost stores twice its max-bytes. That limit itself would not do,
// because the waiting messages may fill it alone.
//
// Any goroutine may use it. The allowance is whole again when neither cause is left.
type Copies struct {
	LowOnDisk func() bool
	Storage   func() *quota.Storage // may return nil

	spent atomic.Int64 // bytes
}

// Wait reports whether the allowance is used up, so that messages have to stay where they are.
func (c *Copies) Wait() bool { return c.spent.Load() >= AllowanceBytes && c.applies(c.Storage()) }

// Charge counts a message of the given bytes that goes to a number of queues, whether there is room or not.
func (c *Copies) Charge(bytes, queues int) {
	if queues < 2 {
		return
	}
	s := c.Storage()
	s.Add(int64(bytes) * int64(queues-1))
	if c.applies(s) {
		c.spent.Add(int64(bytes+recordBytes) * int64(queues-1))
	}
}

func (c *Copies) applies(s *quota.Storage) bool {
	short := c.LowOnDisk() || s.Doubled()
	if !short && c.spent.Load() != 0 {
		c.spent.Store(0)
	}
	return short
}
