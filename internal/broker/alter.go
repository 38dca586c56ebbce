package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/past"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// An Alteration is a change of a running queue. The zero Alteration changes nothing.
type Alteration struct {
	Arguments amqp.Table // to set; a nil Value removes the argument. The other arguments stay
	Type      string     // classic, quorum or stream; "": as before
	Name      string     // "": as before
	NoAlias   bool       // the old name becomes free
}

// An Edit is an Alteration that is valid, and that its user may make.
type Edit struct {
	Queue   *Queue
	Next    queue.Config
	Aliases []string // after the change

	by   Access
	edit queueEdit
}

// EditQueue checks an alteration of the queue called name, which is no alias. It changes nothing. See package alter for
// the errors.
func (a Access) EditQueue(name string, x Alteration) (e *Edit, err error) {
	v := a.VHost
	if err := cmp.Or(a.may(admission.AlterQueue, name), v.broker.gate.Require(versions.QueueChanges)); err != nil {
		return nil, err
	}
	entry, ok := v.Table().Queue(name)
	if !ok {
		return nil, v.errNoQueue(name)
	}
	q := QueueOf(entry)
	e = &Edit{Queue: q, by: a, edit: queueEdit{v: v, queue: q, from: q.spec()}}
	e.Next, err = e.edit.prepare(&x)
	if err != nil {
		return nil, err
	}
	e.Aliases = e.edit.to.Past.Aliases
	return e, a.mayAlter(q, &e.Next)
}

// IsEmpty reports whether e changes nothing.
func (e *Edit) IsEmpty() bool { return sameSpec(e.edit.from, e.edit.to) }

// Commit makes the change. With cancelConsumers a queue that becomes a stream may have several consumers.
func (e *Edit) Commit(ctx context.Context, cancelConsumers bool) error {
	q := e.Queue
	if e.Next.Type == queue.Stream && !q.IsStream() {
		return conversionError(q, e.by.convertToStream(ctx, e.edit, cancelConsumers))
	}
	if _, err := propose(q.vhost.broker, &alterQueue{e.edit}, e.by.actor()); err != nil {
		return err
	}
	q.awaitSorted(ctx)
	return nil
}

// PoliciesFor returns the policies that would apply to a queue with the declaration cfg, and reports whether a cluster
// would keep that queue on several nodes.
func (v *VHost) PoliciesFor(cfg *queue.Config) (by *Effective, replicated bool) {
	by = v.config.Load().effective(cfg.Name, kind(cfg))
	p := v.broker.mirrorPolicyOf(cfg, by.Definition, func(string) mirror.NodeID { return 0 })
	return by, p.Mode != mirror.Single && (p.Mode != mirror.Exactly || p.Count > 1)
}

// conversionError returns the client's error for a result of convertToStream.
func conversionError(q *Queue, err error) error {
	if stream, _, _ := q.Successor(); stream != nil || err == nil {
		return nil
	}
	if _, taken := errors.AsType[ExistsError](err); taken || amqp.CodeOf(err) != 0 {
		return err
	}
	return amqp.Errorf(amqp.ResourceError, "%s was not converted, and is as before: %v", q.Config(), err)
}

// prepare sets o.to for an alteration, and returns the new declaration. The error is for the client.
func (o *queueEdit) prepare(x *Alteration) (next queue.Config, err error) {
	v, q, cfg := o.v, o.queue, o.queue.Config()
	if q.owner != nil {
		return next, amqp.Errorf(amqp.ResourceLocked, "%s is exclusive, and ends with its connection", cfg)
	}
	if q.IsConverting() {
		return next, q.errConverting()
	}
	changes := x.Arguments
	if x.Type != "" {
		if typ, given := changes.Lookup("x-queue-type"); given && typ != any(x.Type) {
			return next, args.Invalid(cfg, "x-queue-type", "it contradicts the type "+x.Type)
		}
		if x.Type != cfg.Type.String() {
			changes = args.With(changes, "x-queue-type", x.Type)
		}
	}
	o.to = o.from
	o.to.Name = cmp.Or(x.Name, o.from.Name)
	o.to.Args, err = args.Alter(cfg, changes)
	if err != nil {
		return next, err
	}
	o.to.Past = o.from.Past.Altered(o.from.Args, o.to.Args)
	if o.to.Name != o.from.Name {
		o.to.Past = o.to.Past.Renamed(v.Table(), o.from.Name, o.to.Name, !x.NoAlias)
	}
	next, err = v.configure(o.to)
	if _, selects := changes.Lookup(args.Selector); err == nil && selects {
		err = args.CheckSelectorAllowed(&next)
	}
	if err == nil && o.to.Partitioned {
		err = args.CheckPartitions(&next)
	}
	if err != nil {
		return next, err
	}
	return next, cmp.Or(
		o.to.Args.CheckArguments(),
		v.broker.requireFeatures(changes),
		o.checkName(),
		o.checkType(next.Type),
		fits(func(c *codec) { c.queueSpec(&o.to) }),
		v.config.Load().checkQueue(next.Name, kind(&next), policy.NewBudget(nameSteps)),
		o.checkRoom(&next),
	)
}

// checkRoom returns an error if the vhost has no memory for the growth of the definition.
func (o *queueEdit) checkRoom(next *queue.Config) error {
	if growth := queueFootprint(next) + o.to.Past.Footprint() - o.queue.entry().Footprint; growth > 0 {
		return o.v.roomFor(growth, "queue")
	}
	return nil
}

// nameMax is the length of a shortstr, in bytes. Spec: 4.2.5.3.
const nameMax = 255

// checkName returns an error if the queue cannot have its new name.
func (o *queueEdit) checkName() error {
	name, t := o.to.Name, o.v.Table()
	invalid := func(why string) error {
		return amqp.Errorf(amqp.PreconditionFailed, "cannot rename %s: %s", o.queue.Config(), why)
	}
	switch {
	case name == o.from.Name:
		return nil
	case len(name) > nameMax:
		return invalid(fmt.Sprintf("a name has at most %d bytes", nameMax))
	case name != amqp.StripName(name):
		return invalid("a name has no line breaks")
	case amqp.IsReservedName(name):
		return invalid("the prefix 'amq.' is reserved")
	case len(o.to.Past.Aliases) > past.AliasesMax:
		return invalid(fmt.Sprintf("it has %d aliases already; delete one with mqctl delete_queue_alias",
			past.AliasesMax))
	case len(o.to.Past.Former) > past.FormerNamesMax:
		return invalid(fmt.Sprintf("it has %d former names already; move its messages to a new queue",
			past.FormerNamesMax))
	}
	if super := t.SuperStreamOf(o.from.Name); super != "" && o.queue.IsStream() {
		return invalid(fmt.Sprintf("clients of the super stream '%s' know their partitions by name", super))
	}
	return checkNamesFree(t, &o.to, o.queue)
}

// checkType returns an error if the queue cannot get a type.
func (o *queueEdit) checkType(to queue.Type) error {
	cfg := o.queue.Config()
	invalid := func(why string) error {
		return amqp.Errorf(amqp.PreconditionFailed, "cannot convert %s to the type %s: %s", cfg, to, why)
	}
	switch {
	case to == cfg.Type:
	case cfg.Type == queue.Stream:
		return invalid("declare a subscription of the stream instead, with x-subscribe")
	case to == queue.Stream:
		if super := o.v.Table().SuperStreamOf(cfg.Name); super != "" {
			return invalid(fmt.Sprintf("it would become a partition of the super stream '%s'", super))
		}
	}
	return nil
}

// mayAlter returns an error unless the user may give q the declaration next. No change lets a user do more with the
// queue's messages than before: a new name may match other permissions, and dead letters leave the queue.
func (a Access) mayAlter(q *Queue, next *queue.Config) error {
	cfg := q.Config()
	now, then := q.Resolved().Settings(), q.resolveAs(next).Settings()
	errs := []error{a.mayLeaveOperatorPolicy(q, next)}
	if next.Name != cfg.Name {
		errs = append(errs, a.check(auth.Configure, auth.Queue, next.Name), a.MayRead(auth.Queue, cfg.Name))
		if a.check(auth.Write, auth.Queue, next.Name) == nil {
			errs = append(errs, a.MayWrite(auth.Queue, cfg.Name))
		}
	}
	if then.DeadLetter {
		errs = append(errs, a.MayRead(auth.Queue, cfg.Name))
		if !now.DeadLetter || now.DLX != then.DLX || now.DLKey != then.DLKey || now.HasDLKey != then.HasDLKey {
			errs = append(errs, a.MayWrite(auth.Exchange, then.DLX),
				a.mayForwardKey(then.DLX, then.DLKey, then.HasDLKey))
		}
	}
	return cmp.Or(append(errs, a.maySubscribe(next.Args))...)
}

// mayLeaveOperatorPolicy returns an error if the operator policy of q would no longer apply, and the user could not
// delete that policy. An operator policy exists to bind the queue's owner.
func (a Access) mayLeaveOperatorPolicy(q *Queue, next *queue.Config) error {
	now, then := q.Effective().Operator, q.vhost.config.Load().effective(next.Name, kind(next)).Operator
	if now == nil || then != nil && then.Name == now.Name || a.isAdministrator() {
		return nil
	}
	return amqp.Errorf(amqp.AccessRefused, "only an administrator may take %s out of the operator policy '%s'",
		q.Config(), now.Name)
}

func (a Access) isAdministrator() bool { return a.User.StillHasTag("administrator") }

// resolveAs returns the effective values that q would have with another declaration.
func (q *Queue) resolveAs(cfg *queue.Config) args.Resolved {
	return args.Resolve(cfg, q.vhost.config.Load().effective(cfg.Name, kind(cfg)).Definition)
}

// sortingPoll is the time between two questions to a queue that sorts its messages.
const sortingPoll = 10 * time.Millisecond

// awaitSorted waits until the leaders of q have applied its declaration, or have failed. The next leader begins with
// the new declaration.
func (q *Queue) awaitSorted(ctx context.Context) {
	parts := slices.Collect(q.Parts)
	for len(parts) > 0 && ctx.Err() == nil {
		if st, _ := parts[0].Stats(); st.Sorting {
			time.Sleep(sortingPoll)
		} else {
			parts = parts[1:]
		}
	}
}
