package queue

import (
	"sync/atomic"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/machine/workers"
	"github.com/warrenmq/warren/internal/store"
)

// A NodeBudget bounds what the streams of a node cache and unpack. The limits of a single stream would not do, because
// a client can make many streams. Any goroutine may use a NodeBudget.
type NodeBudget struct {
	resources  Resources
	unpacking  chan struct{} // semaphore, see Account.Unpack
	compacting chan struct{} // semaphore, see Account.Compact

	mailboxSoftLimit atomic.Int64 // see SetMailboxSoftLimit
}

// Resources tells a NodeBudget about its node. Any goroutine may call the methods, which must not block.
type Resources interface {
	// Blocked reports whether there is an alarm, and LowOnDisk whether there is one for the disk.
	Blocked() bool
	LowOnDisk() bool
	// HasDiskFor reports whether a copy of some bytes leaves the disk well above its limit.
	HasDiskFor(bytes int64) bool
	// Allows reports whether the cluster version includes f.
	Allows(f versions.Feature) bool
}

// NewNodeBudget returns a budget of which nothing is used.
func NewNodeBudget(r Resources) *NodeBudget {
	b := &NodeBudget{resources: r, unpacking: make(chan struct{}, 2), compacting: make(chan struct{}, 1)}
	b.SetMailboxSoftLimit(DefaultMailboxSoftLimit)
	return b
}

// Memory has a vhost's part of each memory budget that its queues charge.
type Memory struct {
	Messages *budget.Account // messages in memory, ready or delivered
	Timers   *budget.Account // entries of timing wheels, for messages that wait for a time
	Tracking *budget.Account // stored offsets, ids, and annotations of modified messages; not nil in an Account
	Caches   *budget.Account // blocks and pages in the caches of streams
}

// An Account has all that a vhost's queues are charged to. Any goroutine may use an Account. A nil Account counts
// nothing and allows all.
type Account struct {
	node      *NodeBudget
	report    func(*Config, Shortage)
	memory    Memory
	unpacking chan struct{}
	writes    store.Tenant
	runners   *workers.Pool[*Queue] // see Queue.start
}

// NewAccount returns an empty Account. The runner of a queue calls report for each entry that finds no room, so report
// must not block.
func (b *NodeBudget) NewAccount(memory Memory, report func(*Config, Shortage)) *Account {
	return &Account{node: b, memory: memory, report: report, unpacking: make(chan struct{}, 1),
		runners: workers.New(runQueues)}
}

// A Shortage describes an entry for which a queue has no room. The fields are texts for the log.
type Shortage struct {
	Effect string
	Limit  string // that was reached; "" if the reason is another, such as a tracking record of another user
	User   string // "": not known
	Name   string // of a stream's tracking record; else ""
}

// The values of Shortage.Limit.
const (
	LimitOfMessage = "the message's"
	LimitOfQueue   = "the queue's"
	LimitOfUser    = "the user's share of the stream's"
	LimitOfNode    = "the node's (warren.budget.tracking)"
	LimitOfAlarm   = "a memory or disk alarm"
	LimitOfDisk    = "the free disk space"
)

// addLog makes the writes of a log count for the vhost.
func (a *Account) addLog(log Log) {
	if shared, ok := log.(TenantLog); ok && a != nil {
		shared.SetTenant(&a.writes)
	}
}

// Track counts n more bytes of tracking records or ids; n is negative when they are released.
func (a *Account) Track(n int64) {
	if a != nil {
		a.memory.Tracking.Add(n)
	}
}

// Tracking returns Memory.Tracking. a must not be nil.
func (a *Account) Tracking() *budget.Account { return a.memory.Tracking }

// The bytes up to which a queue is small, in the sense of budget.Account.Admits.
const (
	smallTracking = 64 << 10
	smallCache    = 1 << 20
)

// MayTrack reports whether a queue that has held bytes of tracking records or ids may get more.
func (a *Account) MayTrack(held, more int64) bool {
	return a == nil || a.memory.Tracking.Admits(more, held+more <= smallTracking)
}

// Blocked reports whether the node has a memory or disk alarm.
func (a *Account) Blocked() bool { return a != nil && a.node.resources.Blocked() }

// LowOnDisk reports whether the node has a disk alarm.
func (a *Account) LowOnDisk() bool { return a != nil && a.node.resources.LowOnDisk() }

// HasDiskFor is as in Resources.
func (a *Account) HasDiskFor(bytes int64) bool { return a == nil || a.node.resources.HasDiskFor(bytes) }

// allows reports whether the queues may store and send the formats of f.
func (a *Account) allows(f versions.Feature) bool { return a == nil || a.node.resources.Allows(f) }

// Report reports a Shortage in a queue.
func (a *Account) Report(cfg *Config, s Shortage) {
	if a == nil {
		return
	}
	if s.Limit == LimitOfNode {
		a.memory.Tracking.Count()
	}
	a.report(cfg, s)
}

// Cache counts n more bytes in the cache of a stream; n is negative when they are released.
func (a *Account) Cache(n int64) {
	if a != nil {
		a.memory.Caches.Add(n)
	}
}

// MayCache reports whether a stream's cache may keep the bytes that it holds. If not, its readers go to the log.
func (a *Account) MayCache(held int64) bool {
	return a == nil || held == 0 || a.memory.Caches.Admits(0, held <= smallCache)
}

// Unpack waits for a turn and calls f, which unpacks a part of a large chunk. The turns bound the memory and the cores
// that such work takes. A vhost has one turn at a time, so its backlog does not delay the other vhosts. The caller must
// not be a runner.
func (a *Account) Unpack(f func()) {
	if a != nil {
		a.unpacking <- struct{}{}
		a.node.unpacking <- struct{}{}
		defer func() {
			<-a.node.unpacking
			<-a.unpacking
		}()
	}
	f()
}

// Compact waits for a turn and calls f, which compacts a stream. A node has one turn, which bounds the memory for keys
// and the additional room on the disk. The caller must not be a runner.
func (a *Account) Compact(f func()) {
	if a != nil {
		a.node.compacting <- struct{}{}
		defer func() { <-a.node.compacting }()
	}
	f()
}
