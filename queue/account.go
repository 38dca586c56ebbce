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
	reading    atomic.Int64  // bytes in the caches of streams: blocks and pages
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

// Cached returns the bytes in the caches of the node's streams.
func (b *NodeBudget) Cached() int64 { return b.reading.Load() }

// Memory has a vhost's part of each memory budget that its queues charge.
type Memory struct {
	Messages *budget.Account // messages in memory, ready or delivered
	Timers   *budget.Account // entries of timing wheels, for messages that wait for a time
	Tracking *budget.Account // stored offsets, ids, and annotations of modified messages; not nil in an Account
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

// smallTracking is the size in bytes up to which the tracking records or ids of a queue may use the reserve of the
// budget.
const smallTracking = 64 << 10

// MayTrack reports whether a queue that has held bytes of tracking records or ids may get more. The last quarter of the
// budget is reserved for queues that hold little, and the last eighth for those in vhosts that hold little. So a flood
// in some queues leaves room for the others, and a flood in all queues of a vhost leaves room for the other vhosts.
func (a *Account) MayTrack(held, more int64) bool {
	if a == nil {
		return true
	}
	tracking := a.memory.Tracking
	limit := tracking.Limit()
	switch free := tracking.Free() - more; {
	case free >= limit/4:
		return true
	case free < 0 || held+more > smallTracking:
		return false
	default:
		return free >= limit/8 || tracking.Used() < limit/64
	}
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

// Limits of the caches of streams, in bytes. While the node caches at most readingMax, each cache has its own limits
// only. Up to twice as much, a cache may keep smallReading. Beyond that a cache keeps nothing, and its readers go to
// the log for each turn.
const (
	readingMax   = 64 << 20
	smallReading = 1 << 20
)

// Cache counts n more bytes in the cache of a stream; n is negative when they are released.
func (a *Account) Cache(n int64) {
	if a != nil {
		a.node.reading.Add(n)
	}
}

// MayCache reports whether a stream's cache may keep the bytes that it holds.
func (a *Account) MayCache(held int64) bool {
	if a == nil || held == 0 {
		return true
	}
	used := a.node.Cached()
	return used <= readingMax || used <= 2*readingMax && held <= smallReading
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
