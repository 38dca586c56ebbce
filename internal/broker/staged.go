package broker

import (
	"cmp"
	"fmt"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// A stagedVHost is the next version of a vhost. Startup or an import adds many definitions, and then publishes or
// discards the stagedVHost as a whole. A stagedVHost belongs to the goroutine that applies changes, unless it collects
// a plan. Such a stagedVHost is never published, and has only the names of its queues.
//
// Each method adds one kind of definition. Existing definitions stay as they are, except that parameters are replaced.
type stagedVHost struct {
	v             *VHost
	table         *exchange.Table
	config        *vhostConfig
	queues        []stagedQueue
	bindings      []*exchange.Binding // new bindings
	exchanges     []string            // new exchanges
	configChanged bool                // config differs from the vhost's
	isNew         bool                // the vhost is new
	limits        *vhostConfig        // limits for the new queues of an import; nil if it was validated before

	restored bool      // its definitions existed before: limits do not apply, and there are no events
	plan     *snapshot // collects the new definitions for a proposal; nil if the staged vhost is to be published
	env      changeEnv
}

// stagedQueue is a queue in the table of a stagedVHost whose queue.Queue does not exist yet.
type stagedQueue struct {
	queue      *Queue
	cfg        queue.Config
	conversion *conversionRecord // may be nil
}

func (v *VHost) stage() *stagedVHost {
	return &stagedVHost{v: v, table: v.logged(), config: v.config.Load()}
}

// fits returns an error for a definition of an import that is too large to be stored. Committed definitions must be
// accepted: older versions had no limit.
func (d *stagedVHost) fits(code func(*codec)) error {
	if d.limits == nil {
		return nil
	}
	return fits(code)
}

// setMetadata replaces the vhost's metadata.
func (d *stagedVHost) setMetadata(r vhostRecord) {
	next := *d.config
	next.metadata = r
	d.config, d.configChanged = &next, true
	d.plan.add(func(x *snapshot) { x.vhosts = append(x.vhosts, r) })
}

// parameter adds or replaces a valid parameter, which may be a policy or a limit.
func (d *stagedVHost) parameter(r parameterRecord) error {
	if d.config.same(r) {
		return nil
	}
	if err := d.fits(func(c *codec) { c.parameter(&r) }); err != nil {
		return err
	}
	next, err := d.config.put(r)
	if err != nil {
		return err
	}
	if err := d.checkPolicy(r); err != nil {
		return err
	}
	d.config, d.configChanged = next, true
	d.plan.add(func(x *snapshot) { x.parameters = append(x.parameters, r) })
	return nil
}

// checkPolicy returns an error if r is a policy of a plan that takes too many steps for the vhost's existing objects.
// Each policy has a budget of its own, as if it were set alone. A key that the cluster does not allow is an error too.
func (d *stagedVHost) checkPolicy(r parameterRecord) error {
	if d.plan == nil || r.Component != parameter.Policy && r.Component != parameter.OperatorPolicy {
		return nil
	}
	if err := d.v.broker.requirePolicyFeatures(r); err != nil {
		return err
	}
	alone, err := d.v.config.Load().put(r)
	if err != nil {
		return err
	}
	return d.v.checkConfig(alone, policy.NewBudget(d.v.ChangeSteps()))
}

// exchange adds an exchange. number is the Queue.Number of the exchange's system queue.
func (d *stagedVHost) exchange(s exchange.Spec, number uint64) error {
	var next *exchange.Table
	err := d.fits(func(c *codec) { c.exchange(&s, new(bool)) })
	if err != nil {
		return err
	}
	if d.plan != nil {
		next, err = d.table.Declare(s)
		if err == nil && next != d.table {
			steps := policy.NewBudget(nameSteps)
			err = cmp.Or(d.v.broker.requireExchangeFeatures(&s), d.config.checkExchange(&s, steps))
		}
	} else {
		next, err = d.v.declare(d.table, s, number)
	}
	if err == nil && next != d.table {
		d.table, d.exchanges = next, append(d.exchanges, s.Name)
		d.plan.add(func(x *snapshot) { x.exchanges = append(x.exchanges, exchangeItem{vhost: d.v.Name, spec: s}) })
	}
	return err
}

// queue adds a queue, which is exclusive to owner if that is not nil. For number see Queue.Number.
func (d *stagedVHost) queue(s QueueSpec, number uint64, partitions []uint64, owner Owner) error {
	if _, ok := d.table.Resolve(s.Name); ok {
		return nil
	}
	cfg, err := d.v.configure(s)
	if err == nil {
		err = checkNamesFree(d.table, &s, nil)
	}
	if err == nil {
		err = args.CheckStreams(&cfg, d.table)
	}
	if err == nil && !d.restored {
		err = cmp.Or(d.limits, d.config).checkQueueLimit(d.table.QueueCount(), &cfg)
	}
	if err == nil {
		err = d.fits(func(c *codec) { c.queueSpec(&s) })
	}
	if err == nil && d.plan != nil {
		err = d.config.checkQueue(s.Name, kind(&cfg), policy.NewBudget(nameSteps))
	}
	if err != nil {
		return err
	}
	if d.plan != nil {
		d.plan.queues = append(d.plan.queues, queueItem{vhost: d.v.Name, spec: s})
		d.table = d.table.AddQueue(&exchange.Queue{
			Name: s.Name, Durable: s.Durable, Stream: cfg.Type == queue.Stream, Subscription: s.Subscribes,
			Names: &s.Past.Names,
		})
		return nil
	}
	q := d.v.allocateQueue(&cfg, s.Past, owner, number, partitions)
	q.used.Store(s.Used)
	d.queues = append(d.queues, stagedQueue{q, cfg, s.conversion})
	d.table = d.table.AddQueue(q.entry())
	return nil
}

// bindingBatchSize is the number of bindings that are added to a table at once. A larger number would take more
// memory, and save little time.
const bindingBatchSize = 1 << 16

// bind adds bindings. An error is about list[at].
func (d *stagedVHost) bind(list []exchange.Binding) (at int, err error) {
	for i := range list {
		if b := &list[i]; len(b.Args) > 0 || len(b.Source)+len(b.Destination)+len(b.Key) > 1<<10 { // others fit
			if err := d.fits(func(c *codec) { c.binding(b) }); err != nil {
				return i, err
			}
		}
	}
	next, added, at, err := d.table.BindAll(list)
	if err != nil {
		return at, err
	}
	d.table = next
	if d.restored {
		return 0, nil
	}
	d.bindings = append(d.bindings, added...)
	d.plan.add(func(x *snapshot) {
		for _, b := range added {
			x.bindings = append(x.bindings, bindingItem{d.v.Name, *b})
		}
	})
	return 0, nil
}

// publish makes d the current version of its vhost. by is the source, for events.
func (d *stagedVHost) publish(by Owner) {
	v, old := d.v, d.v.Table()
	v.config.Store(d.config)
	for _, m := range d.queues {
		m.queue.open(&m.cfg, d.table)
		if m.conversion != nil {
			m.queue.openConversion(m.conversion)
		}
	}
	for _, name := range d.exchanges {
		// Only an import reclaims the log of an exchange, because an import also creates the bindings, which due
		// messages need at once.
		x, _ := d.table.Exchange(name)
		v.reclaimSystemQueue(x)
	}
	table := d.table
	if d.configChanged || d.isNew || d.restored {
		table = d.config.traced(d.config.matcher(nil).exchanges(table))
	} else {
		for _, name := range d.exchanges {
			table = v.withPolicy(table, name)
		}
	}
	v.setTable(table)
	for _, m := range d.queues {
		m.queue.joinStream()
	}
	if len(d.bindings) > 0 {
		v.followSuperStreams()
	}
	if d.restored || isRemote(by) {
		return
	}
	for i := range d.queues {
		v.emitQueueCreated(&d.queues[i].cfg, by)
	}
	for x := range d.table.Exchanges() {
		if _, ok := old.Exchange(x.Name); !ok || d.isNew {
			v.emitExchangeCreated(x, by)
		}
	}
	if v.broker.HasEventBindings() {
		for _, b := range d.bindings {
			v.emitBindings(admission.Bind, []exchange.Binding{*b}, by)
		}
	}
	v.broker.Totals.Count(stats.QueuesDeclared, int64(len(d.queues)))
	v.broker.Totals.Count(stats.QueuesCreated, int64(len(d.queues)))
}

// discard releases the resources of d, and leaves the vhost unchanged.
func (d *stagedVHost) discard() {
	for _, m := range d.queues {
		m.queue.releaseIDs()
	}
	for x := range d.table.Exchanges() {
		if _, ok := d.v.Table().Exchange(x.Name); !ok {
			d.v.removeSystemQueues(d.table, []string{x.Name})
		}
	}
}

// load fills a new broker with x.
func (b *Broker) load(x *snapshot) error {
	if err := b.Users().Restore(x.users...); err != nil {
		return fmt.Errorf("users and permissions: %w", err)
	}
	staged := make(map[string]*stagedVHost)
	for _, r := range x.vhosts {
		d := newVHost(b, r).stage()
		d.restored = true
		staged[r.Name] = d
	}
	for _, r := range x.globals {
		if err := b.restoreGlobal(r); err != nil {
			return fmt.Errorf("the global parameter '%s': %w", r.Name, err)
		}
	}
	err := x.contents(func(vhost string) (*stagedVHost, error) {
		if d := staged[vhost]; d != nil {
			return d, nil
		}
		return nil, fmt.Errorf("there is no vhost '%s'", vhost)
	})
	if err != nil {
		return err
	}
	for _, d := range staged {
		d.publish(nil)
		b.addVHost(d.v)
	}
	return nil
}

// Begin starts the queues with the messages from before the start. Call it once, when all definitions are loaded, so
// that messages that have expired meanwhile find their dead letter exchanges. Messages of queues without a definition
// are quarantined.
func (b *Broker) Begin() {
	if b.standalone != nil {
		b.beginStandalone()
	} else { // a queue starts when this node becomes its leader
		b.resolveUnclaimed()
	}
	b.eachSystemQueue(func(q *Queue) { q.Start() })
	b.logState.mu.Lock()
	b.logState.begun = true
	b.logState.mu.Unlock()
	b.eachQueue((*Queue).warnOfMinInSync)
	b.eachSystemQueue((*Queue).warnOfMinInSync)
	for _, v := range b.VHosts() {
		v.warnOfStored()
	}
	if len(b.Logs.Quarantined()) > 0 {
		for _, q := range b.withLogs() {
			b.returnMessages(q)
		}
	}
	if b.standalone != nil {
		b.dropBuiltinExchanges()
		b.declareBuiltinExchanges()
		return
	}
	b.logState.background(b.declareBuiltinExchanges) // ends when it is done, or has failed
}
