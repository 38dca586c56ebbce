package broker

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/definitions"
)

// Import merges a document into the definitions, and returns when the changes are safe. Users, permissions, parameters
// and policies replace those of the same name. Existing vhosts, exchanges and queues are not changed. Invalid entries
// are left out, and skipped contains a *definitions.Error for each such entry. With strict, the first such error is
// returned as err instead. After an error nothing has changed, unless the error says that some parts were imported: see
// import_parts.go. user, if not "", gets all permissions in new vhosts.
func (b *Broker) Import(doc *definitions.Document, user string, strict bool) (skipped []error, err error) {
	skipped, err = b.importDefinitions(user, strict, func(m *importer) error { return m.document(doc, m.all) })
	if err == nil {
		b.reclaimTransactions(doc)
	}
	return skipped, err
}

// Import merges the definitions of a vhost, whatever its name, into v. Users, permissions and global parameters are
// ignored.
func (v *VHost) Import(doc *definitions.Document, user string, strict bool) (skipped []error, err error) {
	doc = doc.In(v.Name)
	skipped, err = v.broker.importDefinitions(user, strict, func(m *importer) error {
		return m.document(doc, m.contents)
	})
	if err == nil {
		v.broker.reclaimTransactions(doc)
	}
	return skipped, err
}

// An importer prepares the changes of an import.
type importer struct {
	b         *Broker
	by        string // user who imports; "": the broker itself
	users     *auth.Draft
	staged    map[string]*stagedVHost // of the vhosts involved
	global    map[string]any          // nil if unchanged
	newVHosts int                     // number of new vhosts
	env       changeEnv

	plan    *snapshot // collects the new definitions; nil: the importer applies a committed plan
	review  *Review   // collects the differences to existing objects; nil: not wanted
	strict  bool      // end the import at the first invalid entry
	skipped []error   // errors of invalid entries
}

// skip records the error of an entry that is left out. It returns err if the error must end the import.
func (m *importer) skip(err error) error {
	var told *amqp.Error
	if err == nil || m.strict || errors.As(err, &told) && told.Code == amqp.InternalError { // not the entry's fault
		return err
	}
	m.skipped = append(m.skipped, err)
	return nil
}

// importDefinitions calls f to validate definitions and to collect the new definitions. It then proposes only the
// collected definitions, so that all nodes leave out the same entries. user is the source of the changes, "" for the
// broker.
func (b *Broker) importDefinitions(user string, strict bool, f func(*importer) error) ([]error, error) {
	m := &importer{b: b, by: user, strict: strict}
	if err := m.dryRun(f); err != nil {
		return nil, err
	}
	if err := m.plan.propose(b, m.owner()); err != nil {
		return nil, err
	}
	for _, why := range m.skipped {
		b.opt.Log.Warn("definition skipped", "reason", why)
	}
	return m.skipped, nil
}

// dryRun calls f to prepare a plan, on any goroutine. The definitions may change before the plan is executed.
func (m *importer) dryRun(f func(*importer) error) error {
	m.plan, m.staged = new(snapshot), make(map[string]*stagedVHost)
	return m.b.Users().DryRun(func(users *auth.Draft) error {
		m.users = users
		err := f(m)
		m.plan.users = users.Entries()
		return err
	})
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

// owner returns the source of the changes, for events.
func (m *importer) owner() Owner {
	if m.by == "" {
		return nil
	}
	return actor(m.by)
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
	if m.plan != nil || m.env.uploaded != nil {
		// The limit for queues is the limit from before the import. A limit in the document may be lower than the
		// number of queues, if that limit was set after the queues were declared.
		d.limits = d.config
	}
	m.staged[v.Name] = d
	return d
}

// document merges doc with f, which is all or contents.
func (m *importer) document(doc *definitions.Document, f func(*definitions.Document) error) error {
	for _, err := range doc.Skipped {
		if err := m.skip(err); err != nil {
			return err
		}
	}
	return f(doc)
}

// entryError adds the description of an entry to err.
func entryError(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return &definitions.Error{Entry: fmt.Sprintf(format, args...), Err: err}
}
