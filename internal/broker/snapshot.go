package broker

import (
	"fmt"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/mirror"
)

// A snapshot is a set of definitions as one value: the new definitions of an import, or all that a broker has.
type snapshot struct {
	next       uint64 // queue numbers below next are taken
	users      []auth.Entry
	vhosts     []vhostRecord
	globals    []globalRecord
	parameters []parameterRecord
	exchanges  []exchangeItem
	queues     []queueItem
	bindings   []bindingItem
}

type exchangeItem struct {
	vhost      string
	spec       exchange.Spec
	number     uint64 // of its queue; 0: assigned if necessary
	unmirrored bool   // see codec.exchange
}

type queueItem struct {
	vhost  string
	spec   QueueSpec
	number uint64 // 0: assigned if necessary
	owner  remoteOwner

	partitions []uint64 // the numbers of the partitions; nil if number is 0
}

// numbers returns how many numbers the queue and its partitions take.
func (r *queueItem) numbers() int { return 1 + r.spec.partitionCount() }

type bindingItem struct {
	vhost   string
	binding exchange.Binding
}

// add calls f with x, unless x is nil.
func (x *snapshot) add(f func(*snapshot)) {
	if x != nil {
		f(x)
	}
}

func (x *snapshot) empty() bool {
	return len(x.users)+len(x.vhosts)+len(x.globals)+len(x.parameters)+
		len(x.exchanges)+len(x.queues)+len(x.bindings) == 0
}

// contents adds the definitions that belong to vhosts to their staged versions, which in returns.
func (x *snapshot) contents(in func(vhost string) (*stagedVHost, error)) error {
	into := func(vhost, what, name string, f func(*stagedVHost) error) error {
		d, err := in(vhost)
		if err != nil {
			return fmt.Errorf("%s '%s': %w", what, name, err)
		}
		if err := f(d); err != nil {
			return fmt.Errorf("%s '%s' of vhost '%s': %w", what, name, vhost, err)
		}
		return nil
	}
	for _, r := range x.parameters {
		if err := into(r.VHost, r.Component, r.Name, func(d *stagedVHost) error { return d.parameter(r) }); err != nil {
			return err
		}
	}
	for i := range x.exchanges {
		r := &x.exchanges[i]
		err := into(r.vhost, "exchange", r.spec.Name, func(d *stagedVHost) error {
			number := r.number
			if number == 0 && !d.restored {
				number = d.v.numberFor(&r.spec, d.env, r.unmirrored)
			}
			return d.exchange(r.spec, number)
		})
		if err != nil {
			return err
		}
	}
	for i := range x.queues {
		r := &x.queues[i]
		err := into(r.vhost, "queue", r.spec.Name, func(d *stagedVHost) error {
			number := r.number
			if number == 0 && !d.restored {
				number = d.v.broker.nextNumber()
			}
			var owner Owner
			if r.spec.Exclusive {
				owner = r.owner
			}
			return d.queue(r.spec, number, r.partitions, owner)
		})
		if err != nil {
			return err
		}
	}
	return x.bind(in)
}

// bind is contents for the bindings.
func (x *snapshot) bind(in func(vhost string) (*stagedVHost, error)) error {
	for rest := x.bindings; len(rest) > 0; {
		vhost := rest[0].vhost
		var list []exchange.Binding
		for i := 0; i < len(rest) && i < bindingBatchSize && rest[i].vhost == vhost; i++ {
			list = append(list, rest[i].binding)
		}
		d, err := in(vhost)
		if err != nil {
			return fmt.Errorf("binding to '%s': %w", list[0].Destination, err)
		}
		for i := range list {
			// A built-in exchange stays while it has bindings, even if the settings disable the exchange. Single nodes
			// of earlier versions did not store built-in exchanges, even if such an exchange was the destination of a
			// binding.
			for j, name := range [...]string{list[i].Source, list[i].Destination} {
				if s, ok := builtinExchange(name); ok && d.restored && (j == 0 || list[i].ToExchange) {
					if err := d.exchange(s, 0); err != nil {
						return err
					}
				}
			}
		}
		rest = rest[len(list):]
		if d.restored {
			list = d.restorePins(list)
		}
		if at, err := d.bind(list); err != nil {
			return fmt.Errorf("binding to '%s' of vhost '%s': %w", list[at].Destination, vhost, err)
		}
	}
	return nil
}

func (x *snapshot) code(c *codec) {
	c.Number(&x.next)
	fields.List(c, &x.users, (*codec).entry)
	fields.List(c, &x.vhosts, func(c *codec, r *vhostRecord) { r.code(c) })
	fields.List(c, &x.globals, func(c *codec, r *globalRecord) { r.code(c) })
	fields.List(c, &x.parameters, func(c *codec, r *parameterRecord) {
		c.String(&r.VHost)
		c.parameter(r)
	})
	fields.List(c, &x.exchanges, func(c *codec, r *exchangeItem) {
		c.String(&r.vhost)
		c.exchange(&r.spec, &r.unmirrored)
		if !r.unmirrored {
			c.Number(&r.number)
		}
		if delays(&r.spec) {
			c.Number(new(uint64)) // the log of an early build; a start quarantines what is left in it
		}
	})
	fields.List(c, &x.queues, func(c *codec, r *queueItem) {
		c.Repeated(&r.vhost)
		c.queueSpec(&r.spec)
		c.Number(&r.number)
		if r.spec.Partitioned {
			fields.List(c, &r.partitions, (*codec).Number)
			c.Bad = c.Bad || r.number != 0 && len(r.partitions) != r.spec.partitionCount()
		}
		if r.spec.Exclusive {
			node := uint64(r.owner.node)
			c.Number(&node)
			r.owner.node = mirror.NodeID(node)
			c.String(&r.owner.name)
		}
	})
	fields.List(c, &x.bindings, func(c *codec, r *bindingItem) {
		c.Repeated(&r.vhost)
		c.binding(&r.binding)
	})
}

// importSnapshot is the change that merges a snapshot into the definitions, completely or not at all. Vhosts,
// parameters and users replace those of the same name; existing exchanges and queues stay as they are.
type importSnapshot struct{ snapshot }

func (o *importSnapshot) do(b *Broker, env changeEnv) error {
	m := &importer{b: b, env: env}
	b.logState.next.Store(max(b.logState.next.Load(), o.next))
	return m.apply(func(m *importer) error {
		for _, r := range o.vhosts {
			d, err := m.vhost(r.Name)
			if err != nil {
				d = m.stage(newVHost(b, r))
				d.isNew = true
			}
			d.restored = o.next > 0 // in the logs of earlier versions: the definitions that the founder had before
			d.setMetadata(r)
		}
		for _, e := range o.users {
			if vhost, ok := auth.RequiredVhost(e); ok {
				if _, err := m.vhost(vhost); err != nil {
					return err
				}
			}
			if err := m.users.Set(e); err != nil {
				return err
			}
		}
		for _, r := range o.globals {
			if err := m.setGlobal(r); err != nil {
				return err
			}
		}
		return o.contents(m.vhost)
	})
}
