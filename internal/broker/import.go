package broker

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/term"
	"github.com/warrenmq/warren/queue"
)

// Import merges a document into the definitions, and returns when the changes are safe. Users, permissions, parameters
// and policies replace existing ones; existing vhosts, exchanges and queues are not changed. Invalid entries are left
// out, and leftOut contains a *definitions.Error for each. With strict the first of them is returned as err instead.
// After an error nothing has changed, except if it mentions parts, see parts.go. user, if not "", gets all permissions
// in new vhosts.
func (b *Broker) Import(doc *definitions.Document, user string, strict bool) (leftOut []error, err error) {
	leftOut, err = b.merge(user, strict, func(m *merger) error { return m.document(doc, m.all) })
	if err == nil {
		b.reclaimTransactions(doc)
	}
	return leftOut, err
}

// Import merges the definitions of a vhost, whatever its name, into v. Users, permissions and global parameters are
// ignored.
func (v *VHost) Import(doc *definitions.Document, user string, strict bool) (leftOut []error, err error) {
	doc = doc.In(v.Name)
	leftOut, err = v.broker.merge(user, strict, func(m *merger) error { return m.document(doc, m.contents) })
	if err == nil {
		v.broker.reclaimTransactions(doc)
	}
	return leftOut, err
}

// A merger prepares the changes of an import.
type merger struct {
	b      *Broker
	by     string // user who imports; "": the broker itself
	users  *auth.Draft
	drafts map[string]*draft // of the vhosts involved
	global map[string]any    // nil if unchanged
	fresh  int               // number of new vhosts
	env    changeEnv

	plan    *snapshot // collects the new definitions; nil: the merger applies an agreed plan
	review  *Review   // collects the differences to existing objects; nil: not wanted
	strict  bool      // end the import at the first invalid entry
	leftOut []error   // errors of invalid entries
}

// refuse records the error of an entry that is left out. It returns err if that must end the import.
func (m *merger) refuse(err error) error {
	var told *amqp.Error
	if err == nil || m.strict || errors.As(err, &told) && told.Code == amqp.InternalError { // not the entry's fault
		return err
	}
	m.leftOut = append(m.leftOut, err)
	return nil
}

// merge calls f to validate definitions and to collect those that are new. The cluster then agrees on these, so that
// all nodes leave out the same entries. user is the source of the changes, "" for the broker.
func (b *Broker) merge(user string, strict bool, f func(*merger) error) ([]error, error) {
	m := &merger{b: b, by: user, strict: strict}
	if err := m.try(f); err != nil {
		return nil, err
	}
	if err := m.plan.propose(b, m.owner()); err != nil {
		return nil, err
	}
	for _, why := range m.leftOut {
		b.opt.Log.Warn("definition skipped", "reason", why)
	}
	return m.leftOut, nil
}

// try calls f to prepare a plan, on any goroutine. The definitions may change before the plan is executed.
func (m *merger) try(f func(*merger) error) error {
	m.plan, m.drafts = new(snapshot), make(map[string]*draft)
	return m.b.Users().DryRun(func(users *auth.Draft) error {
		m.users = users
		err := f(m)
		m.plan.users = users.Entries()
		return err
	})
}

// run calls f to prepare drafts, and publishes all of them or none.
func (m *merger) run(f func(*merger) error) error {
	b := m.b
	m.drafts = make(map[string]*draft)
	err := b.Users().Update(func(users *auth.Draft) error {
		m.users = users
		err := f(m)
		if err == nil {
			m.publish()
		}
		for _, d := range m.drafts {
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
	b.rightsChanged(m.users.Entries())
	for _, d := range m.drafts {
		if r := d.v.rules.Load(); r != d.v.obeyed {
			d.v.applyPolicies(r.matcher(nil).queues(d.v.Table()), m.env.by)
		}
	}
	m.place()
	return nil
}

// place assigns the new and changed queues to the nodes of the cluster.
func (m *merger) place() {
	for _, name := range slices.Sorted(maps.Keys(m.drafts)) {
		d := m.drafts[name]
		place := m.env.placed
		if d.restored {
			place = m.env.adopted
		}
		for _, name := range d.added {
			if x, _ := d.table.Exchange(name); x.SystemQueue() != nil {
				place(heldBy(x))
			}
		}
		for i := range d.made {
			place(d.made[i].queue)
		}
		if d.ruled || d.restored {
			m.b.relocate(m.env.place, d.v)
		}
	}
}

// owner returns the source of the changes, for events.
func (m *merger) owner() Owner {
	if m.by == "" {
		return nil
	}
	return actor(m.by)
}

// publish publishes new vhosts and global parameters.
func (m *merger) publish() {
	m.b.mu.Lock()
	defer m.b.mu.Unlock()
	for _, d := range m.drafts {
		m.b.enter(d.v)
	}
	if m.global != nil {
		m.b.global.Store(&m.global)
	}
}

// errNoVHost is the error for entries of a vhost that does not exist.
type errNoVHost string

func (e errNoVHost) Error() string { return fmt.Sprintf("vhost '%s' does not exist", string(e)) }

// vhost returns the draft for a vhost, and creates it if necessary.
func (m *merger) vhost(name string) (*draft, error) {
	if d := m.drafts[name]; d != nil {
		return d, nil
	}
	if name == "" {
		return nil, errors.New("it does not say in which vhost it is")
	}
	v, err := m.b.VHost(name)
	if err != nil {
		return nil, errNoVHost(name)
	}
	return m.draft(v), nil
}

// draft returns a new draft for v.
func (m *merger) draft(v *VHost) *draft {
	d := v.draft()
	d.plan, d.env = m.plan, m.env
	if m.plan != nil {
		// The limit for queues is the one from before the import. A limit in the document may be lower than the number
		// of queues, if it was set after they were declared.
		d.room = d.rules
	}
	m.drafts[v.Name] = d
	return d
}

// document merges doc with f, which is all or contents.
func (m *merger) document(doc *definitions.Document, f func(*definitions.Document) error) error {
	for _, err := range doc.Unread {
		if err := m.refuse(err); err != nil {
			return err
		}
	}
	return f(doc)
}

func (m *merger) all(doc *definitions.Document) error {
	for i := range doc.Users {
		if err := m.refuse(entry(m.user(doc, &doc.Users[i]), "user '%s'", doc.Users[i].Name)); err != nil {
			return err
		}
	}
	for i := range doc.VHosts {
		if err := m.about(&doc.VHosts[i]); err != nil {
			return err
		}
	}
	for i := range doc.Users {
		for vhost, p := range doc.Users[i].Permissions {
			p.User, p.VHost = doc.Users[i].Name, vhost
			if err := m.refuse(m.permission(&p)); err != nil {
				return err
			}
		}
	}
	for i := range doc.Permissions {
		if err := m.refuse(m.permission(&doc.Permissions[i])); err != nil {
			return err
		}
	}
	for _, p := range doc.TopicPermissions {
		_, err := m.vhost(p.VHost)
		if err == nil {
			err = m.put(auth.TopicPermissionEntry{User: p.User, Vhost: p.VHost, Exchange: p.Exchange,
				TopicPermission: auth.TopicPermission{Write: p.Write, Read: p.Read}})
		}
		err = entry(err, "topic permission of user '%s' for exchange '%s' in vhost '%s'", p.User, p.Exchange, p.VHost)
		if err := m.refuse(err); err != nil {
			return err
		}
	}
	for _, p := range doc.GlobalParameters {
		if internal(p.Name) {
			continue
		}
		err := m.setGlobal(globalRecord{Name: p.Name, Value: term.JSON(p.Value.Any)})
		if err := m.refuse(entry(err, "global parameter '%s'", p.Name)); err != nil {
			return err
		}
	}
	return m.contents(doc)
}

func (m *merger) setGlobal(r globalRecord) error {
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

func (m *merger) user(doc *definitions.Document, u *definitions.User) error {
	out := auth.User{Name: u.Name, PasswordHash: u.PasswordHash, Tags: u.Tags}
	if u.Tags == nil {
		return errors.New("it has no tags, not even an empty list")
	}
	if u.Password != "" {
		if u.PasswordHash != "" {
			return errors.New("it has both a password and a password_hash")
		}
		if err := m.b.Users().CheckPassword(u.Password); err != nil {
			return err
		}
		out.PasswordHash = auth.HashPassword(u.Password)
	} else {
		// RabbitMQ's default is password_hashing_module, which has no effect here. The hash's length gives the same.
		algorithm := cmp.Or(doc.Hashing(u), auth.HashingOf(u.PasswordHash).String())
		var err error
		out.Hashing, err = auth.ParseHashing(algorithm)
		if err != nil {
			return err
		}
	}
	if u.Limits != nil {
		if err := parameter.CheckUserLimits(u.Limits); err != nil {
			return err
		}
		out.Limits, _ = limitsFrom(map[string]any(u.Limits))
	}
	return m.put(out)
}

// put adds a user or a permission, if it can be stored.
func (m *merger) put(e auth.Entry) error {
	if err := entryFits(e); err != nil {
		return err
	}
	return m.users.Put(e)
}

func (m *merger) permission(p *definitions.Permission) error {
	_, err := m.vhost(p.VHost)
	if err == nil {
		err = m.put(auth.PermissionEntry{User: p.User, Vhost: p.VHost,
			Permission: auth.Permission{Configure: p.Configure, Write: p.Write, Read: p.Read}})
	}
	return entry(err, "permission of user '%s' in vhost '%s'", p.User, p.VHost)
}

// open returns the draft for a vhost, which it creates if it does not exist.
func (m *merger) open(name string) (d *draft, fresh bool, err error) {
	if name == "" {
		return nil, false, errors.New("a vhost needs a name")
	}
	d, err = m.vhost(name)
	var missing errNoVHost
	if !errors.As(err, &missing) {
		return d, false, err
	}
	if err := m.b.roomForVHost(name, m.fresh); err != nil {
		return nil, false, err
	}
	if err := fits((&vhostRecord{Name: name}).code); err != nil {
		return nil, false, err
	}
	m.fresh++
	d = m.draft(newVHost(m.b, vhostRecord{Name: name}))
	d.fresh = true
	d.about(d.rules.about)
	for _, s := range m.b.ownExchanges(name) {
		if err := d.exchange(s, 0); err != nil {
			return nil, false, err
		}
	}
	if _, ok := m.users.User(m.by); ok {
		all := &definitions.Permission{User: m.by, VHost: name, Configure: ".*", Write: ".*", Read: ".*"}
		if err := m.permission(all); err != nil {
			return nil, false, err
		}
	}
	if m.b.opt.Defaults == nil {
		return d, true, nil
	}
	defaults := m.b.opt.Defaults(name)
	defaults.Users = slices.DeleteFunc(defaults.Users, func(u definitions.User) bool {
		_, ok := m.users.User(u.Name)
		return ok
	})
	err = m.all(defaults)
	d.room = d.rules
	return d, true, err
}

// about creates a vhost, or changes its metadata as specified in the entry.
func (m *merger) about(in *definitions.VHost) error {
	d, _, err := m.open(in.Name)
	if err != nil {
		return m.refuse(entry(err, "vhost '%s'", in.Name))
	}
	r := d.rules.about
	in.Fill(&r.Description, &r.Tags, &r.DefaultQueueType, &r.Tracing, &r.Protected)
	// The old type is accepted even if it is unknown, because older versions did not check it.
	typ, old := r.DefaultQueueType, d.rules.about.DefaultQueueType
	if _, known := queue.TypeNamed(typ); typ != "" && typ != old && !known {
		r.DefaultQueueType = old
		unknown := fmt.Errorf("there is no queue type '%s'", typ)
		if err := m.refuse(entry(unknown, "default queue type of vhost '%s'", in.Name)); err != nil {
			return err
		}
	}
	if err := fits(r.code); err != nil {
		return m.refuse(entry(err, "vhost '%s'", in.Name))
	}
	if !sameVHost(&r, &d.rules.about) {
		d.about(r)
	}
	if len(in.Limits) == 0 {
		return nil
	}
	limit, err := checkedParameter(in.Name, componentLimits, limitsName, map[string]any(in.Limits), parameter.Author{})
	if err == nil {
		err = d.parameter(limit)
	}
	return m.refuse(entry(err, "limits of vhost '%s'", in.Name))
}

func sameVHost(a, b *vhostRecord) bool {
	return a.Description == b.Description && slices.Equal(a.Tags, b.Tags) &&
		a.DefaultQueueType == b.DefaultQueueType && a.Tracing == b.Tracing && a.Protected == b.Protected
}

// contents merges the sections whose entries belong to vhosts.
func (m *merger) contents(doc *definitions.Document) error {
	for i := range doc.Parameters {
		if err := m.refuse(m.parameter(&doc.Parameters[i])); err != nil {
			return err
		}
	}
	for _, p := range doc.Policies {
		err := m.in(p.VHost, func(d *draft) error {
			priority, err := priorityOf(p.Priority.Any)
			if err != nil {
				return err
			}
			r, err := policyParameter(policy.Policy{
				VHost: p.VHost, Name: p.Name, Pattern: p.Pattern, ApplyTo: p.ApplyTo, Priority: priority,
				Definition: p.Definition,
			}, false)
			if err != nil {
				return err
			}
			return d.parameter(r)
		})
		if err := m.refuse(entry(err, "policy '%s' in vhost '%s'", p.Name, p.VHost)); err != nil {
			return err
		}
	}
	for _, x := range doc.Exchanges {
		err := m.in(x.VHost, func(d *draft) error {
			switch name, kind := x.Name == Transactions, x.Type == exchange.TransactionsType; {
			case name && kind:
				return nil // lists of all exchanges include it; the broker creates it when it is needed
			case name || kind:
				return errors.New("its name or type is reserved for transactional messages")
			}
			args, err := term.Table(x.Arguments)
			if err != nil {
				return err
			}
			s := exchange.Spec{
				Name: x.Name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal,
				Args: args,
			}
			if m.review != nil {
				m.review.sameExchange(d, &s)
			}
			return d.exchange(s, 0)
		})
		if err := m.refuse(entry(err, "exchange '%s' in vhost '%s'", x.Name, x.VHost)); err != nil {
			return err
		}
	}
	for _, q := range streamsFirst(doc.Queues) {
		err := m.in(q.VHost, func(d *draft) error { return m.queue(d, q) })
		if err := m.refuse(entry(err, "queue '%s' in vhost '%s'", q.Name, q.VHost)); err != nil {
			return err
		}
	}
	return m.bindings(doc.Bindings)
}

// bindings merges bindings in batches.
func (m *merger) bindings(all []definitions.Binding) error {
	var list []exchange.Binding
	var of []*definitions.Binding // entries from which list was made
	for i := range all {
		x := &all[i]
		d, b, err := m.binding(x)
		if err := m.refuse(aboutBinding(x, err)); err != nil {
			return err
		}
		if b != nil {
			list, of = append(list, *b), append(of, x)
		}
		if len(list) == 0 || i+1 < len(all) && all[i+1].VHost == x.VHost && len(list) < bindTogether {
			continue
		}
		if err := m.bind(d, list, of); err != nil {
			return err
		}
		list, of = list[:0], of[:0]
	}
	return nil
}

// bind merges bindings of one vhost. If one of them is invalid it tries each half, which is much faster than binding
// one by one.
func (m *merger) bind(d *draft, list []exchange.Binding, of []*definitions.Binding) error {
	at, err := d.bind(list)
	if err == nil {
		return nil
	}
	if m.strict || len(list) == 1 {
		return m.refuse(aboutBinding(of[at], err))
	}
	half := len(list) / 2
	if err := m.bind(d, list[:half], of[:half]); err != nil {
		return err
	}
	return m.bind(d, list[half:], of[half:])
}

func aboutBinding(x *definitions.Binding, err error) error {
	return entry(err, "binding from exchange '%s' to %s '%s' in vhost '%s'",
		x.Source, x.DestinationType, x.Destination, x.VHost)
}

// binding converts an entry, and returns the draft that it belongs to. The binding is nil if the entry is to be
// ignored.
func (m *merger) binding(x *definitions.Binding) (*draft, *exchange.Binding, error) {
	d, err := m.vhost(x.VHost)
	if err != nil {
		return nil, nil, err
	}
	if x.Source == "" {
		// The default exchange leads to all queues anyway. Lists of all bindings include these.
		return d, nil, nil
	}
	args, err := term.Table(x.Arguments)
	if err != nil {
		return d, nil, err
	}
	switch x.DestinationType {
	case "exchange":
	case "queue":
		if IsReservedName(x.Destination) {
			if _, there := d.table.Queue(x.Destination); !there {
				return d, nil, nil // the queue was deleted with its connection; some versions export its bindings
			}
		}
	default:
		return d, nil, fmt.Errorf("its destination_type is '%s', not queue or exchange", x.DestinationType)
	}
	b := &exchange.Binding{
		Source: x.Source, Destination: x.Destination, ToExchange: x.DestinationType == "exchange",
		Key: x.RoutingKey, Args: args,
	}
	if err := d.table.CheckBinding(b); err != nil {
		return d, nil, err
	}
	return d, b, nil
}

// priorityOf returns a policy's priority, 0 if it is missing. Some tools write 1 as 1.0.
func priorityOf(v any) (int64, error) {
	switch n := v.(type) {
	case nil:
		return 0, nil
	case int64:
		return n, nil
	case float64:
		if i := int64(n); float64(i) == n {
			return i, nil
		}
	}
	return 0, fmt.Errorf("its priority is %s, which is not an integer", term.JSON(v))
}

// in calls f with a vhost's draft.
func (m *merger) in(vhost string, f func(*draft) error) error {
	d, err := m.vhost(vhost)
	if err != nil {
		return err
	}
	return f(d)
}

func (m *merger) parameter(p *definitions.Parameter) error {
	err := m.in(p.VHost, func(d *draft) error {
		r, err := checkedParameter(p.VHost, p.Component, p.Name, p.Value.Any, p.Author)
		if err != nil {
			return err
		}
		return d.parameter(r)
	})
	return entry(err, "parameter '%s' of component '%s' in vhost '%s'", p.Name, p.Component, p.VHost)
}

// streamsFirst returns the queues of a document with the subscriptions at the end, behind their streams.
func streamsFirst(list []definitions.Queue) []*definitions.Queue {
	queues, subscriptions := make([]*definitions.Queue, 0, len(list)), []*definitions.Queue(nil)
	for i := range list {
		if _, subscribes := list[i].Arguments[args.Subscribe]; subscribes {
			subscriptions = append(subscriptions, &list[i])
		} else {
			queues = append(queues, &list[i])
		}
	}
	return append(queues, subscriptions...)
}

func (m *merger) queue(d *draft, q *definitions.Queue) error {
	args, err := term.Table(q.TypedArguments())
	if err != nil {
		return err
	}
	s := QueueSpec{Name: q.Name, Durable: q.Durable, AutoDelete: q.AutoDelete, Args: args}
	if _, ok := d.table.Queue(q.Name); ok {
		if m.review != nil {
			m.review.sameQueue(d, &s)
		}
		return nil
	}
	if IsReservedName(q.Name) && (!q.Durable || q.AutoDelete) {
		// The queue belonged to a client that did not choose its name: nobody would ever consume from it.
		return nil
	}
	if q.Type == "" {
		s.Args = d.typed(s)
	}
	if err := d.v.subscribe(&s, d.table); err != nil {
		return err
	}
	return d.queue(s, 0, nil)
}

// typed adds the default queue type to the arguments of s, as for a new declaration. It leaves them unchanged if they
// are only valid without it.
func (d *draft) typed(s QueueSpec) amqp.Table {
	plain := s.Args
	s.Args = typed(&s, d.v.defaultType(d.rules))
	if _, err := d.v.configure(s); err != nil {
		return plain
	}
	return s.Args
}

// entry adds the description of an entry to err.
func entry(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return &definitions.Error{Entry: fmt.Sprintf(format, args...), Err: err}
}
