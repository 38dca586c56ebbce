package broker

import (
	"cmp"
	"errors"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/queue"
)

// MaxPartitions is the maximum number of partitions of a new super stream. One change creates all partitions, and
// applying that change must not take longer than a lease: see import_parts.go.
const MaxPartitions = partQueues

// An ExistsError means that a super stream was not created, because a name that it needs is taken.
type ExistsError struct {
	Kind auth.Kind
	Name string
}

// Error returns RabbitMQ's text.
func (e ExistsError) Error() string {
	if e.Kind == auth.Exchange {
		return "there is already an exchange named " + e.Name
	}
	return "there is already a queue named " + e.Name
}

// CreateSuperStream creates the exchange, the streams and the bindings of s, atomically. The error is an ExistsError,
// or an error for the client: PRECONDITION_FAILED for invalid names and arguments, and for limits.
func (a Access) CreateSuperStream(s exchange.SuperStreamSpec) error {
	o, err := a.prepareSuperStream(s)
	if err == nil {
		_, err = propose(a.VHost.broker, o, a.actor())
	}
	return err
}

// CheckSuperStream returns the error that CreateSuperStream would return.
func (a Access) CheckSuperStream(s exchange.SuperStreamSpec) error {
	_, err := a.prepareSuperStream(s)
	return err
}

// prepareSuperStream checks whether a super stream may be created, and returns the change that creates it.
func (a Access) prepareSuperStream(s exchange.SuperStreamSpec) (*newSuperStream, error) {
	if err := cmp.Or(s.CheckNames(MaxPartitions), a.VHost.broker.requireRouting(s.Routing)); err != nil {
		return nil, err
	}
	if err := a.mayManageSuperStream(s.Name, s.Streams()); err != nil {
		return nil, err
	}
	s.Args = withDefault(s.Args, "x-queue-leader-locator", "balanced")
	s.Args = withDefault(s.Args, "x-queue-type", queue.Stream.String())
	o := &newSuperStream{a.VHost, s}
	return o, o.check()
}

func withDefault(args amqp.Table, name string, value any) amqp.Table {
	if _, has := args.Lookup(name); has {
		return args
	}
	return append(slices.Clip(args), amqp.Field{Name: name, Value: value})
}

// mayManageSuperStream returns an error unless the user may declare and bind the exchange and the streams.
func (a Access) mayManageSuperStream(name string, streams []string) error {
	err := cmp.Or(a.MayConfigure(auth.Exchange, name), a.MayRead(auth.Exchange, name))
	for i := 0; i < len(streams) && err == nil; i++ {
		err = cmp.Or(a.MayConfigure(auth.Queue, streams[i]), a.MayWrite(auth.Queue, streams[i]))
	}
	return err
}

// newSuperStream is the change that creates a super stream. Clients never see a partly created super stream: they would
// hash their keys over the wrong number of partitions.
type newSuperStream struct {
	v    *VHost
	spec exchange.SuperStreamSpec
}

func (o *newSuperStream) code(c *codec) {
	c.vhost(&o.v)
	c.Strings(&o.spec.Name, &o.spec.Routing)
	fields.List(c, &o.spec.Partitions, func(c *codec, p *exchange.PartitionSpec) { c.Strings(&p.Stream, &p.Key) })
	c.Table(&o.spec.Args)
}

func (o *newSuperStream) stream(p exchange.PartitionSpec) QueueSpec {
	return QueueSpec{Name: p.Stream, Durable: true, Args: o.spec.Args}
}

// check validates a super stream before it is proposed. Only this node knows the limits in its settings. Also, many
// clients create their super stream at each start, and these attempts must not fill the log.
func (o *newSuperStream) check() error {
	v, s := o.v, &o.spec
	err := cmp.Or(o.checkFree(v.Table()), v.broker.roomForExchange(s.Name, v.Name, 0))
	if err != nil || len(s.Partitions) == 0 {
		return err
	}
	return o.checkStreams()
}

// checkStreams is the part of check for the streams, of which there must be some.
func (o *newSuperStream) checkStreams() error {
	v, s := o.v, &o.spec
	last := o.stream(s.Partitions[len(s.Partitions)-1])
	wanted, err := v.prepareQueue(last, nil, len(s.Partitions)-1)
	if err != nil {
		return err
	}
	if wanted.cfg.Type != queue.Stream {
		return s.Invalid("its partitions must be streams")
	}
	// Each stream has the arguments in snapshots and exports.
	if n := len(amqp.AppendTable(nil, s.Args)); n > maxPartitionArgs {
		return s.Invalid("its arguments have more than %d bytes", maxPartitionArgs)
	}
	binding := exchange.Binding{Source: s.Name, Destination: last.Name}
	return v.roomFor(len(s.Partitions)*(queueFootprint(&wanted.cfg)+binding.Footprint()), "super stream")
}

// maxPartitionArgs is the size limit of the arguments of a super stream's partitions, in bytes.
const maxPartitionArgs = 4 << 10

func (o *newSuperStream) checkFree(t *exchange.Table) error {
	if _, taken := t.Exchange(o.spec.Name); taken {
		return ExistsError{auth.Exchange, o.spec.Name}
	}
	return o.checkStreamsFree(t)
}

func (o *newSuperStream) checkStreamsFree(t *exchange.Table) error {
	for _, p := range o.spec.Partitions {
		if _, taken := t.Resolve(p.Stream); taken {
			return ExistsError{auth.Queue, p.Stream}
		}
	}
	return nil
}

func (o *newSuperStream) do(b *Broker, env changeEnv) error {
	if err := o.checkFree(o.v.logged()); err != nil {
		return err
	}
	s := &o.spec
	x := exchange.Spec{
		Name: s.Name, Type: "direct", Durable: true, Args: amqp.Table{{Name: exchange.SuperStreamArg, Value: true}},
	}
	if s.Routing != "" {
		x.Args = append(x.Args, amqp.Field{Name: exchange.SuperRoutingArg, Value: s.Routing})
	}
	return (&importer{b: b, env: env}).apply(func(m *importer) error {
		d := m.stage(o.v)
		if err := d.exchange(x, 0); err != nil {
			return err
		}
		return o.stagePartitions(d, 0)
	})
}

// stagePartitions adds the streams and their bindings to d. first is the number of the first of these partitions.
func (o *newSuperStream) stagePartitions(d *stagedVHost, first int64) error {
	s := &o.spec
	bindings := make([]exchange.Binding, len(s.Partitions))
	for i, p := range s.Partitions {
		if err := d.queue(o.stream(p), o.v.broker.nextNumber(), nil, nil); err != nil {
			return err
		}
		order := amqp.Table{{Name: exchange.PartitionOrderArg, Value: first + int64(i)}}
		bindings[i] = exchange.Binding{Source: s.Name, Destination: p.Stream, Key: p.Key, Args: order}
	}
	_, err := d.bind(bindings)
	return err
}

// DeleteSuperStream deletes the exchange called name and the streams that are bound to it, all at once. As in RabbitMQ,
// the exchange need not be a super stream. The error is NOT_FOUND if the exchange does not exist.
func (a Access) DeleteSuperStream(name string) error {
	if name == "" || amqp.IsReservedName(name) {
		return amqp.Errorf(amqp.PreconditionFailed, "cannot delete super stream '%s': the name is not allowed", name)
	}
	for range reboundAttempts {
		streams, missing := a.VHost.Partitions(name)
		if err := cmp.Or(a.mayManageSuperStream(name, streams), missing); err != nil {
			return err
		}
		_, err := propose(a.VHost.broker, &deleteSuperStream{a.VHost, name, streams}, a.actor())
		if err != errRebound {
			return err
		}
	}
	return amqp.Errorf(amqp.PreconditionFailed, "cannot delete super stream '%s': its partitions keep changing", name)
}

// reboundAttempts limits the proposals of one DeleteSuperStream. Each is an entry in the log of all nodes.
const reboundAttempts = 10

// errRebound means that the partitions of a super stream have changed since the permissions for them were checked.
var errRebound = errors.New("the partitions have changed")

// deleteSuperStream is the change that deletes a super stream, if its partitions are still the listed streams.
type deleteSuperStream struct {
	v       *VHost
	name    string
	streams []string
}

func (o *deleteSuperStream) code(c *codec) {
	c.vhost(&o.v)
	c.String(&o.name)
	fields.List(c, &o.streams, (*codec).String)
}

func (o *deleteSuperStream) do(b *Broker, env changeEnv) error {
	v := o.v
	streams, err := v.Partitions(o.name)
	if err != nil {
		return err
	}
	if !slices.Equal(streams, o.streams) {
		return errRebound
	}
	// The exchange goes first, so that no client sees fewer partitions.
	if err := (&deleteExchange{v: v, name: o.name}).do(b, env); err != nil {
		return err
	}
	for _, name := range streams {
		q, _ := v.Queue(name, nil) // nil for a stream that was bound twice
		if err := (&removeQueue{v: v, queue: q}).do(b, env); err != nil {
			return err
		}
		if q != nil && b.serving { // in a cluster removeQueue ends it
			q.Remove()
		}
	}
	return nil
}

// Partitions returns the streams that are bound to the exchange called super, in their order; a stream with two
// bindings appears twice. The error is NOT_FOUND if the exchange does not exist.
func (v *VHost) Partitions(super string) (streams []string, err error) {
	t := v.Table()
	x, ok := t.Exchange(super)
	if !ok {
		return nil, v.errNoExchange(super)
	}
	for _, p := range t.Partitions(x) {
		streams = append(streams, p.Destination)
	}
	return streams, nil
}

// PartitionIndex implements stream.Owner.
func (v *VHost) PartitionIndex(super, stream string) int {
	return v.Table().PartitionIndex(super, stream)
}

// RouteToStreams returns the streams that would get a message with this routing key from the exchange called super,
// sorted by name. The error is NOT_FOUND if the exchange does not exist.
func (v *VHost) RouteToStreams(super, key string) (streams []string, err error) {
	t := v.Table()
	x, ok := t.Exchange(super)
	if !ok {
		return nil, v.errNoExchange(super)
	}
	r := routers.Get().(*exchange.Router)
	defer routers.Put(r)
	for _, q := range r.Route(t, x, &exchange.Msg{Key: key}, nil) {
		if q.Stream {
			streams = append(streams, q.Name)
		}
	}
	slices.Sort(streams)
	return streams, nil
}
