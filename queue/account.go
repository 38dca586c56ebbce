package queue

import (
	"context"
	"runtime"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/internal/machine/workers"
	"github.com/warrenmq/warren/internal/store"
)

// A NodeBudget bounds what the streams of a node cache and unpack. The limits of a single stream would not do, because
// a client can make many streams. Any goroutine may use a NodeBudget.
type NodeBudget struct {
	resources                 Resources
	unpacking, unpackingLarge fair.Queue // see Account.Unpacking
	compacting                fair.Queue // see Account.Compact

	Scheduler fair.Scheduler // shares the processors among the vhosts

	mailboxSoftLimit atomic.Int64 // see SetMailboxSoftLimit
	wokenAt          atomic.Int64 // Unix nanoseconds, see wasQuiet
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
	b := &NodeBudget{resources: r}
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
	node    *NodeBudget
	report  func(*Config, Shortage)
	memory  Memory
	vhost   string
	share   *fair.Share
	writes  store.Tenant
	runners *workers.Pool[*Queue] // see Queue.start
}

// NewAccount returns an empty Account. The runner of a queue calls report for each entry that finds no room, so report
// must not block.
func (b *NodeBudget) NewAccount(vhost string, memory Memory, report func(*Config, Shortage)) *Account {
	a := &Account{node: b, memory: memory, report: report, vhost: vhost, share: b.Scheduler.NewShare(vhost)}
	a.runners = workers.New(a.runQueues)
	return a
}

// Pacer returns a Pacer for long work on behalf of a user; "" stands for the vhost's queues.
func (a *Account) Pacer(user string) fair.Pacer {
	if a == nil {
		return fair.Pacer{}
	}
	return fair.Pacer{Share: a.share, User: user}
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

// Unpacking returns the node's queue for unpacking, in bytes that come out, and its limits. They bound the memory of
// that work: up to 64 MiB for a large piece, and a decoder and a few megabytes for any other.
func (a *Account) Unpacking(large bool) (*fair.Queue, fair.Limits) {
	if large {
		return &a.node.unpackingLarge, fair.Limits{Node: 2, VHost: 1}
	}
	if a.share.Contended() { // a piece cannot pause, so the other vhosts need a processor
		return &a.node.unpacking, fair.Limits{Node: processors, VHost: max(processors-1, 1)}
	}
	return &a.node.unpacking, fair.Limits{Node: processors}
}

var processors = runtime.GOMAXPROCS(0)

// Unpack calls f in a turn of Unpacking, see fair.Queue.Do. f must not wait, and the caller must not be a runner.
func (a *Account) Unpack(ctx context.Context, large bool, f func() (bytes int)) error {
	if a == nil {
		f()
		return nil
	}
	turns, limits := a.Unpacking(large)
	return turns.Do(ctx, a.vhost, limits, f)
}

// Compact waits for a turn and calls f, which compacts a stream and returns the stream's size. A node has one turn,
// which bounds the memory for keys and the additional room on the disk. The caller must not be a runner.
func (a *Account) Compact(f func() (bytes int)) {
	if a == nil {
		f()
		return
	}
	a.node.compacting.Do(context.Background(), a.vhost, fair.Limits{Node: 1}, f)
}
