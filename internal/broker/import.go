package broker

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// An importer stages the vhosts of an import: for a Draft, or to apply a change.
type importer struct {
	b      *Broker
	users  *auth.Draft
	staged map[string]*stagedVHost // of the vhosts involved
	global map[string]any          // nil if unchanged
	env    changeEnv
	plan   *snapshot // collects the new definitions; nil: the importer applies a committed plan
}

// apply calls f to stage vhosts, and publishes either all staged vhosts or none.
func (m *importer) apply(f func(*importer) error) error {
	b := m.b
	m.staged = make(map[string]*stagedVHost)
	err := b.Users().Update(func(users *auth.Draft) error {
		m.users = users
		err := f(m)
		if err == nil {
			m.publish()
		}
		for _, d := range m.staged {
			if err != nil {
				d.discard()
			} else {
				d.publish(m.env.by)
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	b.quotas.LimitsChanged()
	b.rightsChanged(m.users.Entries())
	for _, d := range m.staged {
		if r := d.v.config.Load(); r != d.v.appliedConfig {
			d.v.applyPolicies(r.matcher(nil).queues(d.v.Table()), m.env.by)
		}
	}
	m.place()
	return nil
}

// place assigns the new and changed queues to the nodes of the cluster.
func (m *importer) place() {
	for _, name := range slices.Sorted(maps.Keys(m.staged)) {
		d := m.staged[name]
		place := m.env.placeNew
		if d.restored {
			place = m.env.adopt
		}
		for _, name := range d.exchanges {
			if x, _ := d.table.Exchange(name); x.SystemQueue() != nil {
				place(systemQueueOf(x))
			}
		}
		for i := range d.queues {
			place(d.queues[i].queue)
		}
		if (d.configChanged || d.restored) && m.env.uploaded == nil { // else endRestore follows
			m.b.applyMirrorPolicies(m.env.placement, d.v)
		}
	}
}

// publish publishes new vhosts and global parameters.
func (m *importer) publish() {
	m.b.mu.Lock()
	defer m.b.mu.Unlock()
	for _, d := range m.staged {
		m.b.addVHost(d.v)
	}
	if m.global != nil {
		m.b.global.Store(&m.global)
	}
}

// errNoVHost is the error for entries of a vhost that does not exist.
type errNoVHost string

func (e errNoVHost) Error() string { return fmt.Sprintf("vhost '%s' does not exist", string(e)) }

// vhost returns the staged version of a vhost, and creates it if necessary.
func (m *importer) vhost(name string) (*stagedVHost, error) {
	if d := m.staged[name]; d != nil {
		return d, nil
	}
	if name == "" {
		return nil, errors.New("it does not say in which vhost it is")
	}
	v, err := m.b.VHost(name)
	if err != nil {
		return nil, errNoVHost(name)
	}
	return m.stage(v), nil
}

// stage returns a new staged version of v.
func (m *importer) stage(v *VHost) *stagedVHost {
	d := v.stage()
	d.plan, d.env = m.plan, m.env
	if m.plan != nil { // a name that an exclusive queue has is taken
		d.table = v.Table()
	}
	if m.plan != nil || m.env.uploaded != nil {
		// The limit for queues is the limit from before the import. A limit in the document may be lower than the
		// number of queues, if that limit was set after the queues were declared.
		d.limits = d.config
	}
	m.staged[v.Name] = d
	return d
}

func (m *importer) setGlobal(r globalRecord) error {
	if m.plan != nil {
		if err := fits(r.code); err != nil {
			return err
		}
	}
	value, err := term.Parse([]byte(r.Value))
	if err != nil {
		return err
	}
	if m.global == nil {
		m.global = maps.Clone(*m.b.global.Load())
	}
	m.global[r.Name] = value
	m.plan.add(func(x *snapshot) { x.globals = append(x.globals, r) })
	return nil
}
