// Package event has the format of the events in amq.rabbitmq.event, which is RabbitMQ's. Where RabbitMQ uses an Erlang
// process identifier, an event has the name of the connection or channel, which is also unique during its lifetime.
package event

import (
	"cmp"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/queue"
)

// An Emitter publishes the events of a node. Its methods do not block, and may be called while a change is applied, so
// that events are in the order of the changes.
type Emitter struct {
	Node    string
	Wanted  func() bool // reports whether the exchange for events has any bindings
	Publish func(routingKey string, p *amqp.Properties)
}

// Emit publishes an event, if it is wanted. Only then is fields called, for the headers, each of which is abridged.
func (e *Emitter) Emit(name string, fields func() amqp.Table) {
	if !e.Wanted() {
		return
	}
	now, headers := time.Now(), fields()
	for i := range headers {
		headers[i].Value = connection.AbridgeValue(headers[i].Value)
	}
	e.Publish(name, &amqp.Properties{
		Flags:        amqp.FlagHeaders | amqp.FlagDeliveryMode | amqp.FlagTimestamp,
		Headers:      append(headers, amqp.Field{Name: "timestamp_in_ms", Value: now.UnixMilli()}),
		DeliveryMode: 2,
		Timestamp:    amqp.Timestamp(now.Unix()),
	})
}

// UserOf returns the result of by's method User, or else InternalUser.
func UserOf(by any) string {
	if u, ok := by.(interface{ User() string }); ok {
		return u.User()
	}
	return InternalUser
}

func performedBy(by any) amqp.Field {
	return amqp.Field{Name: "user_who_performed_action", Value: UserOf(by)}
}

// InternalUser is the name of the user for actions of the broker itself.
const InternalUser = "rmq-internal"

// arguments formats a table as in RabbitMQ's events: each field as an Erlang term.
func arguments(t amqp.Table) amqp.Array {
	out := make(amqp.Array, len(t))
	for i := range t {
		s := term.Erlang(t[i : i+1])
		out[i] = s[1 : len(s)-1]
	}
	return out
}

// queueType returns a queue's type as the name of RabbitMQ's module for it.
func queueType(cfg *queue.Config) amqp.Field {
	return amqp.Field{Name: "type", Value: cfg.Type.Module()}
}

// QueueCreated publishes the event for a new queue. by is as for UserOf, here and below.
func (e *Emitter) QueueCreated(cfg *queue.Config, by any) {
	e.Emit("queue.created", func() amqp.Table {
		owner := ""
		if c, ok := by.(connection.Client); ok && cfg.Exclusive {
			owner = c.Name()
		}
		return amqp.Table{
			{Name: "name", Value: cfg.Name},
			{Name: "vhost", Value: cfg.VHost},
			{Name: "durable", Value: cfg.Durable},
			{Name: "auto_delete", Value: cfg.AutoDelete},
			{Name: "exclusive", Value: cfg.Exclusive},
			{Name: "owner_pid", Value: owner},
			queueType(cfg),
			{Name: "arguments", Value: arguments(cfg.Args)},
			performedBy(by),
		}
	})
}

// QueueAltered publishes Warren's own event for a changed queue. oldName is its name before the change.
func (e *Emitter) QueueAltered(oldName string, cfg *queue.Config, by any) {
	e.Emit("queue.altered", func() amqp.Table {
		return amqp.Table{
			{Name: "name", Value: cfg.Name},
			{Name: "old_name", Value: oldName},
			{Name: "vhost", Value: cfg.VHost},
			queueType(cfg),
			{Name: "arguments", Value: arguments(cfg.Args)},
			performedBy(by),
		}
	})
}

// QueueDeleted publishes the event for a deleted queue.
func (e *Emitter) QueueDeleted(cfg *queue.Config, by any) {
	e.Emit("queue.deleted", func() amqp.Table {
		return amqp.Table{
			{Name: "name", Value: cfg.Name}, {Name: "vhost", Value: cfg.VHost}, queueType(cfg), performedBy(by),
		}
	})
}

// ExchangeCreated publishes the event for a new exchange. p is its policy, or nil.
func (e *Emitter) ExchangeCreated(vhost string, x *exchange.Spec, p *policy.Policy, by any) {
	e.Emit("exchange.created", func() amqp.Table {
		policy := ""
		if p != nil {
			policy = p.Name
		}
		return amqp.Table{
			{Name: "name", Value: x.Name},
			{Name: "vhost", Value: vhost},
			{Name: "type", Value: x.Type},
			{Name: "durable", Value: x.Durable},
			{Name: "auto_delete", Value: x.AutoDelete},
			{Name: "internal", Value: x.Internal},
			{Name: "policy", Value: policy},
			{Name: "arguments", Value: arguments(x.Args)},
			performedBy(by),
		}
	})
}

// ExchangeDeleted publishes the event for a deleted exchange.
func (e *Emitter) ExchangeDeleted(vhost, name string, by any) {
	e.Emit("exchange.deleted", func() amqp.Table {
		return amqp.Table{{Name: "name", Value: name}, {Name: "vhost", Value: vhost}, performedBy(by)}
	})
}

// Binding publishes an event, binding.created or binding.deleted.
func (e *Emitter) Binding(event, vhost string, b *exchange.Binding, by any) {
	e.Emit(event, func() amqp.Table {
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
			{Name: "vhost", Value: vhost},
			{Name: "arguments", Value: arguments(b.Args)},
			performedBy(by),
		}
	})
}

// QueuePolicy publishes an event about a change of the policies that apply to a queue. As in RabbitMQ, the event
// contains the user policy, or else the operator policy.
func (e *Emitter) QueuePolicy(cfg *queue.Config, user, operator *policy.Policy, merged map[string]any) {
	event, p := "queue.policy.updated", cmp.Or(user, operator)
	if p == nil {
		event = "queue.policy.cleared"
	}
	e.Emit(event, func() amqp.Table {
		t := amqp.Table{
			{Name: "name", Value: cfg.Name}, {Name: "vhost", Value: cfg.VHost}, queueType(cfg), performedBy(nil),
		}
		if p == nil {
			return t
		}
		definition, _ := term.Table(merged) // cannot fail: a policy does not contain null
		return append(t, amqp.Table{
			{Name: "pattern", Value: p.Pattern},
			{Name: "apply-to", Value: p.ApplyTo},
			{Name: "priority", Value: p.Priority},
			{Name: "definition", Value: definition},
		}...)
	})
}
