package broker

import (
	"cmp"
	"errors"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions/ignored"
	"github.com/warrenmq/warren/internal/definitions/topicconfig"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
)

// A QueueSpec contains the parameters of queue.declare.
type QueueSpec struct {
	Name       string
	Durable    bool
	Exclusive  bool
	AutoDelete bool
	Args       amqp.Table
	Generated  bool               // the broker has chosen the name
	Used       bool               // the queue has had a consumer; set for auto-delete queues of a cluster
	Subscribes bool               // the queue is a subscription; set by the broker, like Start
	Start      uint64             // see queue.Subscribed
	Streams    []queue.Subscribed // likewise: All. The queue is Partitioned then

	Implicit bool       // the client has not declared the queue, but has used its name: see implicit.go
	Supplied amqp.Table // further arguments for a new queue, which the client has not asked for

	Partitioned bool // set by the broker; false for an older queue, whose x-partitions was ignored

	Past        Past              // set by the broker
	defaultType bool              // the client has given no type, and Args has the type of the existing queue
	QoS0        bool              // the type is queue.MQTTQoS0, which no argument can choose
	conversion  *conversionRecord // only in a snapshot of all definitions
}

// configOf returns the configuration for a declaration, without validating it.
func configOf(vhost string, s QueueSpec) queue.Config {
	cfg := queue.Config{
		VHost: vhost, Name: s.Name, Durable: s.Durable, AutoDelete: s.AutoDelete, Exclusive: s.Exclusive, Args: s.Args,
	}
	args.Derive(&cfg)
	if s.QoS0 {
		cfg.Type = queue.QoS0
	}
	if len(s.Past.Former) > 0 {
		cfg.FirstName = s.Past.Former[0]
	}
	cfg.Partitions = uint16(s.partitionCount())
	if stream, _ := args.Stream(s.Args); len(s.Streams) > 0 {
		first := s.Streams[0]
		cfg.Subscribed = &queue.Subscribed{Stream: first.Stream, Start: first.Start, SuperStream: stream,
			All: s.Streams}
	} else if s.Subscribes {
		cfg.Subscribed = &queue.Subscribed{Stream: stream, Start: s.Start}
	}
	return cfg
}

// configure validates the declaration of a new queue, and returns the resulting configuration.
func (v *VHost) configure(s QueueSpec) (queue.Config, error) {
	cfg := configOf(v.Name, s)
	if cfg.Type == queue.Stream && s.Generated {
		return cfg, amqp.Errorf(amqp.PreconditionFailed, "Cannot declare a server-named queue for type %s",
			cfg.Type.Module())
	}
	return cfg, args.Check(&cfg)
}

// DeclareQueue declares a queue, and returns it with its statistics. If the queue exists, the declaration must be
// equivalent. may, if not nil, is called before a new queue is created, to check permissions.
func (v *VHost) DeclareQueue(s QueueSpec, o Owner, may func() error) (*Queue, queue.Stats, error) {
	var owner Owner
	if s.Exclusive {
		owner = o
		s.Durable = false // it is deleted with its connection
	}
	given := s
	s.Args = v.withDefaultType(&s)
	for {
		if t, ok := v.Table().Resolve(s.Name); ok {
			q := QueueOf(t)
			like := s
			// The default type applies to new queues only. The default may have changed since this queue was declared.
			if len(s.Args) > len(given.Args) {
				like.Args, like.defaultType = q.sameType(given.Args), true
			}
			like.Args = q.completed(like.Args)
			if err := q.equivalent(like, owner); err != nil {
				if err := q.onMismatch(err, like, owner, o); err != nil {
					return nil, queue.Stats{}, err
				}
			} else if err := q.updateSelector(s.Args, o, may); err != nil {
				return nil, queue.Stats{}, err
			}
			st, ok, err := q.Touch()
			if err != nil {
				return nil, queue.Stats{}, err
			}
			if ok {
				v.broker.Totals.Count(stats.QueuesDeclared, 1)
				return q, st, nil
			}
			if v.broker.find(v.Name) != v { // its table still exists, and there may be a new vhost with the same name
				return nil, queue.Stats{}, errVHostDeleted(v.Name)
			}
			if err := v.remove(q, nil); err != nil { // it is being deleted: free its name now
				return nil, queue.Stats{}, err
			}
			continue
		}
		wanted, err := v.prepareQueue(s, may, 0)
		if err != nil {
			return nil, queue.Stats{}, err
		}
		if q, err := v.add(wanted, o); q != nil || err != nil {
			var st queue.Stats
			if err == nil && args.MayHaveBacklog(s.Args) {
				st, _, _ = q.Touch() // the queue exists, even if it cannot count now
			}
			return q, st, err
		}
	}
}

// prepareQueue checks whether a queue may be created, and returns the change that creates it. more is the number of
// other queues about to be created.
func (v *VHost) prepareQueue(s QueueSpec, may func() error, more int) (*newQueue, error) {
	if may != nil {
		if err := may(); err != nil {
			return nil, err
		}
	}
	s.Args = s.withSupplied()
	if err := s.Args.CheckArguments(); err != nil {
		return nil, err
	}
	if err := cmp.Or(v.broker.requireFeatures(s.Args), v.partition(&s)); err != nil {
		return nil, err
	}
	if err := v.subscribe(&s, v.Table()); err != nil {
		return nil, err
	}
	cfg, err := v.configure(s)
	if err == nil {
		err = args.CheckSelectorAllowed(&cfg)
	}
	if err == nil {
		err = v.broker.roomForQueue(cfg.Name, more)
	}
	if err == nil {
		err = v.roomFor(queueFootprint(&cfg), "queue")
	}
	return &newQueue{v: v, cfg: cfg}, err
}

// queueFeatures has the queue arguments that were added after the first release, each with its feature.
var queueFeatures = map[string]versions.Feature{
	topicconfig.Argument: versions.Kafka, topicconfig.CreatedArgument: versions.Kafka, args.Compact: versions.Kafka,
}

// requireFeatures returns the client's error if a new queue has an argument that the cluster does not allow yet. Only
// the node that proposes the queue may call it: an earlier release proposes such an argument as one without a meaning.
func (b *Broker) requireFeatures(arguments amqp.Table) error {
	for _, a := range arguments {
		if err := b.gate.Require(queueFeatures[a.Name]); err != nil {
			return err
		}
	}
	if err := topicconfig.CheckArguments(arguments); err != nil {
		return amqp.Errorf(amqp.PreconditionFailed, "invalid arg '%s': %v", topicconfig.Argument, err)
	}
	return b.requireFilters(arguments)
}

// add creates a queue. An exclusive queue belongs to by. add returns nil if another client has created the queue first.
func (v *VHost) add(o *newQueue, by Owner) (*Queue, error) {
	if c, ok := by.(connection.Client); ok && o.cfg.Exclusive {
		o.client = c.Name()
	}
	name, exclusive := o.cfg.Name, o.cfg.Exclusive
	o, err := propose(v.broker, o, by)
	switch {
	case err == errExists:
		return nil, nil
	case err != nil && exclusive:
		if q, _ := v.Queue(name, by); q != nil {
			// The queue exists, although not all nodes have confirmed it. That is enough, since no other connection may
			// use it.
			return q, nil
		}
	}
	return o.made, err
}

// errExists means that a queue or exchange with the name already exists.
var errExists = errors.New("the name is taken")

// newQueue is the change that creates a queue.
type newQueue struct {
	v      *VHost
	cfg    queue.Config
	client string // name of the connection that owns an exclusive queue
	made   *Queue
}

func (o *newQueue) code(c *codec) {
	c.vhost(&o.v)
	c.queue(&o.cfg)
	if o.cfg.Exclusive {
		c.String(&o.client)
	}
	if c.Reading && o.v != nil {
		o.cfg.VHost = o.v.Name
	}
}

func (o *newQueue) do(b *Broker, env changeEnv) error {
	v, cfg := o.v, &o.cfg
	number := b.nextNumber()
	t := v.logged()
	if _, ok := t.Resolve(cfg.Name); ok {
		return errExists
	}
	if err := v.config.Load().checkQueueLimit(t.QueueCount(), cfg); err != nil {
		return err
	}
	if err := args.CheckStreams(cfg, t); err != nil {
		return err
	}
	var owner Owner
	if cfg.Exclusive {
		owner = env.by
		if isRemote(owner) {
			owner = remoteOwner{env.node, o.client}
		}
	}
	q := v.allocateQueue(cfg, Past{}, owner, number, nil)
	q.open(cfg, t)
	v.setTable(t.AddQueue(&q.target))
	q.joinStream()
	env.placeNew(q)
	env.count(b, stats.QueuesDeclared, 1)
	env.count(b, stats.QueuesCreated, 1)
	v.emitQueueCreated(cfg, env.by)
	o.made = q
	return nil
}

// withDefaultType adds the vhost's default type to the arguments of s if the arguments do not specify a type. A
// declaration that only a classic queue can satisfy gets the type classic.
func (v *VHost) withDefaultType(s *QueueSpec) amqp.Table {
	return withQueueType(s, v.defaultType(v.config.Load()))
}

// defaultType returns the default queue type of v under r, or "".
func (v *VHost) defaultType(r *vhostConfig) string {
	return cmp.Or(r.metadata.DefaultQueueType, v.broker.opt.DefaultQueueType)
}

func withQueueType(s *QueueSpec, typ string) amqp.Table {
	if _, has := s.Args.Lookup("x-queue-type"); typ == "" || has {
		return s.Args
	}
	if !s.Durable || s.AutoDelete || typ == queue.Stream.String() && s.refusesStream() {
		typ = queue.Classic.String()
	}
	return append(slices.Clip(s.Args), amqp.Field{Name: "x-queue-type", Value: typ})
}

// sameType adds the type argument of q to table.
func (q *Queue) sameType(table amqp.Table) amqp.Table {
	if typ, has := q.Config().Args.Lookup("x-queue-type"); has {
		return append(slices.Clip(table), amqp.Field{Name: "x-queue-type", Value: typ})
	}
	return table
}

// allocateQueue creates a queue that is not in the table yet. The queue must not be used before open. partitions is as
// for allocatePartitions.
func (v *VHost) allocateQueue(cfg *queue.Config, past Past, owner Owner, number uint64, partitions []uint64) *Queue {
	q := &Queue{owner: owner, vhost: v, number: number}
	q.target = exchange.Queue{
		Name: cfg.Name, ID: v.newID(), Durable: cfg.Durable, Stream: cfg.Type == queue.Stream,
		Subscription: cfg.Subscribed != nil, Value: q, Footprint: queueFootprint(cfg),
	}
	if !past.IsZero() {
		q.revision.Store(q.newRevision(cfg, past))
	}
	if cfg.Partitions > 0 {
		q.partitioning = &partitioning{partitioned: &partitioned{whole: q}}
		q.partitioning.setParts(q.allocatePartitions(cfg, 0, partitions))
	}
	return q
}

// open starts q, with the current policies. table has the stream of a subscription.
func (q *Queue) open(cfg *queue.Config, table *exchange.Table) {
	if q.IsPartitioned() {
		q.openPartitions(*cfg, table)
		return
	}
	if v := q.vhost; cfg.Durable && v.broker.serving {
		v.broker.Logs.Reclaim(q.forLogs(), streamNumber(cfg, table))
	}
	q.openEngine(cfg)
	q.joinStatistics()
}

// openEngine is the part of open that creates the queue.Queue.
func (q *Queue) openEngine(cfg *queue.Config) {
	v := q.vhost
	by := v.config.Load().matcher(nil).match(q.policy.Load(), cfg.Name, kind(cfg))
	q.policy.Store(by)
	set, most := args.Resolve(cfg, by.Definition).Settings(), v.broker.opt.InboxMax
	if q.filling.Load() {
		set.Flush = store.FlushSync
	}
	v.warnOfCacheArgs(cfg, set.Dedup)
	if q.hasNumberedLog() {
		v.broker.Logs.Define(q.forLogs())
	}
	if u := q.unlogged; u != nil && u.own || u == nil && v.broker.serving {
		var log uint64 // a crash may undo the number of a transient queue, so no messages are stored under it
		if cfg.Durable {
			log = q.number
		}
		q.Queue = queue.NewWithEngine(v.engineFor(cfg), *cfg, set, v, most, v.broker.Logs.Storage(log))
	} else { // its leader is chosen later, see changeEnv.placeNew and beginStandalone
		q.Queue = queue.NewProxyWithEngine(v.engineFor(cfg), *cfg, set, v, most)
	}
	v.consumerTimeouts.add(q)
}

// engineFor returns the engine for a declaration; nil if package queue has the engine itself.
func (v *VHost) engineFor(cfg *queue.Config) queue.EngineFactory {
	if cfg.Type == queue.Stream {
		return stream.Engine(v)
	}
	return nil
}

// AsStream returns the operations that only a stream has; nil if q is not a stream.
func (q *Queue) AsStream() *stream.Stream { return stream.Of(q.Queue) }

func (v *VHost) newID() uint32 {
	if n := len(v.ids); n > 0 {
		id := v.ids[n-1]
		v.ids = v.ids[:n-1]
		return id
	}
	v.maxID++
	return v.maxID
}

// Consume does the same as queue.Queue.Consume. In a cluster, Consume first records on all nodes that an auto-delete
// queue has had a consumer. Otherwise the queue might never be deleted if its leader fails together with the last
// consumer.
func (q *Queue) Consume(c *queue.Consumer, started func()) error {
	if err := q.vhost.broker.requireFilters(c.Args); err != nil {
		return err
	}
	if b := q.vhost.broker; b.standalone == nil && q.Config().AutoDelete && q.owner == nil && !q.used.Load() {
		if _, err := propose(b, &useQueue{v: q.vhost, queue: q}, nil); err != nil {
			return err
		}
	}
	q.vhost.warnOfArguments(ignored.Consumer, c.Args, "queue", q.Name())
	return q.Queue.Consume(c, started)
}

// useQueue is the change that records the first consumer of a queue, if the queue still exists.
type useQueue struct {
	v     *VHost
	queue *Queue
}

func (o *useQueue) code(c *codec) { c.existing(&o.v, &o.queue) }

func (o *useQueue) do(*Broker, changeEnv) error {
	if o.queue != nil {
		o.queue.used.Store(true)
	}
	return nil
}

// equivalent returns an error unless s is equivalent to the declaration of q, or to an earlier declaration.
func (q *Queue) equivalent(s QueueSpec, owner Owner) error {
	if q.owner != owner {
		return q.errLocked()
	}
	s.Args = q.vhost.withRealStream(s.Args)
	err := args.Equivalent(q.Config(), s.Durable, s.AutoDelete, s.Args)
	if err != nil && q.wasDeclared(&s) {
		return nil
	}
	return err
}
