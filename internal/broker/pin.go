package broker

import (
	"maps"
	"slices"
	"strconv"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/mirror"
)

// The log deletes an auto-delete exchange with its last binding, and cannot see unlogged bindings. So a node pins the
// exchange in the log before its first such binding, and unpins it after its last. VHost.pinning is held for both.

// pinExchange is the change that sets or clears the proposing node's pin of an exchange.
type pinExchange struct {
	v    *VHost
	name string
	on   bool
}

func (o *pinExchange) code(c *codec) {
	c.vhost(&o.v)
	c.String(&o.name)
	c.Flags(&o.on)
}

func (o *pinExchange) do(_ *Broker, env changeEnv) error {
	if t := o.v.logged(); !o.on {
		o.v.unpin(env, o.name)
	} else if x, ok := t.Exchange(o.name); ok && x.AutoDelete {
		o.v.setTable(t.Pin(o.name, uint32(env.node)))
	}
	return nil
}

// unpin clears the pin of env.node.
func (v *VHost) unpin(env changeEnv, name string) {
	next, removed, gone := v.logged().Unpin(name, uint32(env.node))
	v.replace(env, next, gone)
	v.emitBindings(admission.Unbind, removed, sideEffectOwner(env.by))
	v.emitExchangesDeleted(gone, sideEffectOwner(env.by))
}

// unpinAll clears all pins of env.node, whose process counts as ended.
func (b *Broker) unpinAll(env changeEnv) {
	for _, v := range b.VHosts() {
		var names []string
		for x := range v.Table().Exchanges() {
			if isPinned(x, env.node) {
				names = append(names, x.Name)
			}
		}
		slices.Sort(names)
		for _, name := range names {
			v.unpin(env, name)
		}
	}
}

// pinBinding returns the form of a pin in a snapshot: a binding to the queue without a name.
func pinBinding(source string, node uint32) exchange.Binding {
	return exchange.Binding{Source: source, Key: strconv.FormatUint(uint64(node), 10)}
}

// restorePins takes the results of pinBinding out of a snapshot's list, and applies them to d.
func (d *stagedVHost) restorePins(list []exchange.Binding) []exchange.Binding {
	return slices.DeleteFunc(list, func(b exchange.Binding) bool {
		node, err := strconv.ParseUint(b.Key, 10, 32)
		if b.Destination != "" || err != nil {
			return false
		}
		d.table = d.table.Pin(b.Source, uint32(node))
		return true
	})
}

func isPinned(x *exchange.Exchange, by mirror.NodeID) bool {
	return slices.Contains(x.Pins(), uint32(by))
}

func (b *Broker) hasPinned(x *exchange.Exchange) bool { return isPinned(x, b.opt.Cluster.Self()) }

// pin pins the source of a binding for this node, unless it is pinned. The error is for the client.
func (v *VHost) pin(binding *exchange.Binding) error {
	b := v.broker
	if x, ok := v.Table().Exchange(binding.Source); !ok || b.hasPinned(x) {
		return nil
	}
	if _, _, err := v.Table().Bind(*binding); err != nil { // the end of a needless pin would delete the exchange
		return err
	}
	_, err := propose(b, &pinExchange{v, binding.Source, true}, nil)
	if err != nil { // it may be committed all the same
		b.RetryLater(func() error { return v.unpinIfUnused(binding.Source) })
	}
	return err
}

// mayUnpin notes that bindings of this node's queues are gone, so that their pins are cleared in the background. The
// caller holds Broker.applying. If it can wait, it calls takeUnpins before it unlocks, and unpinUnused afterwards.
func (v *VHost) mayUnpin(removed []exchange.Binding) {
	b := v.broker
	for i := range removed {
		if x, ok := v.Table().Exchange(removed[i].Source); ok && b.hasPinned(x) {
			if len(b.toUnpin) == 0 {
				b.RetryLater(func() error {
					b.applying.Lock()
					noted := b.takeUnpins(nil)
					b.applying.Unlock()
					b.unpinUnused(noted)
					return nil
				})
			}
			container.Put(&b.toUnpin, reservation{v, x.Name, true}, true)
		}
	}
}

// takeUnpins moves the notes of mayUnpin to the end of list. The caller holds b.applying.
func (b *Broker) takeUnpins(list []reservation) []reservation {
	list, b.toUnpin = slices.AppendSeq(list, maps.Keys(b.toUnpin)), nil
	return list
}

// unpinUnused clears the pins of exchanges, if they are not needed. Without a quorum that happens later.
func (b *Broker) unpinUnused(exchanges []reservation) {
	for _, x := range exchanges {
		if try := func() error { return x.vhost.unpinIfUnused(x.name) }; b.cutOff() || try() != nil {
			b.RetryLater(try)
		}
	}
}

func (v *VHost) unpinIfUnused(name string) error {
	v.pinning.Lock()
	defer v.pinning.Unlock()
	for binding := range v.Table().BindingsFrom(name) {
		if !binding.ToExchange && v.ownQueue(binding.Destination) != nil {
			return nil
		}
	}
	if v.broker.find(v.Name) != v {
		return nil
	}
	_, err := propose(v.broker, &pinExchange{v, name, false}, nil)
	return err
}
