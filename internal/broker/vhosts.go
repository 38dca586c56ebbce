package broker

import (
	"fmt"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/definitions"
)

// Metadata returns the metadata of v. The caller must not change it.
func (v *VHost) Metadata() definitions.Metadata { return v.config.Load().metadata.Metadata }

// DefaultQueueType returns the type for queues that are declared without one: the vhost's, the node's or "".
func (v *VHost) DefaultQueueType() string { return v.defaultType(v.config.Load()) }

// AddVHost creates a vhost with the predeclared exchanges, and returns when the change is safe. An existing vhost is
// returned unchanged.
func (b *Broker) AddVHost(name string) (*VHost, error) {
	if v, err := b.VHost(name); err == nil {
		return v, nil
	}
	if _, err := b.PutVHost(name, nil, ""); err != nil {
		return nil, err
	}
	return b.VHost(name)
}

// PutVHost creates a vhost, or changes the metadata of an existing one, and returns when the change is safe. user, if
// not "", gets all permissions in a new vhost. If m is nil, a new vhost has empty metadata, and an existing vhost is
// not changed.
func (b *Broker) PutVHost(name string, m *definitions.Metadata, user string) (created bool, err error) {
	created = b.find(name) == nil
	d, err := b.Draft(user, func(d *Draft) error {
		d.Strict = true
		if _, err := d.AddVHost(name); err != nil || m == nil {
			return err
		}
		own := *m
		own.Tags = slices.Clone(m.Tags)
		return d.SetMetadata(name, own)
	})
	if err != nil {
		return false, err
	}
	return created, d.Propose()
}

// addVHost publishes v. The caller holds b.mu, unless b is not in use yet.
func (b *Broker) addVHost(v *VHost) {
	b.vhosts[v.Name] = v
	if v.Name == b.opt.EventVHost {
		b.events.Store(v)
	}
	b.opt.Changed()
}

// VHost returns the vhost called name. The error is for the client.
func (b *Broker) VHost(name string) (*VHost, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if v := b.vhosts[name]; v != nil {
		return v, nil
	}
	return nil, amqp.Errorf(amqp.NotAllowed, "vhost %s not found", name)
}

// VHosts returns all vhosts, sorted by name.
func (b *Broker) VHosts() []*VHost {
	b.mu.RLock()
	defer b.mu.RUnlock()
	out := make([]*VHost, 0, len(b.vhosts))
	for _, name := range slices.Sorted(maps.Keys(b.vhosts)) {
		out = append(out, b.vhosts[name])
	}
	return out
}

// A ProtectedError is the error for deleting a protected vhost. Its value is the vhost's name.
type ProtectedError string

func (e ProtectedError) Error() string {
	return fmt.Sprintf("Refusing to delete virtual host '%s' because it is protected from deletion", string(e))
}

// DeleteVHost deletes a vhost with its queues, messages and permissions, and closes its connections. It reports whether
// the vhost existed, and returns when the change is safe. The error is a ProtectedError if the vhost is protected.
func (b *Broker) DeleteVHost(name string) (found bool, err error) {
	if _, err := b.VHost(name); err != nil {
		return false, nil
	}
	o, err := propose(b, &deleteVHost{name: name}, nil)
	return o.found, err
}

// deleteVHost is the change that deletes a vhost, if it exists.
type deleteVHost struct {
	name  string
	found bool
}

func (o *deleteVHost) code(c *codec) { c.String(&o.name) }

func (o *deleteVHost) do(b *Broker, env changeEnv) error {
	var v *VHost
	err := b.Users().Update(func(d *auth.Draft) error {
		d.DeleteVhost(o.name)
		v, _ = b.VHost(o.name)
		if v == nil {
			return nil
		}
		if v.Metadata().Protected {
			return ProtectedError(o.name)
		}
		b.mu.Lock()
		delete(b.vhosts, o.name)
		b.mu.Unlock()
		b.events.CompareAndSwap(v, nil)
		return nil
	})
	if v == nil || err != nil {
		return err
	}
	o.found = true
	b.quotas.LimitsChanged()
	b.Clients.Close(fmt.Sprintf("vhost '%s' is deleted", o.name), func(c connection.Client) bool {
		return c.VHost() == o.name
	})
	b.opt.Changed()
	v.dropUnlogged(sideEffectOwner(env.by))
	for _, q := range b.queuesWhere(func(q *Queue) bool { return q.vhost == v }) {
		env.unplace(q)
	}
	if b.serving {
		// A single node does not register its queues, so the loop above has found none.
		v.eachQueue(env.unplace)
		v.eachSystemQueue(env.unplace)
		v.end(env)
	} else { // a queue may have to wait for other nodes
		b.logState.background(func() { v.end(env) })
	}
	return nil
}

// end deletes the queues of a deleted vhost.
func (v *VHost) end(env changeEnv) {
	for q := range v.Table().Queues() {
		q := QueueOf(q)
		for part := range q.Parts {
			part.Remove()
		}
		if c := q.conversion.Load(); c != nil {
			c.stream.Remove()
		}
		v.emitQueueDeleted(q.Config(), sideEffectOwner(env.by))
	}
	v.eachSystemQueue(func(q *Queue) { q.Remove() })
	for x := range v.Table().Exchanges() {
		v.history.Forget([]string{x.Name})
		v.emitExchangesDeleted([]string{x.Name}, sideEffectOwner(env.by))
	}
}
