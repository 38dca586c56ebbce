package broker

import (
	"cmp"
	"context"
	"reflect"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/selector"
)

// subscribe makes s a subscription if its arguments say so, and finds its first offsets. They become part of the
// definition, because "next" must not mean a later position after a failure. subscribe may wait for the disk and for
// other nodes.
func (v *VHost) subscribe(s *QueueSpec, t *exchange.Table) error {
	var name string
	name, s.Subscribes = args.Stream(s.Args)
	if !s.Subscribes {
		return nil
	}
	s.Args = v.withRealStream(s.Args)
	if target, ok := t.Resolve(name); !ok || !target.Stream {
		s.Streams = args.NewStreams(t, name, nil)
	}
	if s.Streams != nil {
		s.Partitioned = true
		if err := v.broker.gate.Require(versions.Kafka); err != nil {
			return err
		}
	}
	cfg, err := v.configure(*s)
	if err != nil {
		return err
	}
	start, err := args.Start(&cfg, clock.Now())
	find := func(stream string, offset *uint64) error {
		target, err := args.StreamOf(&cfg, stream, t)
		if err != nil || target.Value == nil { // the same import creates it
			return err
		}
		next, err := QueueOf(target).AsStream().Offset(queue.Start{})
		if err == nil {
			*offset, err = QueueOf(target).AsStream().Offset(start)
		}
		*offset = min(*offset, next)
		return err
	}
	if s.Streams == nil && err == nil {
		return find(cfg.Subscribed.Stream, &s.Start)
	}
	for i := 0; i < len(s.Streams) && err == nil; i++ {
		err = find(s.Streams[i].Stream, &s.Streams[i].Start)
	}
	return err
}

// withRealStream returns the arguments of a subscription with the name of its stream in place of an alias.
func (v *VHost) withRealStream(declared amqp.Table) amqp.Table {
	name, _ := args.Stream(declared)
	if real := v.Table().RealName(name); real != name {
		return args.With(declared, args.Subscribe, real)
	}
	return declared
}

// Selector returns the present selector of a subscription; nil if it has none, and for any other queue.
func (q *Queue) Selector() (sel *selector.Selector) {
	if cfg := q.Config(); cfg.Subscribed != nil {
		sel, _ = args.ParseSelector(cfg, cfg.Args) // it was validated
	}
	return sel
}

// Stream returns the stream of a subscription; nil for any other queue, or if the stream is deleted.
func (q *Queue) Stream() *Queue {
	if cfg := q.Config(); cfg.Subscribed != nil {
		// A rename reaches the stream before its subscriptions.
		if t, ok := q.vhost.Table().Formerly(cfg.Subscribed.Stream); ok && t.Stream {
			return QueueOf(t)
		}
	}
	return nil
}

// Subscriptions returns the Parts of the subscriptions that read a stream, oldest first. The list must not be changed.
func (q *Queue) Subscriptions() []*Queue {
	if list := q.subscriptions.Load(); list != nil {
		return *list
	}
	return nil
}

// Subscriptions implements stream.Owner.
func (v *VHost) Subscriptions(stream *queue.Queue) (list []*queue.Queue) {
	if listed := v.listed(stream); listed != nil {
		for _, q := range listed.Subscriptions() {
			list = append(list, q.Queue)
		}
	}
	return list
}

// joinStream connects a subscription that was just opened with its streams. All must be in the vhost's table.
func (q *Queue) joinStream() {
	for part := range q.Parts {
		stream := part.Stream()
		if stream == nil {
			continue
		}
		if list := stream.Subscriptions(); !slices.Contains(list, part) {
			stream.subscriptions.Store(new(append(slices.Clip(list), part)))
		}
		part.UseStream(stream.Queue)
	}
	if q.IsPartitioned() && q.target.Subscription { // the super stream may have grown since the proposal
		q.vhost.hasFollowers.Store(true)
		q.vhost.followSuperStreams()
	}
}

// leaveStream undoes joinStream.
func (q *Queue) leaveStream() {
	if stream := q.Stream(); stream != nil {
		stream.subscriptions.Store(new(slices.DeleteFunc(slices.Clone(stream.Subscriptions()), func(o *Queue) bool {
			return o == q
		})))
	}
}

// removeSubscriptions deletes the subscriptions of a stream that is about to be removed.
func (q *Queue) removeSubscriptions(b *Broker, env changeEnv) error {
	env.by = sideEffectOwner(env.by)
	for _, sub := range q.Subscriptions() {
		if err := (&removeQueue{v: q.vhost, queue: sub.whole()}).do(b, env); err != nil {
			return err
		}
		if b.serving && sub.partitioning == nil { // otherwise removeQueue ends it
			sub.Remove()
		}
	}
	return nil
}

// updateSelector gives an existing subscription the selector in declared, if that selector differs in meaning from the
// current one. may is called before the change, and may be nil.
func (q *Queue) updateSelector(declared amqp.Table, o Owner, may func() error) error {
	cfg := q.Config()
	if cfg.Subscribed == nil {
		return nil
	}
	wanted, err := args.ParseSelector(cfg, declared)
	if err != nil || wanted.String() == q.Selector().String() {
		return err
	}
	for _, earlier := range q.Past().Arguments { // an application that lags behind must not undo an alteration
		if was, _ := args.ParseSelector(cfg, earlier); was.String() == wanted.String() {
			return nil
		}
	}
	if err := q.vhost.broker.requireFilters(declared); err != nil {
		return err
	}
	if may != nil {
		if err := may(); err != nil {
			return err
		}
	}
	change := &setSelector{v: q.vhost, queue: q}
	if text, _ := declared.Lookup(args.Selector); wanted != nil {
		change.text = text.(string)
	}
	_, err = propose(q.vhost.broker, change, o)
	return err
}

// setSelector is the change that replaces the selector of a subscription, if the subscription still exists.
type setSelector struct {
	v     *VHost
	queue *Queue
	text  string // valid; "" for none
}

func (o *setSelector) code(c *codec) {
	c.existing(&o.v, &o.queue)
	c.String(&o.text)
}

func (o *setSelector) do(b *Broker, env changeEnv) error {
	q := o.queue
	if q == nil {
		return nil
	}
	s := q.spec()
	old, _ := s.Args.Lookup(args.Selector)
	s.Args = o.apply(s.Args)
	if s.Past.IsZero() && !s.Partitioned {
		cfg := configOf(o.v.Name, s)
		q.Reconfigure(cfg, args.Resolve(&cfg, q.Effective().Definition).Settings())
		b.opt.Changed()
		return nil
	}
	// Only an alteration makes a selector an earlier selector, which a declaration cannot bring back.
	s.Past.Arguments = slices.Clone(s.Past.Arguments)
	for i, earlier := range s.Past.Arguments {
		if was, _ := earlier.Lookup(args.Selector); reflect.DeepEqual(was, old) {
			s.Past.Arguments[i] = o.apply(earlier)
		}
	}
	q.revise(env, s)
	return nil
}

// apply returns a copy of a subscription's arguments with the new selector.
func (o *setSelector) apply(table amqp.Table) amqp.Table {
	table = slices.Clone(table).Without(args.Selector)
	if o.text != "" {
		table = append(table, amqp.Field{Name: args.Selector, Value: o.text})
	}
	return table
}

// Rewind rewinds a queue or a partition, which this node must lead: see queue.Queue.Rewind. The user must be allowed to
// read the queue, and also the stream of a subscription.
func (a Access) Rewind(ctx context.Context, q *Queue, to queue.Target, dry bool) (r queue.Rewound, err error) {
	if err := a.MayRead(auth.Queue, q.Name()); err != nil { // an operator may rewind an exclusive queue too
		return r, err
	}
	if q.IsStream() {
		return r, amqp.Errorf(amqp.PreconditionFailed,
			"%s is a stream: rewind a subscription of it, or consume with x-stream-offset", q.Config())
	}
	if of := q.Config().Subscribed; of != nil {
		if err := a.MayRead(auth.Queue, of.Stream); err != nil {
			return r, err
		}
	}
	r, err = q.Rewind(ctx, to, dry)
	if err == nil && !dry {
		a.VHost.broker.opt.Log.Info("queue rewound",
			"queue", q.Name(), "vhost", a.VHost.Name, "user", a.User.UserName, "messages", r.Messages)
	}
	return r, err
}

// maySubscribe returns an error if the declared arguments are those of a subscription, and the user may not read its
// streams. The permission for a super stream's exchange stands for its future partitions.
func (a Access) maySubscribe(declared amqp.Table) error {
	name, ok := args.Stream(declared)
	if !ok {
		return nil
	}
	err, partitions := a.MayRead(auth.Queue, name), args.NewStreams(a.VHost.Table(), name, nil)
	if partitions != nil {
		err = cmp.Or(err, a.MayRead(auth.Exchange, name))
	}
	for i := 0; i < len(partitions) && err == nil; i++ {
		err = a.MayRead(auth.Queue, partitions[i].Stream)
	}
	return err
}
