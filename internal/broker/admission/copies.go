package admission

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/limits/quota"
)

// Copies admits the copies that the broker makes when no client is there to wait: of dead letters, due messages,
// commits and wills. A copy that replaces its message is free. Further copies are paid from the vhost's allowance
// during a disk alarm, or while the vhost stores twice its max-bytes. That limit itself would not do, because the
// waiting messages may fill it alone.
//
// The allowance refills like a user's. Without a disk alarm it also gains what the vhost frees, so that consumers can
// drain the waiting messages. It is whole again when neither cause is left. Any goroutine may use a Copies.
type Copies struct {
	LowOnDisk func() bool
	Storage   func() *quota.Storage // may return nil

	spent atomic.Int64 // bytes; changed only with mu

	mu     sync.Mutex // guards the fields below
	at     time.Time  // of the last refill
	stored int64      // bytes of the vhost at that time
}

// Wait reports whether the allowance is used up, so that messages have to stay where they are.
func (c *Copies) Wait() bool {
	return c.spent.Load() >= AllowanceBytes && c.spend(c.Storage(), 0) >= AllowanceBytes
}

// Charge counts further copies of a message that has the given bytes, whether there is room or not.
func (c *Copies) Charge(bytes, further int) {
	if further > 0 {
		s := c.Storage()
		s.Add(int64(bytes) * int64(further))
		c.spend(s, int64(bytes+recordBytes)*int64(further))
	}
}

// spend refills the allowance and takes some bytes, if it applies. It returns all that is spent.
func (c *Copies) spend(s *quota.Storage, bytes int64) (spent int64) {
	low := c.LowOnDisk()
	stored, doubled := s.Doubled()
	if !low && !doubled && c.spent.Load() == 0 {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	refill := int64(now.Sub(c.at).Seconds() * allowanceRate)
	if refill > 0 {
		c.at = now
	}
	if !low { // a copy may share its body, and then frees little of the disk
		refill += max(c.stored-stored, 0)
	}
	c.stored = stored
	if low || doubled {
		spent = max(c.spent.Load()-refill, 0) + bytes
	}
	c.spent.Store(spent)
	return spent
}
