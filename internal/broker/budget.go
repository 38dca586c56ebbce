package broker

import (
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/history"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/queue"
)

// Budgets returns the use of each budget on this node.
func (b *Broker) Budgets() []budget.Usage {
	b.chargeDefinitions(nil)
	return b.Pools.Usage()
}

// charges are the bytes that the vhosts' definitions are charged with.
type charges struct {
	charging  sync.Mutex // guards the fields below; locked before Broker.mu
	charged   map[*VHost]int64
	chargedAt time.Time
}

// openAccounts gives a new vhost its part of the budgets.
func (v *VHost) openAccounts() {
	p := &v.broker.Pools
	memory := p.ForQueues(v.Name)
	v.options.Account = p.Streams.NewAccount(memory, v.logShortage)
	v.definitions = p.Definitions.NewAccount("vhost", v.Name)
	v.RetainedMemory = p.Retained.NewAccount("vhost", v.Name)
	v.history = history.New(memory.Messages)
	v.Links.Account = memory.Messages
}

// chargeDefinitions brings the charge for the definitions of v up to date. Once a second, and whenever v is nil, it
// updates the charges of all vhosts. Tables and configurations know their own size, so the many changes that replace
// them need not charge anything.
func (b *Broker) chargeDefinitions(v *VHost) {
	p := &b.charges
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
	b.Pools.Definitions.Freeze(b.Alarms.Blocked()) // definitions need the disk too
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
