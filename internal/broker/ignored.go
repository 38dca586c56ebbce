package broker

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/definitions/ignored"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/queue"
)

// This file warns of arguments and keys that promise safety, security or a limit, and have no effect. The node that has
// proposed a definition warns, and every node warns at startup.

// warnOfIgnored warns of the definitions in a change that this node has proposed.
func (b *Broker) warnOfIgnored(o change) {
	switch o := o.(type) {
	case *newQueue:
		o.v.warnOfArguments(ignored.Queue, o.cfg.Args, "queue", o.cfg.Name)
		o.v.warnOfMisspellings(&o.cfg)
	case *alterQueue:
		o.v.warnOfArguments(ignored.Queue, o.to.Args, "queue", o.to.Name)
	case *newSuperStream:
		o.v.warnOfArguments(ignored.Queue, o.spec.Args, "exchange", o.spec.Name)
	case *newExchange:
		o.v.warnOfExchange(&o.spec)
	case *bind:
		o.v.warnOfArguments(ignored.Binding, o.binding.Args, "exchange", o.binding.Source)
	case *setParameter:
		o.v.warnOfParameter(o.r)
	case *importRestore:
		b.warnOfIgnored(&o.importSnapshot)
	case *importSnapshot:
		b.warnOfImport(&o.snapshot)
	}
}

func (b *Broker) warnOfImport(x *snapshot) {
	in := func(vhost string, warn func(*VHost)) {
		if v := b.find(vhost); v != nil { // else it was deleted meanwhile
			warn(v)
		}
	}
	for _, r := range x.parameters {
		in(r.VHost, func(v *VHost) { v.warnOfParameter(r) })
	}
	for _, e := range x.exchanges {
		in(e.vhost, func(v *VHost) { v.warnOfExchange(&e.spec) })
	}
	for _, q := range x.queues {
		in(q.vhost, func(v *VHost) { v.warnOfArguments(ignored.Queue, q.spec.Args, "queue", q.spec.Name) })
	}
	for _, e := range x.bindings {
		in(e.vhost, func(v *VHost) { v.warnOfArguments(ignored.Binding, e.binding.Args, "exchange", e.binding.Source) })
	}
}

// warnOfStored warns of v's definitions at a start. It leaves out bindings, of which there may be millions.
func (v *VHost) warnOfStored() {
	for _, r := range v.config.Load().records() {
		v.warnOfParameter(r)
	}
	for x := range v.Table().Exchanges() {
		v.warnOfExchange(&x.Spec)
	}
	for q := range v.Table().Queues() {
		v.warnOfArguments(ignored.Queue, QueueOf(q).Config().Args, "queue", q.Name)
	}
}

// warnOfArguments warns of the arguments of an object, which the log line calls kind=name.
func (v *VHost) warnOfArguments(place ignored.Place, table amqp.Table, kind, name string) {
	if len(table) > 0 {
		v.warnOfKeys(ignored.Warnings(ignored.Object{Place: place, Lookup: table.Lookup}), kind, name)
	}
}

// warnOfMisspellings is for new queues only, because comparing the names of all queues' arguments would delay a start.
func (v *VHost) warnOfMisspellings(cfg *queue.Config) {
	for _, m := range args.Misspellings(cfg.Args) {
		alone := ignored.Object{Place: ignored.Queue, Lookup: ignored.In(map[string]any{m.Name: nil})}
		if len(ignored.Warnings(alone)) == 0 { // else the argument has had its warning
			v.warnLimited("unknown queue argument has no effect; did you mean "+m.Meant+"?",
				"queue", cfg.Name, "argument", m.Name)
		}
	}
}

func (v *VHost) warnOfExchange(s *exchange.Spec) {
	if len(s.Args) > 0 {
		o := ignored.Object{Place: ignored.Exchange, Lookup: s.Args.Lookup, Type: s.Type, Durable: s.Durable}
		v.warnOfKeys(ignored.Warnings(o), "exchange", s.Name)
	}
}

func (v *VHost) warnOfParameter(r parameterRecord) {
	switch r.Component {
	case parameter.Limits, parameter.Trace:
	case parameter.Policy, parameter.OperatorPolicy:
		if p := (*v.config.Load().set(r.Component)).Named(r.Name); p != nil {
			v.warnOfKeys(ignored.Warnings(keysOf(p)), r.Component, r.Name)
		}
	default:
		stored, _ := term.Parse([]byte(r.Value)) // it is valid
		value, _ := parameter.CutAuthor(stored)
		v.warnOfKeys(ignored.LinkWarnings(value), r.Component, r.Name)
	}
}

func keysOf(p *policy.Policy) ignored.Object {
	return ignored.Object{Place: ignored.Policy, Lookup: ignored.In(p.Definition), Type: p.ApplyTo}
}

func (v *VHost) warnOfKeys(warnings []ignored.Warning, kind, name string) {
	for _, w := range warnings {
		v.warnLimited(w.What(), kind, name, "reason", w.Why)
	}
}
