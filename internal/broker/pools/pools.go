// Package pools divides a node's memory watermark into budgets. Memory that grows with what clients do is charged to
// an account of the vhost or the user, and the accounts share these pools. docs/reference/limits.md has every cost.
package pools

import (
	"log/slog"
	"maps"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/queue"
)

// Shares are the sizes of the memory budgets, as fractions of the memory watermark. 0 means no limit.
// docs/reference/limits.md describes each budget.
type Shares struct {
	Definitions, Connections, Buffers, Messages, Timers, Tracking, Transactions, Retained float64

	CacheBytes int64 // the messages in the cache are charged too, so the budget for messages grows by them
}

// Pools are the pools of a node. Each kind of memory has its own pool, because the remedies differ: for example, a
// user with many idle connections must still be able to consume.
type Pools struct {
	Definitions  *budget.Pool // by vhost: queues, exchanges, bindings, policies and parameters
	connections  *budget.Pool // by user: connections, channels, consumers and open AMQP transactions
	buffers      *budget.Pool // by user: incomplete input and unwritten output
	messages     *budget.Pool // by vhost: see queue.Memory
	timers       *budget.Pool // likewise
	tracking     *budget.Pool // likewise
	Transactions *budget.Pool // see system.TransactionLimits
	Retained     *budget.Pool // by vhost: retained messages
	Streams      *queue.NodeBudget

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

// Init prepares p for use. The pools have no limits yet.
func (p *Pools) Init(log *slog.Logger, r queue.Resources) {
	p.Definitions = budget.NewPool("definitions", log)
	p.connections = budget.NewPool("connections", log)
	p.buffers = budget.NewPool("buffers", log)
	p.messages = budget.NewPool("messages", log)
	p.timers = budget.NewPool("timers", log)
	p.tracking = budget.NewPool("tracking", log)
	p.Transactions = budget.NewPool("transactions", log)
	p.Retained = budget.NewPool("retained", log)
	p.Streams = queue.NewNodeBudget(r)
	p.users = make(map[string]userAccounts)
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
	set := func(pool *budget.Pool, share float64, extra int64) {
		if share == 0 || p.watermark == 0 {
			pool.SetLimit(budget.Unlimited)
			return
		}
		pool.SetLimit(int64(share*float64(p.watermark)) + extra)
	}
	set(p.Definitions, p.shares.Definitions, 0)
	set(p.connections, p.shares.Connections, 0)
	set(p.buffers, p.shares.Buffers, 0)
	set(p.timers, p.shares.Timers, 0)
	set(p.tracking, p.shares.Tracking, 0)
	set(p.Transactions, p.shares.Transactions, 0)
	set(p.Retained, p.shares.Retained, 0)
	cache := min(p.shares.CacheBytes, p.watermark/4)
	set(p.messages, p.shares.Messages, cache+cache/budget.Alpha) // so that one vhost's share fits the whole cache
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
	return &budget.Links{Account: p.messages.NewAccount("shovels", owner)}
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
		a = userAccounts{p.connections.NewAccount("user", user), p.buffers.NewBuffers(user)}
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
	r.Account.Report("the user's new connections, channels and consumers are refused")
	return amqp.LimitErrorf(code,
		"%s refused: the user has used up its memory budget (warren.budget.connections)", object)
}

// Usage returns the use of each budget.
func (p *Pools) Usage() []budget.Usage {
	return []budget.Usage{
		p.Definitions.Usage(), p.connections.Usage(), p.buffers.Usage(), p.messages.Usage(), p.timers.Usage(),
		p.tracking.Usage(), p.Transactions.Usage(), p.Retained.Usage(),
	}
}

// ForQueues returns the accounts for the queues of a new vhost.
func (p *Pools) ForQueues(vhost string) queue.Memory {
	return queue.Memory{
		Messages: p.messages.NewAccount("vhost", vhost),
		Timers:   p.timers.NewAccount("vhost", vhost),
		Tracking: p.tracking.NewAccount("vhost", vhost),
	}
}
