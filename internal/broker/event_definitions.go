package broker

import (
	"log/slog"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/queue"
)

// This file reports changes of a vhost's objects to the audit log and as events. The client's node does that.

// actor is an Owner for a user without a connection. It owns nothing.
type actor string

// User returns the user's name, like Client.User.
func (a actor) User() string { return string(a) }

func (v *VHost) emitQueueCreated(cfg *queue.Config, o Owner) {
	if isRemote(o) {
		return
	}
	v.Audit(o, cfg.Durable && !cfg.AutoDelete, "queue.created", cfg.Name)
	v.broker.Events.QueueCreated(cfg, o)
}

func (v *VHost) emitQueueAltered(oldName string, cfg *queue.Config, o Owner) {
	if isRemote(o) {
		return
	}
	v.broker.Events.QueueAltered(oldName, cfg, o)
}

func (v *VHost) emitExchangeCreated(x *exchange.Exchange, o Owner) {
	if isRemote(o) {
		return
	}
	v.Audit(o, x.Durable && !x.AutoDelete, "exchange.created", x.Name)
	if v.broker.HasEventBindings() {
		v.broker.Events.ExchangeCreated(v.Name, &x.Spec, v.EffectiveExchange(x.Name).User, o)
	}
}

func (v *VHost) emitQueueDeleted(cfg *queue.Config, o Owner) {
	if isRemote(o) {
		return
	}
	v.Audit(o, cfg.Durable && !cfg.AutoDelete, "queue.deleted", cfg.Name)
	v.broker.Events.QueueDeleted(cfg, o)
}

func (v *VHost) emitExchangesDeleted(names []string, o Owner) {
	if isRemote(o) {
		return
	}
	for _, name := range names {
		v.Audit(o, true, "exchange.deleted", name)
		v.broker.Events.ExchangeDeleted(v.Name, name, o)
	}
}

func (v *VHost) emitBindings(name string, bindings []exchange.Binding, o Owner) {
	if isRemote(o) {
		return
	}
	for i := range bindings {
		b := &bindings[i]
		if v.broker.audits(slog.LevelDebug) {
			v.Audit(o, false, name, b.Source+" -> "+b.Destination+", key "+b.Key)
		}
		v.broker.Events.Binding(name, v.Name, b, o)
	}
}

var _ interface{ User() string } = actor("") // see event.UserOf
