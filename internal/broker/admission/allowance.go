package admission

import (
	"maps"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/container"
)

// Consumers must be able to connect and subscribe while publishers wait, although wills and copies of earlier messages
// write to the disk. So each user has an allowance in each vhost of a node: a token bucket, in bytes.
const (
	AllowanceBytes = 8 << 20
	allowanceRate  = 8 << 10 // bytes a second
	recordBytes    = 64      // that a message takes on disk beside its body
)

// Allowances has those of a vhost's users. They outlast connections. Any goroutine may use it. The zero value is ready.
type Allowances struct {
	mu     sync.Mutex           // guards the fields below
	fullAt map[string]time.Time // when the bucket of a user is full again
	most   int                  // the size of fullAt at which the full buckets are removed
}

// An Allowance is that of one user.
type Allowance struct {
	all  *Allowances
	user string
}

// Of returns the allowance of a user.
func (all *Allowances) Of(user string) Allowance { return Allowance{all, user} }

// take pays for c, and reports whether the allowance is enough.
func (a Allowance) take(c Cost) bool {
	bytes := int64(c.Bytes+recordBytes*c.Messages) * int64(max(c.Copies, 1))
	if bytes > AllowanceBytes {
		return false
	}
	all, now := a.all, time.Now()
	all.mu.Lock()
	defer all.mu.Unlock()
	refill := max(all.fullAt[a.user].Sub(now), 0) + time.Duration(bytes)*time.Second/allowanceRate
	if refill > AllowanceBytes/allowanceRate*time.Second {
		return false
	}
	if len(all.fullAt) >= all.most {
		maps.DeleteFunc(all.fullAt, func(_ string, at time.Time) bool { return at.Before(now) })
		all.most = 2*len(all.fullAt) + 64
	}
	container.Put(&all.fullAt, a.user, now.Add(refill))
	return true
}
