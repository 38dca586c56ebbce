package broker

import (
	"cmp"
	"errors"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/queue"
)

// A subscription to a super stream is a partitioned queue, with a partition for each stream. It gets a new stream a
// moment after the super stream, by a change of its own. That partition begins at the stream's first message, so the
// delay loses nothing.

// followSuperStreams gives the vhost's subscriptions their missing partitions, in the background. Each node does that,
// so it does not matter which one fails.
func (v *VHost) followSuperStreams() {
	if !v.hasFollowers.Load() || v.following.Swap(true) {
		return
	}
	v.broker.RetryLater(func() (err error) {
		if !v.broker.hasBegun() {
			return errors.New("the broker has not begun")
		}
		v.following.Store(false)
		for entry := range v.Table().Queues() {
			if entry.Subscription && QueueOf(entry).IsPartitioned() && v.Has(QueueOf(entry)) {
				err = cmp.Or(err, QueueOf(entry).follow())
			}
		}
		if err != nil {
			v.warnLimited("subscription lacks new partitions of its super stream, and tries again", "reason", err)
			v.followSuperStreams()
		}
		return nil
	})
}

// follow gives the subscription q the partitions that it lacks.
func (q *Queue) follow() error {
	cfg, o := q.Config(), &extendSubscription{v: q.vhost, queue: q}
	for _, s := range args.NewStreams(o.v.Table(), cfg.Subscribed.SuperStream, cfg.Subscribed.All) {
		o.streams = append(o.streams, s.Stream)
	}
	if o.streams == nil {
		return nil
	}
	err := o.v.roomFor(len(o.streams)*queueFootprint(cfg)/(1+int(cfg.Partitions)), "subscription's partitions")
	if err == nil {
		_, err = propose(o.v.broker, o, nil)
	}
	return err
}

// extendSubscription is the change that gives a subscription those of some streams that it still lacks.
type extendSubscription struct {
	v       *VHost
	queue   *Queue
	streams []string
}

func (o *extendSubscription) code(c *codec) {
	c.existing(&o.v, &o.queue)
	fields.List(c, &o.streams, (*codec).String)
}

func (o *extendSubscription) do(_ *Broker, env changeEnv) error {
	q, t := o.queue, o.v.logged()
	if q == nil {
		return nil
	}
	s, old := q.spec(), q.Partitions()
	super, _ := args.Stream(s.Args)
	missing := slices.DeleteFunc(args.NewStreams(t, super, s.Streams), func(one queue.Subscribed) bool {
		return !slices.Contains(o.streams, one.Stream) // the change has no number for it
	})
	if len(missing) == 0 || !s.Partitioned {
		return nil
	}
	s.Streams = slices.Concat(s.Streams, missing)
	cfg := configOf(o.v.Name, s)
	added := q.allocatePartitions(&cfg, len(old), nil)
	for _, part := range added {
		part.open(new(part.ownConfig(cfg)), t)
	}
	q.partitioning.setParts(slices.Concat(old, added))
	for _, part := range added {
		part.joinStream()
		env.placeNew(part)
	}
	q.revise(env, s)
	env.markDurable()
	return nil
}

// IsPartition implements stream.Owner.
func (v *VHost) IsPartition(stream string) bool { return v.Table().SuperStreamOf(stream) != "" }

// checkLonePartition returns an error for the client if deleting the stream q would cost a subscription its progress in
// the other partitions of a super stream that stays.
func (q *Queue) checkLonePartition() error {
	for _, sub := range q.Subscriptions() {
		of := sub.Config().Subscribed
		if x, ok := q.vhost.Table().Exchange(of.SuperStream); ok && x.IsSuperStream() && len(of.All) > 1 {
			return amqp.Errorf(amqp.PreconditionFailed,
				"cannot delete %s: the subscription '%s' reads it as a partition of '%s'. "+
					"Delete that subscription, or the whole super stream", q.Config(), sub.Name(), of.SuperStream)
		}
	}
	return nil
}
