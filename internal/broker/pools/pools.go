// Package pools builds a node's tree of memory accounts. docs/reference/limits.md has every cost.
//
//	the watermark
//	├─ tenants, up to 3/4
//	│  ├─ each vhost: definitions, messages, timers, tracking, transactions, retained, caches
//	│  └─ each user: connections, and buffers for input and for output
//	├─ preauth, 1/8
//	└─ held, 1/16
//
// The leaves of one kind also share a budget, because the remedies differ: for example, a user with many idle
// connections must still be able to consume. The budgets may add up to more than the watermark.
package pools

import (
	"cmp"
	"log/slog"
	"maps"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/limits/preauth"
	"github.com/warrenmq/warren/queue"
)

// Shares are the sizes of the memory budgets, as fractions of the memory watermark. 0 means no limit.
type Shares struct {
	Definitions, Connections, Buffers, Messages, Timers, Tracking, Transactions, Retained float64

	CacheBytes int64 // the messages in the cache are charged too, so the budget for messages grows by them
}

// Pools are the pools of a node.
type Pools struct {
	Definitions *budget.Pool
	Preauth     *budget.Account // sockets before the login
	Held        *budget.Account // publishes that wait for the end of an alarm, or for a quota
	Streams     *queue.NodeBudget

	connections, buffers, messages, timers, tracking, transactions, retained, caches *budget.Pool
	tenants, preauth, held                                                           *budget.Pool

	mu        sync.Mutex // guards the fields below
	shares    Shares
	watermark int64 // bytes, at least leastWatermark; 0: none
	users     map[string]userAccounts
	usersMax  int // size of users at which the unused entries are removed
}

type userAccounts struct {
	connections *budget.Account
	buffers     *budget.Buffers
}

// leastWatermark is the smallest watermark that budgets follow, in bytes. Operators set a smaller watermark in order to
// block publishers. Consumers must still be able to connect then.
const leastWatermark = 64 << 20

// uncharged is the memory that a busy node of any size needs beyond its charges, in bytes: for example, the index of
// the message log.
const uncharged = 32 << 20

// Init prepares p for use, without a watermark.
func (p *Pools) Init(log *slog.Logger, r queue.Resources) {
	pool := func(name string) *budget.Pool { return budget.NewPool(name, log) }
	p.Definitions = budget.NewEssentialPool("definitions", log)
	p.connections, p.buffers = budget.NewEssentialPool("connections", log), pool("buffers")
	p.messages, p.timers, p.tracking = pool("messages"), pool("timers"), pool("tracking")
	p.transactions, p.retained = pool("transactions"), pool("retained")
	p.caches = budget.NewBranch("caches", budget.ThreeQuarters, log)
	p.tenants = budget.NewBranch("tenants", budget.TwoThirds, log)
	p.preauth, p.held = budget.NewBranch("preauth", budget.Whole, log), budget.NewBranch("held", budget.Whole, log)
	p.Preauth, p.Held = p.preauth.NewAccount("node", ""), p.held.NewAccount("node", "")
	p.Streams = queue.NewNodeBudget(r)
	p.users = make(map[string]userAccounts)
	p.resize()
}

// SetShares changes the sizes of the budgets. Existing objects are not affected.
func (p *Pools) SetShares(s Shares) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shares = s
	p.resize()
}

// Follow adapts the budgets to the watermark and the alarms.
func (p *Pools) Follow(r alarm.Resources) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.MemoryLimit >= leastWatermark || r.MemoryLimit == 0 {
		p.watermark = r.MemoryLimit
	} else if p.watermark == 0 {
		p.watermark = leastWatermark
	}
	p.resize()
	if !r.MemoryAlarm && !r.DiskAlarm { // the broker freezes the pool, once its charges are up to date
		p.Definitions.Freeze(false)
	}
	p.connections.Freeze(r.MemoryAlarm)
	p.messages.Freeze(r.MemoryAlarm)
}

// resize sets the limits of the pools. p.mu is held.
func (p *Pools) resize() {
	s, watermark := &p.shares, cmp.Or(p.watermark, budget.Unlimited)
	p.tenants.SetLimit(max(watermark/4*3-uncharged, watermark/2))
	if p.watermark == 0 {
		p.tenants.SetLimit(budget.Unlimited)
	}
	p.preauth.SetLimit(min(watermark/8, preauth.MemoryMax))
	p.held.SetLimit(min(watermark/16, 64<<20))
	p.caches.SetLimit(min(watermark/4, 128<<20))
	for pool, share := range map[*budget.Pool]float64{
		p.Definitions: s.Definitions, p.connections: s.Connections, p.buffers: s.Buffers, p.messages: s.Messages,
		p.timers: s.Timers, p.tracking: s.Tracking, p.transactions: s.Transactions, p.retained: s.Retained,
	} {
		limit := int64(share * float64(p.watermark))
		if share == 0 || p.watermark == 0 {
			limit = budget.Unlimited
		} else if pool == p.messages { // so that one vhost's share fits the whole cache
			limit += min(s.CacheBytes, watermark/4) * (budget.Alpha + 1) / budget.Alpha
		}
		pool.SetLimit(limit)
	}
}

// Watermark returns the memory watermark that the budgets follow, in bytes; 0 if there is none.
func (p *Pools) Watermark() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.watermark
}

// NewLinkBudget returns a new part of the budget for messages, for shovels without a vhost. owner names that part in
// the log.
func (p *Pools) NewLinkBudget(owner string) *budget.Links {
	return &budget.Links{Account: p.tenants.NewAccount("shovels", owner).NewChild(p.messages)}
}

// ReserveConnection charges a new connection of about the given number of bytes to a user. The caller grows the
// reservation for what the client creates, and releases the reservation when the connection ends. An error is for the
// client.
func (p *Pools) ReserveConnection(user string, bytes int64) (budget.Reservation, *budget.Buffers, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	a, known := p.users[user]
	if !known {
		p.forgetUsers()
		t := p.tenants.NewAccount("user", user)
		a = userAccounts{t.NewChild(p.connections),
			&budget.Buffers{Input: t.NewChild(p.buffers), Output: t.NewChild(p.buffers), Turn: make(chan struct{}, 1)}}
		p.users[user] = a
	}
	r := budget.Reservation{Account: a.connections}
	err := Reserve(&r, bytes, amqp.NotAllowed, "connection")
	return r, a.buffers, err
}

// forgetUsers removes the accounts of users without connections, whenever the number of accounts has doubled. p.mu is
// held.
func (p *Pools) forgetUsers() {
	if len(p.users) < p.usersMax {
		return
	}
	maps.DeleteFunc(p.users, func(_ string, a userAccounts) bool { return a.connections.Used() == 0 })
	p.usersMax = 2*len(p.users) + 64
}

// Reserve grows a reservation from ReserveConnection for a new object, such as a "channel". If the user's budget is
// used up, Reserve returns an error for the client, with the given code.
func Reserve(r *budget.Reservation, bytes int64, code amqp.Code, object string) error {
	if r.Grow(bytes) {
		return nil
	}
	setting := r.Account.Report("the user's new connections, channels and consumers are refused")
	return amqp.LimitErrorf(code, "%s refused: the user has used up its memory budget (%s)", object, setting)
}

// Usage returns the use of each budget, then that of each branch, and last that of the root.
func (p *Pools) Usage() (all []budget.Usage) {
	for _, pool := range []*budget.Pool{
		p.Definitions, p.connections, p.buffers, p.messages, p.timers, p.tracking, p.transactions, p.retained, p.caches,
		p.tenants, p.preauth, p.held,
	} {
		all = append(all, pool.Usage())
	}
	used := p.tenants.Usage().Used + p.Preauth.Used() + p.Held.Used()
	return append(all, budget.Usage{Name: "total", Used: used, Limit: p.Watermark()})
}

// VHost has the accounts of a vhost.
type VHost struct {
	queue.Memory
	Definitions, Transactions, Retained *budget.Account
}

// NewVHost returns the accounts for a new vhost.
func (p *Pools) NewVHost(name string) VHost {
	leaf := p.tenants.NewAccount("vhost", name).NewChild
	return VHost{
		Messages: leaf(p.messages), Timers: leaf(p.timers), Tracking: leaf(p.tracking), Caches: leaf(p.caches),
		Definitions: leaf(p.Definitions), Transactions: leaf(p.transactions), Retained: leaf(p.retained),
	}
}
