package broker

import (
	"cmp"
	"fmt"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/queue"
)

// A draft is the next version of a vhost. A start or an import adds many definitions to it, and then publishes it as a
// whole or discards it. It belongs to the goroutine that applies changes, unless it is a plan, which is never
// published and has only the names of its queues.
//
// Each method adds one kind of definition. Existing definitions stay as they are, except that parameters are replaced.
type draft struct {
	v     *VHost
	table *exchange.Table
	rules *rules
	made  []made
	bound []*exchange.Binding // new bindings
	added []string            // new exchanges
	ruled bool                // rules differs from the vhost's current rules
	fresh bool                // the vhost is new
	room  *rules              // limits for the new queues of an import; nil if it was validated before

	restored bool      // its definitions existed before: limits do not apply, and there are no events
	plan     *snapshot // collects the new definitions for a proposal; nil if the draft is to be published
	env      changeEnv
}

// made is a queue in a draft's table whose queue.Queue does not exist yet.
type made struct {
	queue *Queue
	cfg   queue.Config
}

func (v *VHost) draft() *draft { return &draft{v: v, table: v.Table(), rules: v.rules.Load()} }

// fits returns an error for a definition of an import that is too large to be stored. Agreed definitions must be
// accepted: older versions had no limit.
func (d *draft) fits(code func(*codec)) error {
	if d.room == nil {
		return nil
	}
	return fits(code)
}

// about replaces the vhost's metadata.
func (d *draft) about(r vhostRecord) {
	next := *d.rules
	next.about = r
	d.rules, d.ruled = &next, true
	d.plan.add(func(x *snapshot) { x.vhosts = append(x.vhosts, r) })
}

// parameter adds or replaces a valid parameter, which may be a policy or a limit.
func (d *draft) parameter(r parameterRecord) error {
	if d.rules.same(r) {
		return nil
	}
	if err := d.fits(func(c *codec) { c.parameter(&r) }); err != nil {
		return err
	}
	next, err := d.rules.put(r)
	if err != nil {
		return err
	}
	if err := d.checkPolicy(r); err != nil {
		return err
	}
	d.rules, d.ruled = next, true
	d.plan.add(func(x *snapshot) { x.parameters = append(x.parameters, r) })
	return nil
}

// checkPolicy returns an error if r is a policy of a plan that takes too many steps for the vhost's existing objects.
// Each policy has a budget of its own, as if it were set alone.
func (d *draft) checkPolicy(r parameterRecord) error {
	if d.plan == nil || r.Component != componentPolicy && r.Component != componentOperator {
		return nil
	}
	alone, err := d.v.rules.Load().put(r)
	if err != nil {
		return err
	}
	return d.v.checkRules(alone, policy.NewBudget(d.v.changeSteps()))
}

// exchange adds an exchange. number is the Queue.Number of its own queue.
func (d *draft) exchange(s exchange.Spec, number uint64) error {
	var next *exchange.Table
	err := d.fits(func(c *codec) { c.exchange(&s, new(bool)) })
	if err != nil {
		return err
	}
	if d.plan != nil {
		next, err = d.table.Declare(s)
		if err == nil && next != d.table {
			err = d.rules.checkExchange(&s, policy.NewBudget(nameSteps))
		}
	} else {
		next, err = d.v.declare(d.table, s, number)
	}
	if err == nil && next != d.table {
		d.table, d.added = next, append(d.added, s.Name)
		d.plan.add(func(x *snapshot) { x.exchanges = append(x.exchanges, exchangeItem{vhost: d.v.Name, spec: s}) })
	}
	return err
}

// queue adds a queue, which is exclusive to owner if that is not nil. For number see Queue.Number.
func (d *draft) queue(s QueueSpec, number uint64, owner Owner) error {
	if _, ok := d.table.Queue(s.Name); ok {
		return nil
	}
	cfg, err := d.v.configure(s)
	if err == nil && s.Subscribes {
		_, err = streamOf(&cfg, d.table)
	}
	if err == nil && !d.restored {
		err = cmp.Or(d.room, d.rules).room(d.table, s.Name)
	}
	if err == nil {
		err = d.fits(func(c *codec) { c.queueSpec(&s) })
	}
	if err == nil && d.plan != nil {
		err = d.rules.checkQueue(s.Name, kind(&cfg), policy.NewBudget(nameSteps))
	}
	if err != nil {
		return err
	}
	if d.plan != nil {
		d.plan.queues = append(d.plan.queues, queueItem{vhost: d.v.Name, spec: s})
		d.table = d.table.AddQueue(&exchange.Queue{
			Name: s.Name, Durable: s.Durable, Stream: cfg.Type == queue.Stream, Subscription: s.Subscribes,
		})
		return nil
	}
	q := d.v.place(&cfg, owner, number)
	q.used.Store(s.Used)
	d.made = append(d.made, made{q, cfg})
	d.table = d.table.AddQueue(&q.target)
	return nil
}

// bindTogether is the number of bindings that are added to a table at once. More would take more memory, and hardly
// less time.
const bindTogether = 1 << 16

// bind adds bindings. An error is about list[at].
func (d *draft) bind(list []exchange.Binding) (at int, err error) {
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
	d.bound = append(d.bound, added...)
	d.plan.add(func(x *snapshot) {
		for _, b := range added {
			x.bindings = append(x.bindings, bindingItem{d.v.Name, *b})
		}
	})
	return 0, nil
}

// publish makes the draft the current version of its vhost. by is the source, for events.
func (d *draft) publish(by Owner) {
	v, old := d.v, d.v.Table()
	v.rules.Store(d.rules)
	for _, m := range d.made {
		m.queue.open(&m.cfg, d.table)
	}
	for _, name := range d.added {
		// Only an import reclaims the log of an exchange: it brings the bindings, which due messages need at once.
		x, _ := d.table.Exchange(name)
		v.reclaimHeld(x)
	}
	table := d.table
	if d.ruled || d.fresh || d.restored {
		table = d.rules.traced(d.rules.matcher(nil).exchanges(table))
	} else {
		for _, name := range d.added {
			table = v.withPolicy(table, name)
		}
	}
	v.table.Store(table)
	for _, m := range d.made {
		m.queue.joinStream()
	}
	if d.restored || quiet(by) {
		return
	}
	for i := range d.made {
		v.tellQueue(&d.made[i].cfg, by)
	}
	for x := range d.table.Exchanges() {
		if _, ok := old.Exchange(x.Name); !ok || d.fresh {
			v.tellExchange(x, by)
		}
	}
	if v.broker.HasEventBindings() {
		for _, b := range d.bound {
			v.tellBindings("binding.created", []exchange.Binding{*b}, by)
		}
	}
	v.broker.Count(stats.QueuesDeclared, int64(len(d.made)))
	v.broker.Count(stats.QueuesCreated, int64(len(d.made)))
}

// discard releases the draft's resources, and leaves the vhost unchanged.
func (d *draft) discard() {
	for _, m := range d.made {
		d.v.ids = append(d.v.ids, m.queue.target.ID)
	}
	for x := range d.table.Exchanges() {
		if _, ok := d.v.Table().Exchange(x.Name); !ok {
			d.v.letGo(d.table, []string{x.Name})
		}
	}
}

// load fills a new broker with x.
func (b *Broker) load(x *snapshot) error {
	if err := b.Users().Restore(x.users...); err != nil {
		return fmt.Errorf("users and permissions: %w", err)
	}
	drafts := make(map[string]*draft)
	for _, r := range x.vhosts {
		d := newVHost(b, r).draft()
		d.restored = true
		drafts[r.Name] = d
	}
	for _, r := range x.globals {
		if err := b.restoreGlobal(r); err != nil {
			return fmt.Errorf("the global parameter '%s': %w", r.Name, err)
		}
	}
	err := x.contents(func(vhost string) (*draft, error) {
		if d := drafts[vhost]; d != nil {
			return d, nil
		}
		return nil, fmt.Errorf("there is no vhost '%s'", vhost)
	})
	if err != nil {
		return err
	}
	for _, d := range drafts {
		d.publish(nil)
		b.enter(d.v)
	}
	return nil
}

// Begin starts the queues with the messages from before the start. Call it once, when all definitions are loaded, so
// that messages that have expired meanwhile find their dead letter exchanges. Messages of queues without a definition
// are quarantined.
func (b *Broker) Begin() {
	if b.solo != nil {
		b.beginAlone()
	} else { // a queue starts when this node becomes its leader
		b.sortUnclaimed()
	}
	b.eachHeld(func(q *Queue) { q.Start() })
	b.shared.mu.Lock()
	b.shared.begun = true
	b.shared.mu.Unlock()
	b.each((*Queue).warnOfMinimum)
	b.eachHeld((*Queue).warnOfMinimum)
	for _, v := range b.VHosts() {
		v.warnOfStored()
	}
	if len(b.Quarantined()) > 0 {
		for _, q := range b.withLogs() {
			b.returnMessages(q)
		}
	}
	if b.solo != nil {
		b.dropOwnExchanges()
		b.declareOwnExchanges()
		return
	}
	b.shared.background(b.declareOwnExchanges) // ends when it is done, or has failed
}
