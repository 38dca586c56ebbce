package broker

import (
	"log/slog"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/admission"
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
	v.audit(o, admission.DeclareQueue, cfg.Durable && !cfg.AutoDelete, cfg.Name)
	v.broker.Events.QueueCreated(cfg, o)
}

func (v *VHost) emitQueueAltered(oldName string, cfg *queue.Config, o Owner) {
	if isRemote(o) {
		return
	}
	v.audit(o, admission.AlterQueue, cfg.Durable && !cfg.AutoDelete, oldName)
	v.broker.Events.QueueAltered(oldName, cfg, o)
}

func (v *VHost) emitExchangeCreated(x *exchange.Exchange, o Owner) {
	if isRemote(o) {
		return
	}
	v.audit(o, admission.DeclareExchange, x.Durable && !x.AutoDelete, x.Name)
	if v.broker.HasEventBindings() {
		v.broker.Events.ExchangeCreated(v.Name, &x.Spec, v.EffectiveExchange(x.Name).User, o)
	}
}

func (v *VHost) emitQueueDeleted(cfg *queue.Config, o Owner) {
	if isRemote(o) {
		return
	}
	v.audit(o, admission.DeleteQueue, cfg.Durable && !cfg.AutoDelete, cfg.Name)
	v.broker.Events.QueueDeleted(cfg, o)
}

func (v *VHost) emitExchangesDeleted(names []string, o Owner) {
	if isRemote(o) {
		return
	}
	for _, name := range names {
		v.audit(o, admission.DeleteExchange, true, name)
		v.broker.Events.ExchangeDeleted(v.Name, name, o)
	}
}

func (v *VHost) emitBindings(e admission.Effect, bindings []exchange.Binding, o Owner) {
	if isRemote(o) {
		return
	}
	for i := range bindings {
		b := &bindings[i]
		if v.broker.audits(slog.LevelDebug) {
			v.audit(o, e, false, b.Source+" -> "+b.Destination+", key "+b.Key)
		}
		v.broker.Events.Binding(e.Rule().Name, v.Name, b, o)
	}
}

var _ interface{ User() string } = actor("") // see event.UserOf
