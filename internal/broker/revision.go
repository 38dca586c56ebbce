package broker

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/past"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A queue keeps its number, its log and its Queue when its name, its arguments or its type change. So such a change is
// one change of the definitions, and its cost does not depend on the messages. Only a stream needs a new log: see
// conversion.go. alter.go checks a client's request.

// A Past is what the definitions remember of a queue from before its changes.
type Past = past.Past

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
	r.entry.Name, r.entry.Footprint = cfg.Name, queueFootprint(cfg)+past.Footprint()
	if len(past.Former)+len(past.Aliases) > 0 {
		r.entry.Names = &r.past.Names
	}
	return r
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
	for _, sub := range q.Subscriptions() {
		if sub.partitioning != nil && o.to.Name != o.from.Name { // its log is known by the stream's name
			return amqp.Errorf(amqp.PreconditionFailed, "cannot rename %s: it is a partition for the subscription '%s'",
				q.Config(), sub.Name())
		}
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
	to.Past = from.Past.Altered(from.Args, to.Args)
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
		part.policy.Store(by)
		part.Reconfigure(part.ownConfig(cfg), resolved.Settings())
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
		edit.to.Past = edit.from.Past.WithoutAlias(name)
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
