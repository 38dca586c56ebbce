package broker

import (
	"cmp"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/queue"
)

// A changeKind is a type of change.
type changeKind struct {
	make    func() change
	is      func(change) bool
	feature versions.Feature // without which no node proposes the change
}

// needs returns k with a feature. Each kind that was added after the first release has one.
func (k changeKind) needs(f versions.Feature) changeKind {
	k.feature = f
	return k
}

func kindFor[T any, P interface {
	*T
	change
}]() changeKind {
	return changeKind{make: func() change { return P(new(T)) }, is: func(o change) bool { _, ok := o.(P); return ok }}
}

// changeKinds lists all types of change. The index identifies the type in the log, so new types go at the end.
var changeKinds []changeKind

func init() {
	changeKinds = []changeKind{
		kindFor[importSnapshot](),
		kindFor[newQueue](),
		kindFor[removeQueue](),
		kindFor[newExchange](),
		kindFor[deleteExchange](),
		kindFor[bind](),
		kindFor[unbind](),
		kindFor[setParameter](),
		kindFor[dropParameter](),
		kindFor[setLimit](),
		kindFor[setGlobal](),
		kindFor[setUsers](),
		kindFor[deleteVHost](),
		kindFor[mirrorDelayed](),
		kindFor[useQueue](),
		kindFor[dropTransient](),
		kindFor[newSuperStream](),
		kindFor[deleteSuperStream](),
		kindFor[setSelector](),
		kindFor[barrier](),
		kindFor[renumber](),
		kindFor[beginRestore](),
		kindFor[importRestore](),
		kindFor[endRestore](),
		kindFor[alterQueue]().needs(versions.QueueChanges),
		kindFor[beginConversion]().needs(versions.QueueChanges),
		kindFor[commitConversion]().needs(versions.QueueChanges),
		kindFor[abortConversion]().needs(versions.QueueChanges),
		kindFor[addPartitions]().needs(versions.Kafka),
		kindFor[pinExchange]().needs(versions.UnloggedQueues),
		kindFor[extendSubscription]().needs(versions.Kafka),
	}
}

// Fields that several changes have.

// exchange codes an exchange. unmirrored is true for a delayed exchange of an early build: see mirrorDelayed.
func (c *codec) exchange(s *exchange.Spec, unmirrored *bool) {
	c.Strings(&s.Name, &s.Type)
	mirrored := delays(s) && !*unmirrored
	c.Flags(&s.Durable, &s.AutoDelete, &s.Internal, &mirrored)
	*unmirrored = delays(s) && !mirrored
	c.Table(&s.Args)
}

func (c *codec) binding(b *exchange.Binding) { c.bindingWith(b, new(bool)) }

// bindingWith codes a binding together with a flag, which takes no room.
func (c *codec) bindingWith(b *exchange.Binding, flag *bool) {
	c.Strings(&b.Source, &b.Destination, &b.Key)
	c.Flags(&b.ToExchange, flag)
	c.Table(&b.Args)
}

func (c *codec) queueSpec(s *QueueSpec) {
	c.String(&s.Name)
	revised, converting := !s.Past.IsZero(), s.conversion != nil // both need versions.QueueChanges
	super := len(s.Streams) > 0
	c.Flags(&s.Durable, &s.Exclusive, &s.AutoDelete, &s.Used, &s.Subscribes, &s.Partitioned, &revised, &converting,
		&s.QoS0, &super) // these need versions.MQTT and versions.Kafka
	c.Table(&s.Args)
	if revised {
		s.Past.Code(&c.Codec)
	}
	if converting {
		s.conversion = cmp.Or(s.conversion, new(conversionRecord))
		s.conversion.code(c)
	}
	if s.Subscribes {
		c.Number(&s.Start)
	}
	if super {
		fields.List(c, &s.Streams, func(c *codec, one *queue.Subscribed) {
			c.String(&one.Stream)
			c.Number(&one.Start)
		})
		c.Bad = c.Bad || len(s.Streams) == 0 || len(s.Streams) > args.StreamsMax || !s.Subscribes || !s.Partitioned
	} else if n := s.partitionCount(); s.Partitioned && (n < 2 || n > args.PartitionsMax) {
		c.Bad = true
	}
}

func (c *codec) queue(cfg *queue.Config) {
	s := specOf(cfg)
	c.queueSpec(&s)
	if c.Reading {
		*cfg = configOf(cfg.VHost, s)
	}
}

func specOf(c *queue.Config) QueueSpec {
	s := QueueSpec{Name: c.Name, Durable: c.Durable, Exclusive: c.Exclusive, AutoDelete: c.AutoDelete, Args: c.Args}
	s.Partitioned, s.QoS0 = c.Partitions > 0, c.Type == queue.QoS0
	if c.Subscribed != nil {
		s.Subscribes, s.Start, s.Streams = true, c.Subscribed.Start, c.Subscribed.All
	}
	return s
}

func (r *vhostRecord) code(c *codec) {
	c.Strings(&r.Name, &r.Description, &r.DefaultQueueType)
	fields.List(c, &r.Tags, (*codec).String)
	c.Flags(&r.Tracing, &r.Protected)
}

func (r *globalRecord) code(c *codec) { c.Strings(&r.Name, &r.Value) }

// existing codes a reference to a queue. It decodes to nil if the queue no longer exists.
func (c *codec) existing(v **VHost, q **Queue) {
	var name string
	var number uint64
	if !c.Reading {
		name, number = (*q).Name(), (*q).number
	}
	c.vhost(v)
	c.String(&name)
	c.Number(&number)
	if c.Reading && *v != nil {
		if t := queueByNumber((*v).Table(), name, number); t != nil { // a rename may have overtaken the change
			*q = QueueOf(t)
		}
	}
}

// parameter codes a parameter without its vhost.
func (c *codec) parameter(r *parameterRecord) { c.Strings(&r.Component, &r.Name, &r.Value) }

func (c *codec) entry(e *auth.Entry) { c.Entry(e) }
