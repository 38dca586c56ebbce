// Package budget divides the node's memory among the tenants that cause it, so that one tenant cannot raise the memory
// alarm for all. It only counts, and the caller decides what happens at the limit. internal/broker/pools builds the
// tree of accounts. Queues, connections and vhosts charge its leaves.
//
// One rule holds at each level: an account may have a fixed part of what the other accounts leave of its pool, and of
// what its siblings leave of its parent's share. That is the dynamic threshold by which the ports of a switch share its
// buffer (Choudhury and Hahne, 1998). The largest account stops first, and no quota has to be configured.
package budget

import (
	"log/slog"
	"math"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/observability/lograte"
)

const (
	// Alpha is the usual factor of the dynamic threshold: an account may grow up to Alpha times the free bytes.
	Alpha = 3
	// Minimum is the number of bytes that every account may use, whatever the other accounts use.
	Minimum = 1 << 20
	// Unlimited is the size of a pool without a limit. It leaves room for the arithmetic of callers.
	Unlimited = math.MaxInt64 / 16
)

// A Part is how much an account may have of what the others leave, in twelfths.
type Part int64

// The parts.
const (
	TwoThirds     Part = 8
	ThreeQuarters Part = 12 * Alpha / (Alpha + 1)
	Whole         Part = 12
)

// A Pool is a number of bytes that accounts share. Any goroutine may call its methods.
type Pool struct {
	name, setting string
	part          Part
	essential     bool // see NewEssentialPool
	log           *slog.Logger

	limit   atomic.Int64
	ceiling atomic.Int64 // of used, see Freeze
	used    atomic.Int64
	reached atomic.Int64 // calls of Account.Count
}

// NewPool returns the pool for the setting warren.budget.name. It has no limit yet.
func NewPool(name string, log *slog.Logger) *Pool {
	p := NewBranch(name, ThreeQuarters, log)
	p.setting = "warren.budget." + name
	return p
}

// NewEssentialPool is like NewPool, for what a tenant needs in order to free its other memory. However full its parent
// is, an account may go on sharing a 32nd of its parent's pool.
func NewEssentialPool(name string, log *slog.Logger) *Pool {
	p := NewPool(name, log)
	p.essential = true
	return p
}

// NewBranch is like NewPool, for a pool whose size follows from the watermark alone.
func NewBranch(name string, part Part, log *slog.Logger) *Pool {
	p := &Pool{name: name, setting: "vm_memory_high_watermark", part: part, log: log}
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
	Name, Setting string
	Used, Limit   int64 // bytes; Limit is 0 if there is none
	Reached       int64 // how often an account had no room
}

// Usage returns the pool's current numbers.
func (p *Pool) Usage() Usage {
	return Usage{p.name, p.setting, p.used.Load(), p.limit.Load() % Unlimited, p.reached.Load()}
}

// An Account is one tenant's part of a Pool. Any goroutine may call its methods. A nil Account counts nothing, and
// always has room.
type Account struct {
	pool    *Pool
	parent  *Account // is charged too; may be nil
	kind    string
	owner   string
	used    atomic.Int64
	reports lograte.Limiter[string] // by consequence
}

// NewAccount returns an empty account. kind is "vhost" or "user", and owner is the name.
func (p *Pool) NewAccount(kind, owner string) *Account {
	return &Account{pool: p, kind: kind, owner: owner}
}

// NewChild returns an empty account of the same owner in another pool, whose charges count for a too.
func (a *Account) NewChild(p *Pool) *Account {
	return &Account{pool: p, parent: a, kind: a.kind, owner: a.owner}
}

// Add charges n bytes, whether there is room or not. n is negative when memory is released.
func (a *Account) Add(n int64) {
	for ; a != nil && n != 0; a = a.parent {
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
	p, own := a.pool, a.used.Load()
	free, _ := a.free()
	share := (int64(p.part)*free - int64(Whole-p.part)*own) / int64(Whole)
	return max(min(share, p.ceiling.Load()-p.used.Load()), Minimum-own)
}

// free returns the lesser of the free bytes in a's pool and the room of a's parent, and the account whose pool has set
// the result. A pool without a limit is exempt from the parent's limit too.
func (a *Account) free() (bytes int64, by *Account) {
	limit := a.pool.limit.Load()
	bytes = limit - a.pool.used.Load()
	room := a.parent.Room()
	if a.pool.essential && a.parent != nil {
		room = max(room, a.parent.pool.limit.Load()/32-a.used.Load())
	}
	if room < bytes && limit != Unlimited {
		return room, a.parent
	}
	return bytes, a
}

// Share returns the bytes that the account may have now.
func (a *Account) Share() int64 { return a.Used() + a.Room() }

// Admits reports whether one of the account's holders, such as a queue, may add some bytes. The last eighth of the
// share is for small holders, so that a flood in some holders leaves room for the others.
func (a *Account) Admits(bytes int64, small bool) bool {
	room := a.Room() - bytes
	return room >= 0 && (small || room >= a.Used()/7)
}

// Overdrawn reports whether the account exceeds even the share of a single tenant, by a sixteenth of its pool. A large
// account is also overdrawn if its parent is, or if its parent's pool has overflowed. Unlike a lack of Room, tenants
// within their shares cannot cause that. So a caller may then stop the tenant altogether.
func (a *Account) Overdrawn() bool {
	own := a.Used()
	if own <= Minimum {
		return false
	}
	sixteenth, up := a.pool.limit.Load()/16, a.parent
	return own > sixteenth*int64(a.pool.part)/3*4+sixteenth ||
		own > sixteenth && up != nil && (up.Overdrawn() || up.pool.used.Load() > up.pool.limit.Load())
}

// Count counts that the account had no room, in the pool that lacks the room. It returns the use of that pool.
func (a *Account) Count() Usage {
	_, by := a.free()
	by.pool.reached.Add(1)
	return by.pool.Usage()
}

// Report is like Count, and logs each consequence at most once a minute. subject is empty, or a key and a value for the
// log, such as "queue" and its name. Report returns the setting that would give more room.
func (a *Account) Report(consequence string, subject ...string) (setting string) {
	u := a.Count()
	skipped, ok := a.reports.Allow(consequence)
	if !ok {
		return u.Setting
	}
	attrs := []any{a.kind, a.owner}
	for _, s := range subject {
		attrs = append(attrs, s)
	}
	attrs = append(attrs, "budget", a.pool.name, "used_bytes", a.Used(), "all_used_bytes", u.Used,
		"limit_bytes", u.Limit, "setting", u.Setting)
	a.pool.log.Warn("memory budget reached: "+consequence, append(attrs, skipped...)...)
	return u.Setting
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
