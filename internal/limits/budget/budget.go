// Package budget divides a part of the node's memory among the tenants that cause it, so that one tenant cannot raise
// the memory alarm for all. internal/broker makes the pools. Queues, connections and vhosts charge accounts.
//
// The package only counts. It neither allocates nor frees memory, and the caller decides what happens at the limit.
//
// Accounts share a pool by a dynamic threshold, as the ports of a switch share its buffer (Choudhury and Hahne, 1998):
// an account may grow while it is smaller than three times the free part of the pool. So a single tenant gets three
// quarters of the pool, the next tenant three quarters of the rest, and no quota has to be configured.
package budget

import (
	"log/slog"
	"math"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/observability/lograte"
)

const (
	// Alpha is the factor of the dynamic threshold.
	Alpha = 3
	// Minimum is the number of bytes that every account may use, whatever the other accounts use.
	Minimum = 1 << 20
	// Unlimited is the size of a pool without a limit. It leaves room for the arithmetic of callers.
	Unlimited = math.MaxInt64 / 16
)

// A Pool is a number of bytes that accounts share. Any goroutine may call its methods.
type Pool struct {
	name string
	log  *slog.Logger

	limit   atomic.Int64
	ceiling atomic.Int64 // of used, see Freeze
	used    atomic.Int64
	reached atomic.Int64 // calls of Account.Count
}

// NewPool returns a pool without a limit. name identifies the pool in settings, metrics and the log.
func NewPool(name string, log *slog.Logger) *Pool {
	p := &Pool{name: name, log: log}
	p.limit.Store(Unlimited)
	p.ceiling.Store(Unlimited)
	return p
}

// SetLimit changes the pool's size, in bytes. Accounts keep what they have.
func (p *Pool) SetLimit(bytes int64) { p.limit.Store(min(bytes, Unlimited)) }

// Freeze stops the pool's growth during an alarm, or allows growth again. A frozen pool has a sixteenth of its size in
// reserve, because the consumers that end an alarm may have to connect and declare first.
func (p *Pool) Freeze(frozen bool) {
	if !frozen {
		p.ceiling.Store(Unlimited)
		return
	}
	p.ceiling.CompareAndSwap(Unlimited, min(p.used.Load()+p.limit.Load()/16, Unlimited))
}

// A Usage describes a pool at one moment.
type Usage struct {
	Name        string
	Used, Limit int64 // bytes; Limit is 0 if there is none
	Reached     int64 // how often an account had no room
}

// Usage returns the pool's current numbers.
func (p *Pool) Usage() Usage {
	return Usage{p.name, p.used.Load(), p.limit.Load() % Unlimited, p.reached.Load()}
}

// An Account is one tenant's part of a Pool. Any goroutine may call its methods. A nil Account counts nothing, and
// always has room.
type Account struct {
	pool    *Pool
	kind    string
	owner   string
	used    atomic.Int64
	reports lograte.Limiter[string] // by consequence
}

// NewAccount returns an empty account. kind is "vhost" or "user", and owner is the name.
func (p *Pool) NewAccount(kind, owner string) *Account {
	return &Account{pool: p, kind: kind, owner: owner}
}

// Add charges n bytes, whether there is room or not. n is negative when memory is released.
func (a *Account) Add(n int64) {
	if a != nil && n != 0 {
		a.used.Add(n)
		a.pool.used.Add(n)
	}
}

// Used returns the number of bytes that are charged.
func (a *Account) Used() int64 {
	if a == nil {
		return 0
	}
	return a.used.Load()
}

// Room returns by how many bytes the account may grow. The result is negative if the account exceeds its share.
func (a *Account) Room() int64 {
	if a == nil {
		return Unlimited
	}
	p := a.pool
	own, all := a.used.Load(), p.used.Load()
	share := (Alpha*(p.limit.Load()-all) - own) / (Alpha + 1)
	return max(min(share, p.ceiling.Load()-all), Minimum-own)
}

// Limit returns the size of the account's pool, in bytes. Limit and Free are for callers that divide a pool by rules
// of their own. The account must not be nil.
func (a *Account) Limit() int64 { return a.pool.limit.Load() }

// Free returns the bytes of the account's pool that no account uses. The result may be negative.
func (a *Account) Free() int64 { return a.pool.limit.Load() - a.pool.used.Load() }

// Count is Report for a caller that logs by itself.
func (a *Account) Count() { a.pool.reached.Add(1) }

// Overdrawn reports whether the account exceeds even the share of a single tenant, by a margin. Unlike a lack of Room,
// other tenants cannot cause that. So a caller may then stop the tenant altogether.
func (a *Account) Overdrawn() bool {
	own := a.Used()
	return own > Minimum && own > a.pool.limit.Load()/16*13
}

// Report counts that the account had no room, and logs each consequence at most once a minute. subject is
// empty, or a key and a value for the log, such as "queue" and its name.
func (a *Account) Report(consequence string, subject ...string) {
	p := a.pool
	a.Count()
	skipped, ok := a.reports.Allow(consequence)
	if !ok {
		return
	}
	attrs := []any{a.kind, a.owner}
	for _, s := range subject {
		attrs = append(attrs, s)
	}
	attrs = append(attrs, "used_bytes", a.Used(), "all_used_bytes", p.used.Load(), "limit_bytes", p.limit.Load(),
		"setting", "warren.budget."+p.name)
	p.log.Warn("memory budget reached: "+consequence, append(attrs, skipped...)...)
}

// A Reservation is the part of an Account that one holder has charged. One goroutine at a time may use a Reservation.
// The zero value has a nil Account.
type Reservation struct {
	Account *Account // must not change while bytes are reserved
	bytes   int64
}

// Bytes returns the size of the reservation.
func (r *Reservation) Bytes() int64 { return r.bytes }

// Resize changes the size to n bytes, whether there is room or not. Resize(0) releases the reservation.
func (r *Reservation) Resize(n int64) {
	r.Account.Add(n - r.bytes)
	r.bytes = n
}

// Grow adds n bytes if the account has room for them, and reports whether it had.
func (r *Reservation) Grow(n int64) bool {
	fits := n <= r.Account.Room()
	if fits {
		r.Resize(r.bytes + n)
	}
	return fits
}

// Shrink releases n bytes.
func (r *Reservation) Shrink(n int64) { r.Resize(r.bytes - n) }

// Buffers are the accounts for the buffers of one user's connections.
type Buffers struct {
	Input, Output *Account // apart, so that a large publish does not stop the user's consumers
	// Turn has a capacity of 1. The connection that has sent to Turn may read although Input has no room.
	Turn chan struct{}
}

// NewBuffers returns empty accounts for a user.
func (p *Pool) NewBuffers(user string) *Buffers {
	return &Buffers{p.NewAccount("user", user), p.NewAccount("user", user), make(chan struct{}, 1)}
}
