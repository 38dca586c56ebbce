package broker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/term"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/selector"
)

// Arguments of queue.declare for a subscription. They are Warren's own.
const (
	subscribeArg = "x-subscribe"     // name of the stream
	startArg     = "x-stream-offset" // as for a consumer of the stream; it counts only when the queue is created
	selectorArg  = "x-selector"      // a redeclaration may change it
)

// notOfSubscriptions are the arguments that need messages of the queue's own.
var notOfSubscriptions = []string{
	"x-max-priority", "x-expire-anywhere", "x-keep-acked", deduplicationArg, windowSizeArg, windowTTLArg,
}

// streamArg returns the name of the stream in the arguments of a subscription; ok is false for other arguments.
func streamArg(args amqp.Table) (name string, ok bool) {
	v, _ := args.Lookup(subscribeArg)
	name, ok = v.(string)
	return name, ok
}

// mayHaveBacklog reports whether a new queue with these arguments can have messages from the start.
func mayHaveBacklog(args amqp.Table) bool {
	_, subscribes := streamArg(args)
	_, starts := args.Lookup(startArg)
	return subscribes && starts
}

func errArgument(cfg *queue.Config, name, reason string) error {
	return amqp.Errorf(amqp.PreconditionFailed, "invalid arg '%s' for %s: %s", name, cfg, reason)
}

// selectorOf returns the selector in the arguments of a subscription; nil if there is none.
func selectorOf(cfg *queue.Config, args amqp.Table) (*selector.Selector, error) {
	v, ok := args.Lookup(selectorArg)
	if !ok || v == nil {
		return nil, nil
	}
	if reason := checkString(v, args); reason != "" {
		return nil, errArgument(cfg, selectorArg, reason)
	}
	sel, err := selector.Parse(v.(string))
	if err != nil {
		return nil, errArgument(cfg, selectorArg, err.Error())
	}
	return sel, nil
}

// checkSubscription returns an error for an argument that a subscription cannot obey.
func checkSubscription(cfg *queue.Config) error {
	if cfg.Subscribed == nil {
		return nil
	}
	for _, f := range cfg.Args {
		if slices.Contains(notOfSubscriptions, f.Name) || f.Name == "x-overflow" && f.Value != "drop-head" {
			return errArgument(cfg, f.Name, "a subscription has no messages of its own")
		}
	}
	_, err := selectorOf(cfg, cfg.Args)
	return err
}

// streamOf returns the stream of a subscription in t.
func streamOf(cfg *queue.Config, t *exchange.Table) (*exchange.Queue, error) {
	name, _ := streamArg(cfg.Args)
	stream, ok := t.Queue(name)
	switch {
	case !ok:
		return nil, amqp.Errorf(amqp.NotFound, "no stream '%s' in vhost '%s'", name, cfg.VHost)
	case !stream.Stream:
		return nil, errArgument(cfg, subscribeArg, fmt.Sprintf("queue '%s' is not a stream", name))
	}
	return stream, nil
}

// subscribe makes s a subscription if its arguments say so, and finds its first offset. That becomes part of the
// definition: "next" must not mean a later place after a failure. It may wait for the disk and for other nodes.
func (v *VHost) subscribe(s *QueueSpec, t *exchange.Table) error {
	_, s.Subscribes = streamArg(s.Args)
	if !s.Subscribes {
		return nil
	}
	cfg, err := v.configure(*s)
	if err != nil {
		return err
	}
	var start queue.Start
	if given, ok := s.Args.Lookup(startArg); ok {
		start, ok = queue.ParseStart(given, clock.Now())
		if !ok {
			reason := fmt.Sprintf("{invalid_stream_offset_arg,{%s,%s}}", amqp.TypeName(given), term.Erlang(given))
			return errArgument(&cfg, startArg, reason)
		}
	}
	target, err := streamOf(&cfg, t)
	if err != nil {
		return err
	}
	stream, exists := target.Value.(*Queue)
	if !exists { // the same import creates it
		return nil
	}
	next, err := stream.Offset(queue.Start{})
	if err == nil {
		s.Start, err = stream.Offset(start)
	}
	s.Start = min(s.Start, next)
	return err
}

// Config returns the present declaration of q. The caller must not change it.
func (q *Queue) Config() *queue.Config {
	if cfg := q.redeclared.Load(); cfg != nil {
		return cfg
	}
	return q.Queue.Config()
}

// Selector returns the present selector of a subscription; nil if it has none, and for any other queue.
func (q *Queue) Selector() (sel *selector.Selector) {
	if cfg := q.Config(); cfg.Subscribed != nil {
		sel, _ = selectorOf(cfg, cfg.Args) // it was validated
	}
	return sel
}

// Stream returns the stream of a subscription; nil for any other queue, or if the stream is deleted.
func (q *Queue) Stream() *Queue {
	if cfg := q.Config(); cfg.Subscribed != nil {
		if t, err := streamOf(cfg, q.vhost.Table()); err == nil {
			return t.Value.(*Queue)
		}
	}
	return nil
}

// Subscriptions returns the subscriptions of a stream, oldest first. The caller must not change the list.
func (q *Queue) Subscriptions() []*Queue {
	if list := q.subscriptions.Load(); list != nil {
		return *list
	}
	return nil
}

// Subscriptions implements queue.StreamOwner.
func (v *VHost) Subscriptions(stream *queue.Queue) (list []*queue.Queue) {
	if t, ok := v.Table().Queue(stream.Config().Name); ok {
		for _, q := range t.Value.(*Queue).Subscriptions() {
			list = append(list, q.Queue)
		}
	}
	return list
}

// joinStream connects a subscription that was just opened with its stream. Both must be in the vhost's table.
func (q *Queue) joinStream() {
	stream := q.Stream()
	if stream == nil {
		return
	}
	if list := stream.Subscriptions(); !slices.Contains(list, q) {
		stream.subscriptions.Store(new(append(slices.Clip(list), q)))
	}
	q.UseStream(stream.Queue)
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
	env.by = consequence(env.by)
	for _, sub := range q.Subscriptions() {
		if err := (&removeQueue{v: q.vhost, queue: sub}).do(b, env); err != nil {
			return err
		}
		if b.serving { // in a cluster removeQueue ends it
			sub.Remove()
		}
	}
	return nil
}

// reselect gives an existing subscription the selector in args, if that means something else than its own. may is
// called before, and may be nil.
func (q *Queue) reselect(args amqp.Table, o Owner, may func() error) error {
	cfg := q.Config()
	if cfg.Subscribed == nil {
		return nil
	}
	wanted, err := selectorOf(cfg, args)
	if err != nil || wanted.String() == q.Selector().String() {
		return err
	}
	if may != nil {
		if err := may(); err != nil {
			return err
		}
	}
	change := &setSelector{v: q.vhost, queue: q}
	if text, _ := args.Lookup(selectorArg); wanted != nil {
		change.text = text.(string)
	}
	_, err = agree(q.vhost.broker, change, o)
	return err
}

// setSelector is the change that replaces the selector of a subscription, if that still exists.
type setSelector struct {
	v     *VHost
	queue *Queue
	text  string // valid; "" for none
}

func (o *setSelector) code(c *codec) {
	c.existing(&o.v, &o.queue)
	c.string(&o.text)
}

func (o *setSelector) do(b *Broker, _ changeEnv) error {
	q := o.queue
	if q == nil {
		return nil
	}
	cfg := *q.Config()
	cfg.Args = slices.Clone(cfg.Args).Without(selectorArg)
	if o.text != "" {
		cfg.Args = append(cfg.Args, amqp.Field{Name: selectorArg, Value: o.text})
	}
	q.redeclared.Store(&cfg)
	q.SetSoon(settings(&cfg, q.Effective().Definition))
	b.opt.Changed()
	return nil
}

// ParseTarget parses the place to which a queue is rewound: "first", or anything that ParseBound takes but "".
func ParseTarget(s string, now time.Time) (to queue.Target, err error) {
	if s == "first" {
		return to, nil
	}
	switch b, err := ParseBound(s, now); {
	case err == nil && b.time != nil && !b.time.IsZero():
		return queue.Target{Time: *b.time}, nil
	case err == nil && b.offset != nil:
		return queue.Target{Offset: *b.offset}, nil
	}
	return to, fmt.Errorf("'%s' is not first, an offset, a time like 2026-12-25T14:00:00Z, "+
		"or an age like 20m (units: s, m, h, D, M, Y)", s)
}

// Rewind rewinds the queue called name, which this node must serve: see queue.Queue.Rewind. The user must be allowed
// to read it, and also the stream of a subscription.
func (a Access) Rewind(ctx context.Context, name string, to queue.Target, dry bool) (r queue.Rewound, err error) {
	if err := a.MayRead(auth.Queue, name); err != nil {
		return r, err
	}
	t, ok := a.VHost.Table().Queue(name) // an operator may rewind an exclusive queue too
	if !ok {
		return r, a.VHost.errNoQueue(name)
	}
	q := t.Value.(*Queue)
	if q.IsStream() {
		return r, amqp.Errorf(amqp.PreconditionFailed,
			"%s is a stream: rewind a subscription of it, or consume with x-stream-offset", q.Config())
	}
	if err := a.maySubscribe(q.Config().Args); err != nil {
		return r, err
	}
	r, err = q.Rewind(ctx, to, dry)
	if err == nil && !dry {
		a.VHost.broker.opt.Log.Info("queue rewound",
			"queue", name, "vhost", a.VHost.Name, "user", a.User.UserName, "messages", r.Messages)
	}
	return r, err
}

// maySubscribe returns an error if args are those of a subscription, and the user may not read its stream.
func (a Access) maySubscribe(args amqp.Table) error {
	if stream, ok := streamArg(args); ok {
		return a.MayRead(auth.Queue, stream)
	}
	return nil
}
