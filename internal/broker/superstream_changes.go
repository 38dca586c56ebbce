package broker

import (
	"cmp"
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/queue"
)

// Origin returns the broker in which the stream q was created, and its number there.
func (q *Queue) Origin() wire.Origin {
	return cmp.Or(q.Past().Origin, wire.Origin{ClusterID: q.vhost.broker.ClusterID(), Number: q.number})
}

// NumberedPartitions returns the streams of a super stream by their numbers; nil if t has no such super stream. Without
// a number of its own, a stream follows the stream before it. A number without a stream has nil.
func NumberedPartitions(t *exchange.Table, name string) (list []*Queue) {
	x, ok := t.Exchange(name)
	if !ok || !x.IsSuperStream() {
		return nil
	}
	for _, p := range t.Partitions(x) {
		if p.Order > int64(len(list)) && p.Order < MaxPartitions {
			list = append(list, make([]*Queue, int(p.Order)-len(list))...)
		}
		list = append(list, QueueOf(p.Stream))
	}
	return list
}

// Settings returns the effective settings of q, from its arguments and policies.
func (q *Queue) Settings() queue.Settings { return q.Resolved().Settings() }

// ClusterID returns the text that identifies the broker for life; "" before it is set.
func (b *Broker) ClusterID() string {
	value, _ := b.GlobalParameter(ClusterIDName)
	id, _ := value.(string)
	return id
}

// addPartitions is the change that adds partitions to a super stream, if the partition first is still the next.
type addPartitions struct {
	newSuperStream
	first uint64
}

func (o *addPartitions) code(c *codec) {
	o.newSuperStream.code(c)
	c.Number(&o.first)
}

func (o *addPartitions) do(b *Broker, env changeEnv) error {
	if n := len(NumberedPartitions(o.v.Table(), o.spec.Name)); n == 0 || uint64(n) != o.first {
		return amqp.Errorf(amqp.PreconditionFailed, "the partitions of '%s' have changed meanwhile", o.spec.Name)
	}
	if err := o.checkStreamsFree(o.v.logged()); err != nil {
		return err
	}
	return (&importer{b: b, env: env}).apply(func(m *importer) error {
		return o.stagePartitions(m.stage(o.v), int64(o.first))
	})
}

// requireRouting returns the client's error if the cluster does not allow the super-stream-routing yet.
func (b *Broker) requireRouting(routing any) error {
	if routing == exchange.RoutingKafka {
		return b.gate.Require(versions.Kafka)
	}
	return nil
}

// requireExchangeFeatures is requireFeatures for a new exchange.
func (b *Broker) requireExchangeFeatures(s *exchange.Spec) error {
	if !s.IsSuperStream() {
		return nil
	}
	routing, _ := s.Args.Lookup(exchange.SuperRoutingArg)
	return b.requireRouting(routing)
}

// AddPartitions adds the partitions of s to that super stream, if the number first is still the next. With dryRun
// nothing changes. The errors are those of CreateSuperStream.
func (a Access) AddPartitions(s exchange.SuperStreamSpec, first int, dryRun bool) error {
	o := &addPartitions{newSuperStream{a.VHost, s}, uint64(first)}
	err := cmp.Or(s.CheckNames(MaxPartitions), a.mayManageSuperStream(s.Name, s.Streams()))
	if err == nil {
		err = cmp.Or(o.checkStreamsFree(o.v.Table()), o.checkStreams())
	}
	if err == nil && !dryRun {
		_, err = propose(a.VHost.broker, o, a.actor())
	}
	return err
}

// SetArgument gives an argument of some queues the result of value, if the user may configure them all. value is called
// again if a queue changes meanwhile. The error is that of value, or an error for the client.
func (a Access) SetArgument(queues []*Queue, name string, value func() (any, error)) (err error) {
	for _, q := range queues {
		if err := a.may(admission.AlterQueue, q.Name()); err != nil {
			return err
		}
	}
	if err := a.VHost.broker.gate.Require(queueFeatures[name]); err != nil {
		return err
	}
	for range reboundAttempts {
		var edits []change
		edits, err = a.VHost.argumentEdits(queues, name, value)
		if err == nil {
			_, err = a.VHost.broker.proposeAll(a.actor(), edits...)
		}
		if !errors.Is(err, ErrAlteredMeanwhile) {
			break
		}
	}
	return err
}

// argumentEdits returns the changes for SetArgument.
func (v *VHost) argumentEdits(queues []*Queue, name string, value func() (any, error)) ([]change, error) {
	edits := make([]alterQueue, len(queues)) // they come first, so that they fail if a queue changes during value
	for i, q := range queues {
		edits[i].queueEdit = queueEdit{v: v, queue: q, from: q.spec()}
	}
	to, err := value()
	if err != nil {
		return nil, err
	}
	list, growth := make([]change, len(edits)), 0
	for i := range edits {
		o := &edits[i]
		o.to = o.from
		o.to.Args = o.from.Args.With(name, to)
		list[i], growth = o, growth+o.to.Args.Footprint()-o.from.Args.Footprint()
	}
	if growth > 0 {
		err = v.roomFor(growth, "topic's settings")
	}
	return list, err
}
