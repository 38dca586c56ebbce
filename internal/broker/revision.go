package broker

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A queue keeps its number, its log and its Queue when its name, its arguments or its type change. So such a change is
// one change of the definitions, and its cost does not depend on the messages. Only a stream needs a new log: see
// conversion.go. alter.go checks a client's request.

// A Past is what the definitions remember of a queue from before its changes. It is immutable.
type Past struct {
	exchange.Names
	Arguments []amqp.Table // of the earlier declarations, which still succeed; the oldest first
	Origin    wire.Origin  // of a restored stream, see Queue.Origin; needs versions.Kafka
}

// Limits of a Past. A rename beyond them is refused, because a stored message may be addressed to any former name. An
// earlier declaration is forgotten, but never the first.
const (
	formerNamesMax  = 64
	aliasesMax      = 16
	declarationsMax = 16
)

func (p *Past) isZero() bool {
	return len(p.Former)+len(p.Aliases)+len(p.Arguments) == 0 && p.Origin == wire.Origin{}
}

func (p *Past) code(c *codec) {
	fields.List(c, &p.Former, (*codec).String)
	fields.List(c, &p.Aliases, (*codec).String)
	c.Integers(&p.Generations)
	fields.List(c, &p.Arguments, (*codec).Table)
	c.String(&p.Origin.ClusterID)
	c.Number(&p.Origin.Number)
}

// renamed returns the past of a queue of t that changes its name.
func (p Past) renamed(t *exchange.Table, from, to string, alias bool) Past {
	if !slices.Contains(p.Former, from) {
		p.Former = append(slices.Clone(p.Former), from)
	}
	if generation := t.NextGeneration(from); generation > 0 {
		generations := map[string]int64{}
		maps.Copy(generations, p.Generations)
		generations[from] = generation
		p.Generations = generations
	}
	p.Aliases = without(p.Aliases, to)
	if alias {
		p.Aliases = append(p.Aliases, from)
	}
	return p
}

// altered returns the past of a queue whose arguments change. A full list of declarations loses its second item.
func (p Past) altered(from, to amqp.Table) Past {
	same := func(t amqp.Table) bool { return sameTable(from, t) }
	if same(to) || slices.ContainsFunc(p.Arguments, same) {
		return p
	}
	p.Arguments = append(slices.Clone(p.Arguments), from)
	if len(p.Arguments) > declarationsMax {
		p.Arguments = slices.Delete(p.Arguments, 1, 2)
	}
	return p
}

// without returns a copy of names without a name.
func without(names []string, name string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == name })
}

func sameTable(a, b amqp.Table) bool {
	return bytes.Equal(amqp.AppendTable(nil, a), amqp.AppendTable(nil, b))
}

// A revision is a queue's entry in the table after a change, with its past. It is immutable.
type revision struct {
	entry exchange.Queue
	past  Past
}

// entry returns the present entry of q in the vhost's table. For a partition it returns the entry of the whole queue.
func (q *Queue) entry() *exchange.Queue {
	if r := q.whole().revision.Load(); r != nil {
		return &r.entry
	}
	return &q.whole().target
}

// whole returns the partitioned queue that q is a partition of, or else q.
func (q *Queue) whole() *Queue {
	if q.partitioning != nil {
		return q.partitioning.whole
	}
	return q
}

// Past returns the former names, the aliases and the earlier declarations of q. The caller must not change them.
func (q *Queue) Past() Past {
	if r := q.whole().revision.Load(); r != nil {
		return r.past
	}
	return Past{}
}

// spec returns the present definition of q.
func (q *Queue) spec() QueueSpec {
	s := specOf(q.Config())
	s.Past = q.Past()
	return s
}

// wasDeclared reports whether s is equivalent to an earlier declaration of q.
func (q *Queue) wasDeclared(s *QueueSpec) bool {
	cfg := q.Config()
	for _, table := range q.Past().Arguments {
		earlier := configOf(cfg.VHost, QueueSpec{Durable: cfg.Durable, AutoDelete: cfg.AutoDelete, Args: table})
		earlier.Args = q.vhost.withRealStream(table)
		declared := s.Args
		if s.defaultType {
			typ, _ := table.Lookup("x-queue-type")
			declared = args.With(declared, "x-queue-type", typ)
		}
		if args.Equivalent(&earlier, s.Durable, s.AutoDelete, declared) == nil {
			return true
		}
	}
	return false
}

// newRevision returns the revision of q for a declaration.
func (q *Queue) newRevision(cfg *queue.Config, past Past) *revision {
	r := &revision{entry: q.target, past: past}
	r.entry.Name, r.entry.Footprint = cfg.Name, queueFootprint(cfg)+past.footprint()
	if len(past.Former)+len(past.Aliases) > 0 {
		r.entry.Names = &r.past.Names
	}
	return r
}

// footprint returns the approximate memory of p, in bytes.
func (p *Past) footprint() (bytes int) {
	const nameOverhead = 96
	for _, name := range slices.Concat(p.Former, p.Aliases) {
		bytes += nameOverhead + len(name)
	}
	bytes += nameOverhead * len(p.Generations)
	for _, table := range p.Arguments {
		bytes += table.Footprint()
	}
	return bytes
}

// checkNamesFree returns an ExistsError if a queue other than q has the name or an alias of s. q may be nil.
func checkNamesFree(t *exchange.Table, s *QueueSpec, q *Queue) error {
	for _, name := range append([]string{s.Name}, s.Past.Aliases...) {
		if other, taken := t.Resolve(name); taken && (q == nil || other != q.entry()) {
			return ExistsError{auth.Queue, name}
		}
	}
	return nil
}

// ErrAlteredMeanwhile refuses a change that was checked against an earlier definition of its queue.
var ErrAlteredMeanwhile = amqp.Errorf(amqp.ResourceLocked, "the queue was changed or deleted meanwhile: try again")

// A queueEdit is the part of a change that replaces the definition of a queue.
type queueEdit struct {
	v        *VHost
	queue    *Queue
	from, to QueueSpec // from is the definition that the proposer has seen
}

func (o *queueEdit) code(c *codec) {
	c.existing(&o.v, &o.queue)
	c.queueSpec(&o.from)
	c.queueSpec(&o.to)
}

// check returns an error unless the edit can be applied now.
func (o *queueEdit) check() error {
	q := o.queue
	if q == nil || !sameSpec(q.spec(), o.from) {
		return ErrAlteredMeanwhile
	}
	cfg := configOf(o.v.Name, o.to)
	return cmp.Or(
		checkNamesFree(o.v.logged(), &o.to, q),
		o.v.config.Load().checkQueue(cfg.Name, kind(&cfg), policy.NewBudget(leeway*nameSteps)),
	)
}

func sameSpec(a, b QueueSpec) bool {
	var x, y codec
	x.queueSpec(&a)
	y.queueSpec(&b)
	return bytes.Equal(x.Out, y.Out)
}

// alterQueue is the change that gives a queue another name, other arguments or other aliases.
type alterQueue struct{ queueEdit }

func (o *alterQueue) do(_ *Broker, env changeEnv) error {
	if err := o.check(); err != nil {
		return err
	}
	q := o.queue
	if q.IsConverting() {
		return q.errConverting()
	}
	q.revise(env, o.to)
	if o.to.Name != o.from.Name {
		for _, sub := range q.Subscriptions() {
			sub.followRename(env, o.to.Name)
		}
		for r := range q.referrers {
			r.Renamed(q.number, o.to.Name)
		}
	}
	o.v.emitQueueAltered(o.from.Name, q.Config(), env.by)
	return nil
}

// followRename gives a subscription the new name of its stream.
func (q *Queue) followRename(env changeEnv, stream string) {
	from := q.spec()
	to := from
	to.Args = args.With(from.Args, args.Subscribe, stream)
	to.Past = from.Past.altered(from.Args, to.Args)
	q.revise(env, to)
}

// revise gives q a new definition.
func (q *Queue) revise(env changeEnv, s QueueSpec) {
	v, b, name := q.vhost, q.vhost.broker, q.Name()
	cfg := configOf(v.Name, s)
	r := q.newRevision(&cfg, s.Past)
	// The table comes first. Whoever has the old name then still finds the queue: see VHost.listed.
	v.setTable(v.logged().ReplaceQueue(name, &r.entry))
	q.revision.Store(r)
	if !cfg.AutoDelete { // a share group may have become persistent
		q.used.Store(false)
	}
	by := v.config.Load().matcher(nil).match(nil, cfg.Name, kind(&cfg))
	q.policy.Store(by)
	resolved := args.Resolve(&cfg, by.Definition)
	if q.IsPartitioned() {
		q.partitioning.grouping.Store(new(resolved.Keys()))
	}
	for part := range q.Parts {
		cfg.Partition = part.Config().Partition
		part.policy.Store(by)
		part.Reconfigure(cfg, resolved.Settings())
		env.applyMirrorPolicy(part)
		if part.hasNumberedLog() {
			b.Logs.Define(part.forLogs())
		}
	}
	v.consumerTimeouts.add(q)
	q.warnOfMinInSync()
	if cfg.Name != name {
		b.reviewRightsIn(v) // permissions match names
	}
	b.opt.Changed()
}

// applyMirrorPolicy passes the present policy for the mirrors of q to the placement.
func (env changeEnv) applyMirrorPolicy(q *Queue) {
	p, group := env.placement, mirror.GroupID(q.number)
	if p == nil {
		return
	}
	if d, want := p.Decision(group), q.mirrorPolicy(p.Named); d != nil && !samePolicy(d.Policy, want) {
		p.SetPolicy(group, want)
	}
}

// queueByNumber returns the queue with a number, if that queue has or had the name; else nil. The number alone is not
// enough, because a restored queue has a new number.
func queueByNumber(t *exchange.Table, name string, number uint64) *exchange.Queue {
	if q, ok := t.Queue(name); ok && QueueOf(q).number == number {
		return q
	}
	for q := range t.Renamed() {
		if QueueOf(q).number == number && slices.Contains(q.Names.Former, name) {
			return q
		}
	}
	return nil
}

// An Alias is a former name that still stands for a queue.
type Alias struct{ Name, Queue string }

// Aliases returns the aliases of the vhost's queues, sorted by name.
func (v *VHost) Aliases() (list []Alias) {
	for q := range v.Table().Renamed() {
		for _, name := range q.Names.Aliases {
			list = append(list, Alias{name, q.Name})
		}
	}
	slices.SortFunc(list, func(a, b Alias) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// DeleteAlias deletes an alias of a queue that the user may configure. The error is for the client: NOT_FOUND if there
// is no such alias.
func (a Access) DeleteAlias(name string) error {
	if err := a.MayConfigure(auth.Queue, name); err != nil {
		return err
	}
	for {
		entry, ok := a.VHost.Table().Resolve(name)
		if !ok || entry.Name == name {
			return amqp.Errorf(amqp.NotFound, "no alias '%s' in vhost '%s'", name, a.VHost.Name)
		}
		q := QueueOf(entry)
		edit := queueEdit{v: a.VHost, queue: q, from: q.spec()}
		edit.to = edit.from
		edit.to.Past.Aliases = without(edit.from.Past.Aliases, name)
		if _, err := propose(a.VHost.broker, &alterQueue{edit}, a.actor()); !errors.Is(err, ErrAlteredMeanwhile) {
			return err
		}
	}
}

// errAliasDeletion returns an error if name is an alias. Whoever deletes the old name of a renamed queue may believe
// that the name is a leftover.
func (v *VHost) errAliasDeletion(name string) error {
	real := v.Table().RealName(name)
	if real == name {
		return nil
	}
	return amqp.Errorf(amqp.PreconditionFailed, "'%s' in vhost '%s' is an alias of queue '%s': "+
		"delete the queue by that name, or the alias with mqctl delete_queue_alias", name, v.Name, real)
}
