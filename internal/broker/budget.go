package broker

import (
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/history"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/queue"
)

// Budgets brings the charges for the definitions of all vhosts up to date, and returns the use of each budget. The node
// calls it once a second. Tables and configurations know their own size, so the many changes that replace them need not
// charge anything.
func (b *Broker) Budgets() []budget.Usage {
	b.charges.charging.Lock()
	defer b.charges.charging.Unlock()
	for v, bytes := range b.charges.charged {
		if b.find(v.Name) != v {
			v.definitions.Add(-bytes)
			delete(b.charges.charged, v)
		}
	}
	for _, v := range b.VHosts() {
		v.chargeDefinitions()
	}
	return b.Pools.Usage()
}

// charges has the bytes that the vhosts' definitions are charged with. The accounts also have those of a Batch.
type charges struct {
	charging sync.Mutex // guards charged; locked before Broker.mu
	charged  map[*VHost]int64
}

// openAccounts gives a new vhost its part of the budgets.
func (v *VHost) openAccounts() {
	memory := v.broker.Pools.NewVHost(v.Name)
	v.options.Account = v.broker.Pools.Streams.NewAccount(v.Name, memory.Memory, v.logShortage)
	v.definitions, v.RetainedMemory, v.transactionMemory = memory.Definitions, memory.Retained, memory.Transactions
	v.history = history.New(memory.Messages)
	v.Links.Account = memory.Messages
}

// Tenant returns for whom a's work takes turns.
func (a Access) Tenant() fair.Tenant { return fair.Tenant{VHost: a.VHost.Name, User: a.User.UserName} }

// Pacer returns a Pacer for long work of a's user.
func (a Access) Pacer() fair.Pacer { return a.VHost.options.Account.Pacer(a.Tenant().User) }

// chargeDefinitions brings the charge for the definitions of v up to date. The mutex of the charges is held.
func (v *VHost) chargeDefinitions() {
	bytes, charged := int64(v.Table().Footprint()+v.config.Load().bytes), v.broker.charges.charged
	v.definitions.Add(bytes - charged[v])
	charged[v] = bytes
}

// roomFor returns an error for the client unless the vhost has room for definitions of the given size. The check is
// made before a change is proposed, by the node that proposes it. An import is not checked.
func (v *VHost) roomFor(bytes int, object string) error {
	b := v.broker
	b.charges.charging.Lock()
	v.chargeDefinitions()
	b.charges.charging.Unlock()
	b.Pools.Definitions.Freeze(b.Alarms.Blocked()) // definitions need the disk too
	if int64(bytes) <= v.definitions.Room() {
		return nil
	}
	setting := v.definitions.Report("new queues, exchanges, bindings and parameters in the vhost are refused")
	return amqp.LimitErrorf(amqp.PreconditionFailed,
		"cannot create %s: the memory budget (%s) of vhost '%s' is used up", object, setting, v.Name)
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
