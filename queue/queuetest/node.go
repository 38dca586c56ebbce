package queuetest

import (
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/queue"
)

// A Node has the budgets and the alarm of a node with one vhost.
type Node struct {
	Budget    *queue.NodeBudget
	Tracking  *budget.Pool
	Caches    *budget.Pool
	DiskAlarm atomic.Bool
	DiskRoom  atomic.Int64 // bytes of the largest copy that the disk has room for; 0: no limit
	Upgrading atomic.Bool  // the cluster version is still the first

	account   *queue.Account
	shortages sync.Map // keys are the values of queue.Shortage.Limit
}

// NewNode returns a node that limits only the caches of streams.
func NewNode() *Node {
	n := &Node{Tracking: budget.NewPool("tracking", nil), Caches: budget.NewPool("caches", nil)}
	n.Caches.SetLimit(128 << 20)
	n.Budget = queue.NewNodeBudget(n)
	n.account = n.NewAccount()
	return n
}

// NewAccount returns the account of a further vhost.
func (n *Node) NewAccount() *queue.Account {
	memory := queue.Memory{Tracking: n.Tracking.NewAccount("vhost", "/"), Caches: n.Caches.NewAccount("vhost", "/")}
	report := func(_ *queue.Config, s queue.Shortage) { n.shortages.Store(s.Limit, true) }
	return n.Budget.NewAccount("/", memory, report)
}

// Account returns the account for the queues of n.
func (n *Node) Account() *queue.Account { return n.account }

// Blocked implements queue.Resources, like LowOnDisk.
func (n *Node) Blocked() bool   { return n.DiskAlarm.Load() }
func (n *Node) LowOnDisk() bool { return n.DiskAlarm.Load() }

// HasDiskFor implements queue.Resources.
func (n *Node) HasDiskFor(bytes int64) bool {
	room := n.DiskRoom.Load()
	return room == 0 || bytes <= room
}

// Allows implements queue.Resources.
func (n *Node) Allows(f versions.Feature) bool {
	return f.Version <= versions.First || !n.Upgrading.Load()
}

// Reached reports whether a queue has reported a queue.Shortage with the given Limit.
func (n *Node) Reached(limit string) bool {
	_, ok := n.shortages.Load(limit)
	return ok
}

// NopOwner is a queue.Owner that ignores everything. Embed it, and replace the methods that matter.
type NopOwner struct{}

func (NopOwner) DeadLetter(*queue.Queue, *queue.Dropped)           {}
func (NopOwner) Lost(*queue.Queue, int, bool)                      {}
func (NopOwner) Expired(*queue.Queue)                              {}
func (NopOwner) Deleted(*queue.Queue)                              {}
func (NopOwner) Active(*queue.Queue)                               {}
func (NopOwner) TraceStep(*queue.Queue, *amqp.Message, trace.What) {}

// Options implements queue.Owner.
func (NopOwner) Options() *queue.OwnerOptions { return &queue.NoOptions }
