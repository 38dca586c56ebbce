package broker

import (
	"cmp"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/event"
	"github.com/warrenmq/warren/queue"
)

// errNoExchange returns the error for an exchange that does not exist.
func (v *VHost) errNoExchange(name string) error {
	return amqp.Errorf(amqp.NotFound, "no exchange '%s' in vhost '%s'", name, v.Name)
}

// Exchange returns the exchange called name.
func (v *VHost) Exchange(name string) (*exchange.Exchange, error) {
	if x, ok := v.Table().Exchange(name); ok {
		return x, nil
	}
	return nil, v.errNoExchange(name)
}

// DeclareExchange declares an exchange. If the exchange exists, the declaration must be equivalent. may is called
// before a new exchange is created, to check permissions.
func (v *VHost) DeclareExchange(s exchange.Spec, o Owner, may func() error) error {
	if x, ok := v.Table().Exchange(s.Name); ok {
		return x.Equivalent(s)
	}
	wanted, err := v.prepareExchange(s, may, 0)
	if err == nil {
		_, err = propose(v.broker, wanted, o)
	}
	if err == errExists { // another client was faster
		return v.DeclareExchange(s, o, may)
	}
	return err
}

// prepareExchange checks whether an exchange may be created, and returns the change that creates it. more is the number
// of other exchanges about to be created.
func (v *VHost) prepareExchange(s exchange.Spec, may func() error, more int) (*newExchange, error) {
	err := reserved("exchange", s.Name)
	if err == nil {
		err = may()
	}
	if err == nil {
		err = cmp.Or(s.Args.CheckArguments(), v.broker.requireExchangeFeatures(&s))
	}
	if err == nil {
		err = v.broker.roomForExchange(s.Name, v.Name, more)
	}
	if err == nil {
		err = v.roomFor(s.Footprint(), "exchange")
	}
	return &newExchange{v: v, spec: s}, err
}

// newExchange is the change that creates an exchange.
type newExchange struct {
	v          *VHost
	spec       exchange.Spec
	unmirrored bool // see codec.exchange
}

func (o *newExchange) code(c *codec) {
	c.vhost(&o.v)
	c.exchange(&o.spec, &o.unmirrored)
}

func (o *newExchange) do(b *Broker, env changeEnv) error {
	v, s := o.v, o.spec
	t := v.logged()
	next, err := v.declare(t, s, v.numberFor(&s, env, o.unmirrored))
	if err != nil {
		return err
	}
	if next == t {
		return errExists
	}
	made, _ := next.Exchange(s.Name)
	if s.IsPlaceholder() && !delays(&s) { // it has no bindings to wait for
		v.reclaimSystemQueue(made)
	}
	v.setTable(v.withPolicy(next, s.Name))
	if q := systemQueueOf(made); q != nil {
		env.placeNew(q)
	}
	v.emitExchangeCreated(made, env.by)
	return nil
}

// DeleteExchange deletes the exchange called name. A missing exchange is not an error.
func (v *VHost) DeleteExchange(name string, ifUnused bool, o Owner) error {
	if _, ok := v.Table().Exchange(name); !ok {
		return nil
	}
	_, err := propose(v.broker, &deleteExchange{v: v, name: name, ifUnused: ifUnused}, o)
	return err
}

// deleteExchange is the change that deletes an exchange, if it exists.
type deleteExchange struct {
	v        *VHost
	name     string
	ifUnused bool
}

func (o *deleteExchange) code(c *codec) {
	c.vhost(&o.v)
	c.String(&o.name)
	c.Flags(&o.ifUnused)
}

func (o *deleteExchange) do(_ *Broker, env changeEnv) error {
	v := o.v
	x, ok := v.Table().Exchange(o.name)
	if !ok {
		return nil
	}
	if o.ifUnused && x.UsedInLog() {
		return o.errInUse()
	}
	next, removed, gone := v.logged().DeleteExchange(o.name)
	gone = append([]string{o.name}, gone...)
	v.replace(env, next, gone)
	v.emitExchangesDeleted(gone, env.by)
	v.emitBindings(admission.Unbind, removed, env.by)
	return nil
}

func (o *deleteExchange) errInUse() error {
	return amqp.Errorf(amqp.PreconditionFailed, "exchange '%s' in vhost '%s' in use", o.name, o.v.Name)
}

// Bind adds a binding. The error is RESOURCE_LOCKED if the queue is exclusive to another connection than o.
func (v *VHost) Bind(b exchange.Binding, o Owner) error { return v.bind(&bind{v: v, binding: b}, o) }

func (v *VHost) bind(change *bind, o Owner) error {
	b := change.binding
	if err := v.checkExclusive(b, o); err != nil {
		return err
	}
	if err := cmp.Or(v.Table().CheckBinding(&b), v.broker.requireFilters(b.Args)); err != nil {
		return err
	}
	if err := v.roomForBinding(&b); err != nil {
		return err
	}
	_, err := propose(v.broker, change, o)
	return err
}

// bind is the change that adds a binding.
type bind struct {
	v       *VHost
	binding exchange.Binding

	keepsPartitions bool // the user may not change a super stream: see newBind. It needs versions.Kafka
}

func (o *bind) code(c *codec) {
	c.vhost(&o.v)
	c.bindingWith(&o.binding, &o.keepsPartitions)
}

func (o *bind) do(_ *Broker, env changeEnv) error {
	v, b := o.v, o.binding
	next, added, err := env.table(v).Bind(b)
	if err == nil && added {
		err = o.checkPartitions()
	}
	if err != nil || !added {
		return err
	}
	v.setTable(next)
	if isDurable(next, &b) {
		env.markDurable()
	}
	v.bound(b, env)
	return nil
}

// bound is called when the table has a new binding.
func (v *VHost) bound(b exchange.Binding, env changeEnv) {
	v.emitBindings(admission.Bind, []exchange.Binding{b}, env.by)
	if x, ok := v.Table().Exchange(b.Source); ok && x.IsSuperStream() {
		v.followSuperStreams()
	}
	if x, ok := v.Table().Exchange(b.Source); ok && x.HistoryLength() > 0 {
		v.replay(x, b, event.UserOf(env.by)) // in a cluster each node sends the messages that it has received
	}
}

// Unbind removes a binding. A missing binding is not an error.
func (v *VHost) Unbind(b exchange.Binding, o Owner) error {
	return v.unbind(&unbind{v: v, binding: b}, o)
}

func (v *VHost) unbind(change *unbind, o Owner) error {
	b := change.binding
	if err := v.checkExclusive(b, o); err != nil {
		if _, removed, _ := v.Table().Unbind(b); removed == nil {
			return nil // without a binding there is nothing to protect
		}
		return err
	}
	_, err := propose(v.broker, change, o)
	return err
}

// unbind is the change that removes a binding, if it exists.
type unbind bind

func (o *unbind) code(c *codec) { (*bind)(o).code(c) }

func (o *unbind) do(_ *Broker, env changeEnv) error {
	v := o.v
	next, removed, gone := env.table(v).Unbind(o.binding)
	if err := (*bind)(o).checkPartitions(); err != nil && removed != nil {
		return err
	}
	if isDurable(v.Table(), &o.binding) {
		env.markDurable()
	}
	v.replace(env, next, gone)
	v.emitBindings(admission.Unbind, removed, env.by)
	v.emitExchangesDeleted(gone, sideEffectOwner(env.by))
	return nil
}

// checkExclusive returns an error if the queue in b is exclusive to another connection. If the source does not exist,
// the result is nil, because the error about the source takes precedence.
func (v *VHost) checkExclusive(b exchange.Binding, o Owner) error {
	if _, ok := v.Table().Exchange(b.Source); !ok || b.ToExchange {
		return nil
	}
	_, err := v.Queue(b.Destination, o)
	if e, ok := err.(*amqp.Error); ok && e.Code == amqp.ResourceLocked {
		return err
	}
	return nil
}

// replay sends the stored messages of x to the destination of a user's new binding, as far as they are admitted.
func (v *VHost) replay(x *exchange.Exchange, b exchange.Binding, user string) {
	var gate admission.Gate
	v.openGate(&gate, user)
	defer gate.Close()
	for _, m := range v.history.Recent(x.Name) {
		cost := admission.Cost{Messages: 1, Bytes: m.Footprint(), Copies: 1}
		if b.ToExchange {
			cost.Copies = len(DestinationsOfKey(v.Table(), b.Destination, m))
		}
		if err := gate.Admit(admission.Replay, cost); err != nil {
			v.warnLimited("recent history is left out for a new binding", "exchange", x.Name, "reason", err.Error())
		} else if b.ToExchange {
			v.post(b.Destination, m, string(m.RoutingKey()), nil, nil, nil)
		} else if q, ok := v.Table().Resolve(b.Destination); ok {
			QueueOf(q).PartitionFor(m, 0).Post(queue.Publish(m, nil, 0))
		}
		m.Release(1)
	}
}
