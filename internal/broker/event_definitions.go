package broker

import (
	"log/slog"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/queue"
)

// Events about the objects of a vhost, in RabbitMQ's format. Where RabbitMQ uses an Erlang process identifier, the
// events contain the name of the connection or channel, which is also unique during its lifetime.

// InternalUser is the name of the user for actions of the broker itself.
const InternalUser = "rmq-internal"

// actor is an Owner for a user without a connection. It owns nothing.
type actor string

// User returns the user's name, like Client.User.
func (a actor) User() string { return string(a) }

func performedBy(o Owner) amqp.Field {
	name := InternalUser
	if u, ok := o.(interface{ User() string }); ok {
		name = u.User()
	}
	return amqp.Field{Name: "user_who_performed_action", Value: name}
}

// eventArguments formats a table as in RabbitMQ's events: each field as an Erlang term.
func eventArguments(t amqp.Table) amqp.Array {
	out := make(amqp.Array, len(t))
	for i := range t {
		s := term.Erlang(t[i : i+1])
		out[i] = s[1 : len(s)-1]
	}
	return out
}

func (v *VHost) emitQueueCreated(cfg *queue.Config, o Owner) {
	if isRemote(o) {
		return
	}
	v.Audit(o, cfg.Durable && !cfg.AutoDelete, "queue.created", cfg.Name)
	v.broker.Event("queue.created", func() amqp.Table {
		owner := ""
		if c, ok := o.(Client); ok && cfg.Exclusive {
			owner = c.Name()
		}
		return amqp.Table{
			{Name: "name", Value: cfg.Name},
			{Name: "vhost", Value: v.Name},
			{Name: "durable", Value: cfg.Durable},
			{Name: "auto_delete", Value: cfg.AutoDelete},
			{Name: "exclusive", Value: cfg.Exclusive},
			{Name: "owner_pid", Value: owner},
			eventType(cfg),
			{Name: "arguments", Value: eventArguments(cfg.Args)},
			performedBy(o),
		}
	})
}

// emitQueueAltered publishes Warren's own event for a changed queue. oldName is its name before the change.
func (v *VHost) emitQueueAltered(oldName string, cfg *queue.Config, o Owner) {
	if isRemote(o) {
		return
	}
	v.broker.Event("queue.altered", func() amqp.Table {
		return amqp.Table{
			{Name: "name", Value: cfg.Name},
			{Name: "old_name", Value: oldName},
			{Name: "vhost", Value: v.Name},
			eventType(cfg),
			{Name: "arguments", Value: eventArguments(cfg.Args)},
			performedBy(o),
		}
	})
}

func (v *VHost) emitExchangeCreated(x *exchange.Exchange, o Owner) {
	if isRemote(o) {
		return
	}
	v.Audit(o, x.Durable && !x.AutoDelete, "exchange.created", x.Name)
	v.broker.Event("exchange.created", func() amqp.Table {
		policy := ""
		if p := v.EffectiveExchange(x.Name).User; p != nil {
			policy = p.Name
		}
		return amqp.Table{
			{Name: "name", Value: x.Name},
			{Name: "vhost", Value: v.Name},
			{Name: "type", Value: x.Type},
			{Name: "durable", Value: x.Durable},
			{Name: "auto_delete", Value: x.AutoDelete},
			{Name: "internal", Value: x.Internal},
			{Name: "policy", Value: policy},
			{Name: "arguments", Value: eventArguments(x.Args)},
			performedBy(o),
		}
	})
}

// eventType returns a queue's type as the name of RabbitMQ's module for it.
func eventType(cfg *queue.Config) amqp.Field {
	return amqp.Field{Name: "type", Value: cfg.Type.Module()}
}

func (v *VHost) emitQueueDeleted(cfg *queue.Config, o Owner) {
	if isRemote(o) {
		return
	}
	v.Audit(o, cfg.Durable && !cfg.AutoDelete, "queue.deleted", cfg.Name)
	v.broker.Event("queue.deleted", func() amqp.Table {
		return amqp.Table{
			{Name: "name", Value: cfg.Name}, {Name: "vhost", Value: v.Name}, eventType(cfg), performedBy(o),
		}
	})
}

func (v *VHost) emitExchangesDeleted(names []string, o Owner) {
	if isRemote(o) {
		return
	}
	for _, name := range names {
		v.Audit(o, true, "exchange.deleted", name)
		v.broker.Event("exchange.deleted", func() amqp.Table {
			return amqp.Table{{Name: "name", Value: name}, {Name: "vhost", Value: v.Name}, performedBy(o)}
		})
	}
}

func (v *VHost) emitBindings(event string, bindings []exchange.Binding, o Owner) {
	if isRemote(o) {
		return
	}
	for i := range bindings {
		b := &bindings[i]
		if v.broker.audits(slog.LevelDebug) {
			v.Audit(o, false, event, b.Source+" -> "+b.Destination+", key "+b.Key)
		}
		v.broker.Event(event, func() amqp.Table {
			kind := "queue"
			if b.ToExchange {
				kind = "exchange"
			}
			return amqp.Table{
				{Name: "source_name", Value: b.Source},
				{Name: "source_kind", Value: "exchange"},
				{Name: "destination_name", Value: b.Destination},
				{Name: "destination_kind", Value: kind},
				{Name: "routing_key", Value: b.Key},
				{Name: "vhost", Value: v.Name},
				{Name: "arguments", Value: eventArguments(b.Args)},
				performedBy(o),
			}
		})
	}
}

// emitPolicy publishes an event about a change of the policies that apply to q. As in RabbitMQ, the event contains the
// user policy, or else the operator policy.
func (v *VHost) emitPolicy(q *Queue, now *Effective) {
	event, p := "queue.policy.updated", now.User
	if p == nil {
		p = now.Operator
	}
	if p == nil {
		event = "queue.policy.cleared"
	}
	v.broker.Event(event, func() amqp.Table {
		cfg := q.Config()
		t := amqp.Table{
			{Name: "name", Value: cfg.Name}, {Name: "vhost", Value: v.Name}, eventType(cfg), performedBy(nil),
		}
		if p == nil {
			return t
		}
		definition, _ := term.Table(now.Definition) // cannot fail: a policy does not contain null
		return append(t, amqp.Table{
			{Name: "pattern", Value: p.Pattern},
			{Name: "apply-to", Value: p.ApplyTo},
			{Name: "priority", Value: p.Priority},
			{Name: "definition", Value: definition},
		}...)
	})
}
