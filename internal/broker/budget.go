package broker

import (
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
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

// budgets are the pools of a node. Each kind of memory has its own pool, because the remedies differ: for example, a
// user with many idle connections must still be able to consume.
type budgets struct {
	definitions  *budget.Pool // by vhost: queues, exchanges, bindings, policies and parameters
	connections  *budget.Pool // by user: connections, channels, consumers and open AMQP transactions
	buffers      *budget.Pool // by user: incomplete input and unwritten output
	messages     *budget.Pool // by vhost: see queue.Memory
	timers       *budget.Pool // likewise
	tracking     *budget.Pool // likewise
	transactions *budget.Pool // see system.TransactionLimits
	retained     *budget.Pool // by vhost: retained messages
	streams      *queue.NodeBudget

	mu        sync.Mutex // guards the fields below
	shares    Shares
	watermark int64 // bytes, at least leastWatermark; 0: none
	users     map[string]userAccounts
	usersMax  int // size of users at which the unused entries are removed

	charging  sync.Mutex // guards the fields below; locked before Broker.mu
	charged   map[*VHost]int64
	chargedAt time.Time
}

type userAccounts struct {
	connections *budget.Account
	buffers     *budget.Buffers
}

// leastWatermark is the smallest watermark that budgets follow, in bytes. Operators set a smaller watermark in order to
// block publishers. Consumers must still be able to connect then.
const leastWatermark = 64 << 20

func (p *budgets) init(b *Broker) {
	log := b.opt.Log
	p.definitions = budget.NewPool("definitions", log)
	p.connections = budget.NewPool("connections", log)
	p.buffers = budget.NewPool("buffers", log)
	p.messages = budget.NewPool("messages", log)
	p.timers = budget.NewPool("timers", log)
	p.tracking = budget.NewPool("tracking", log)
	p.transactions = budget.NewPool("transactions", log)
	p.retained = budget.NewPool("retained", log)
	p.streams = queue.NewNodeBudget(nodeResources{b})
	p.users = make(map[string]userAccounts)
	p.charged = make(map[*VHost]int64)
}

// SetShares changes the sizes of the budgets. Existing objects are not affected.
func (b *Broker) SetShares(s Shares) {
	p := &b.budgets
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shares = s
	p.resize()
}

// follow adapts the budgets to the watermark and the alarms.
func (p *budgets) follow(r alarm.Resources) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.MemoryLimit >= leastWatermark || r.MemoryLimit == 0 {
		p.watermark = r.MemoryLimit
	} else if p.watermark == 0 {
		p.watermark = leastWatermark
	}
	p.resize()
	if !r.MemoryAlarm && !r.DiskAlarm { // roomFor freezes the pool, once its charges are up to date
		p.definitions.Freeze(false)
	}
	p.connections.Freeze(r.MemoryAlarm)
	p.messages.Freeze(r.MemoryAlarm)
}

// resize sets the limits of the pools. p.mu is held.
func (p *budgets) resize() {
	set := func(pool *budget.Pool, share float64, extra int64) {
		if share == 0 || p.watermark == 0 {
			pool.SetLimit(budget.Unlimited)
			return
		}
		pool.SetLimit(int64(share*float64(p.watermark)) + extra)
	}
	set(p.definitions, p.shares.Definitions, 0)
	set(p.connections, p.shares.Connections, 0)
	set(p.buffers, p.shares.Buffers, 0)
	set(p.timers, p.shares.Timers, 0)
	set(p.tracking, p.shares.Tracking, 0)
	set(p.transactions, p.shares.Transactions, 0)
	set(p.retained, p.shares.Retained, 0)
	cache := min(p.shares.CacheBytes, p.watermark/4)
	set(p.messages, p.shares.Messages, cache+cache/budget.Alpha) // so that one vhost's share fits the whole cache
}

// Watermark returns the memory watermark that the budgets follow, in bytes; 0 if there is none.
func (b *Broker) Watermark() int64 {
	b.budgets.mu.Lock()
	defer b.budgets.mu.Unlock()
	return b.budgets.watermark
}

// Budgets returns the use of each budget on this node.
func (b *Broker) Budgets() []budget.Usage {
	p := &b.budgets
	b.chargeDefinitions(nil)
	return []budget.Usage{
		p.definitions.Usage(), p.connections.Usage(), p.buffers.Usage(), p.messages.Usage(), p.timers.Usage(),
		p.tracking.Usage(), p.transactions.Usage(), p.retained.Usage(),
	}
}

// openAccounts gives a new vhost its part of the budgets.
func (v *VHost) openAccounts() {
	p := &v.broker.budgets
	memory := queue.Memory{
		Messages: p.messages.NewAccount("vhost", v.Name),
		Timers:   p.timers.NewAccount("vhost", v.Name),
		Tracking: p.tracking.NewAccount("vhost", v.Name),
	}
	v.account = p.streams.NewAccount(memory, v.logShortage)
	v.definitions = p.definitions.NewAccount("vhost", v.Name)
	v.RetainedMemory = p.retained.NewAccount("vhost", v.Name)
	v.history.memory.Account = memory.Messages
	v.Links.Account = memory.Messages
}

// NewLinkBudget returns a new part of the budget for messages, for shovels without a vhost. owner names that part in
// the log.
func (b *Broker) NewLinkBudget(owner string) *budget.Links {
	return &budget.Links{Account: b.budgets.messages.NewAccount("shovels", owner)}
}

// ReserveConnection charges a new connection of about the given number of bytes to a user. The caller grows the
// reservation for what the client creates, and releases the reservation when the connection ends. An error is for the
// client.
func (b *Broker) ReserveConnection(user string, bytes int64) (budget.Reservation, *budget.Buffers, error) {
	p := &b.budgets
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
func (p *budgets) forgetUsers() {
	if len(p.users) < p.usersMax {
		return
	}
	for name, a := range p.users {
		if a.connections.Used() == 0 {
			delete(p.users, name)
		}
	}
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

// chargeDefinitions brings the charge for the definitions of v up to date. Once a second, and whenever v is nil, it
// updates the charges of all vhosts. Tables and configurations know their own size, so the many changes that replace
// them need not charge anything.
func (b *Broker) chargeDefinitions(v *VHost) {
	p := &b.budgets
	p.charging.Lock()
	defer p.charging.Unlock()
	charge := func(v *VHost) {
		bytes := int64(v.Table().Footprint() + v.config.Load().bytes)
		v.definitions.Add(bytes - p.charged[v])
		p.charged[v] = bytes
	}
	if v != nil && time.Since(p.chargedAt) < time.Second {
		charge(v)
		return
	}
	p.chargedAt = time.Now()
	for v, bytes := range p.charged {
		if b.find(v.Name) != v {
			v.definitions.Add(-bytes)
			delete(p.charged, v)
		}
	}
	for _, v := range b.VHosts() {
		charge(v)
	}
}

// roomFor returns an error for the client unless the vhost has room for definitions of the given size. The check is
// made before a change is proposed, by the node that proposes it. An import is not checked.
func (v *VHost) roomFor(bytes int, object string) error {
	b := v.broker
	b.chargeDefinitions(v)
	b.budgets.definitions.Freeze(b.Alarms.Blocked()) // definitions need the disk too
	if int64(bytes) <= v.definitions.Room() {
		return nil
	}
	v.definitions.Report("new queues, exchanges, bindings and parameters in the vhost are refused")
	return amqp.LimitErrorf(amqp.PreconditionFailed,
		"cannot create %s: the memory budget (warren.budget.definitions) of vhost '%s' is used up", object, v.Name)
}

// roomForBinding is roomFor for a binding. A binding that exists needs no room.
func (v *VHost) roomForBinding(b *exchange.Binding) error {
	err := v.roomFor(b.Footprint(), "binding")
	if err != nil && v.Table().HasBinding(b) {
		return nil
	}
	return err
}

// Approximate bytes of memory. TestFootprint compares them with the heap.
const (
	queueOverhead     = 3 << 10 // with its statistics, its log and the state for its first messages
	streamOverhead    = 5 << 10 // on top of that, also for a subscription
	priorityOverhead  = 80      // for each priority of a queue
	parameterOverhead = 2 << 10
	parameterFactor   = 16        // bytes for each byte of JSON: decoded values, and compiled patterns
	linkOverhead      = 256 << 10 // the goroutines and connections of a shovel, or of an upstream's first link
)

// queueFootprint returns the approximate memory of an empty queue, in bytes.
func queueFootprint(cfg *queue.Config) int {
	bytes := queueOverhead + 2*len(cfg.Name) + cfg.Args.Footprint() + exchange.SelectorFootprint(cfg.Args) +
		priorityOverhead*int(cfg.MaxPriority)
	if cfg.Type == queue.Stream || cfg.Subscribed != nil {
		bytes += streamOverhead
	}
	return bytes * (1 + int(cfg.Partitions))
}

// footprint returns the approximate memory of a policy or another parameter, in bytes.
func (p *parameterRecord) footprint() int {
	bytes := parameterOverhead + len(p.Name) + parameterFactor*len(p.Value)
	if p.Component == "shovel" || p.Component == "federation-upstream" {
		bytes += linkOverhead
	}
	return bytes
}
