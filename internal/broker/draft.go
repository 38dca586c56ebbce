package broker

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// A Draft collects many definitions, which Propose then adds together. Each method validates one definition against the
// present ones and the draft's, and changes nothing if it fails. Users, permissions, parameters and policies replace
// those of the same name. Existing exchanges and queues stay as they are. A Draft belongs to one goroutine.
type Draft struct {
	importer
	by         string // user; "": the broker itself
	newVHosts  int
	withQueues []string // the vhosts for which AddQueue was called

	Strict  bool    // see Skip
	Skipped []error // likewise
	// Kept, unless it is nil, gets each exchange or queue that exists already, and its declaration in the draft. Both
	// are an *exchange.Spec, or a *QueueSpec.
	Kept func(vhost string, is, said any)
}

// Draft returns the definitions that f collects on behalf of a user; "" stands for the broker. It changes nothing, and
// works on any goroutine. Only f may add to the draft.
func (b *Broker) Draft(user string, f func(*Draft) error) (*Draft, error) {
	d := &Draft{b: b, plan: new(snapshot), staged: map[string]*stagedVHost{}, by: user}
	return d, b.Users().DryRun(func(users *auth.Draft) error {
		d.users = users
		err := f(d)
		d.plan.users = users.Entries()
		return err
	})
}

// Skip records the error of a definition that is left out. It returns err instead if d is Strict, or if the definition
// is not at fault.
func (d *Draft) Skip(err error) error {
	if err == nil || d.Strict || amqp.CodeOf(err) == amqp.InternalError {
		return err
	}
	d.Skipped = append(d.Skipped, err)
	return nil
}

// Propose adds the definitions on all nodes, and returns when the changes are safe. After an error nothing has changed,
// unless the error says that some parts were imported: see import_parts.go.
func (d *Draft) Propose() error {
	var by Owner
	if d.by != "" {
		by = actor(d.by)
	}
	if err := d.plan.propose(d.b, by); err != nil {
		return err
	}
	for _, why := range d.Skipped {
		d.b.opt.Log.Warn("definition skipped", "reason", why)
	}
	d.b.reclaimTransactions(d.withQueues)
	return nil
}

// Broker returns the broker of d.
func (d *Draft) Broker() *Broker { return d.b }

// Users returns the users and permissions with the draft's changes. Use Put to add one.
func (d *Draft) Users() *auth.Draft { return d.users }

// Put adds a user, a permission or an access key.
func (d *Draft) Put(e auth.Entry) (err error) {
	switch e := e.(type) {
	case auth.PermissionEntry:
		_, err = d.vhost(e.Vhost)
	case auth.TopicPermissionEntry:
		_, err = d.vhost(e.Vhost)
	case auth.AccessKey:
		_, err = d.vhost(e.VHost)
	}
	if err := cmp.Or(err, d.b.checkEntry(e)); err != nil {
		return err
	}
	return d.users.Put(e)
}

// Table returns the exchanges, queues and bindings of a vhost, with the draft's.
func (d *Draft) Table(vhost string) (*exchange.Table, error) {
	v, err := d.vhost(vhost)
	if err != nil {
		return nil, err
	}
	return v.table, nil
}

// AddVHost adds a vhost unless it exists, and returns its metadata. The draft's user gets all permissions in a new one.
func (d *Draft) AddVHost(name string) (definitions.Metadata, error) {
	v, err := d.vhost(name)
	switch {
	case name == "":
		err = errors.New("a vhost needs a name")
	case err != nil:
		v, err = d.createVHost(name)
	}
	if err != nil {
		return definitions.Metadata{}, err
	}
	return v.config.metadata.Metadata, nil
}

func (d *Draft) createVHost(name string) (*stagedVHost, error) {
	if err := cmp.Or(d.b.roomForVHost(name, d.newVHosts), fits((&vhostRecord{Name: name}).code)); err != nil {
		return nil, err
	}
	d.newVHosts++
	v := d.stage(newVHost(d.b, vhostRecord{Name: name}))
	v.isNew = true
	v.setMetadata(v.config.metadata)
	for _, s := range d.b.builtinExchanges(name) {
		if err := v.exchange(s, 0); err != nil {
			return nil, err
		}
	}
	if _, ok := d.users.User(d.by); ok {
		all := auth.Permission{Configure: ".*", Write: ".*", Read: ".*"}
		if err := d.Put(auth.PermissionEntry{User: d.by, Vhost: name, Permission: all}); err != nil {
			return nil, err
		}
	}
	if d.b.opt.Defaults == nil {
		return v, nil
	}
	err := d.b.opt.Defaults(d, name)
	v.limits = v.config
	return v, err
}

// SetMetadata replaces the metadata of a vhost. The caller must not change m afterwards.
func (d *Draft) SetMetadata(vhost string, m definitions.Metadata) error {
	r := vhostRecord{vhost, m}
	v, err := d.vhost(vhost)
	if err := cmp.Or(err, fits(r.code)); err != nil {
		return err
	}
	v.setMetadata(r)
	return nil
}

// SetGlobalParameter adds a global parameter.
func (d *Draft) SetGlobalParameter(name string, value any) error {
	return d.setGlobal(globalRecord{Name: name, Value: term.JSON(value)})
}

// SetParameter adds a parameter, as VHost.SetParameter does.
func (d *Draft) SetParameter(vhost, component, name string, value any, author parameter.Author) error {
	v, err := d.vhost(vhost)
	r, invalid := checkedParameter(vhost, component, name, value, author)
	if err := cmp.Or(err, invalid); err != nil {
		return err
	}
	return v.parameter(r)
}

// SetPolicy adds a policy that is no operator policy.
func (d *Draft) SetPolicy(p policy.Policy) error {
	v, err := d.vhost(p.VHost)
	r, invalid := policyParameter(p, false)
	if err := cmp.Or(err, invalid); err != nil {
		return err
	}
	return v.parameter(r)
}

// AddExchange adds an exchange. It passes over a placeholder, which the broker creates when it is needed.
func (d *Draft) AddExchange(vhost string, s exchange.Spec) error {
	v, err := d.vhost(vhost)
	switch t := d.b.placeholderType(s.Name); {
	case err != nil || t != nil && t.PlaceholderType == s.Type:
		return err
	case t != nil:
		return errors.New("its name is reserved for the " + t.Purpose)
	case s.IsPlaceholder(): // of a protocol that this program lacks
		return exchange.CheckType(s.Type)
	}
	if x, ok := v.v.Table().Exchange(s.Name); ok && d.Kept != nil {
		d.Kept(vhost, &x.Spec, &s)
	}
	return v.exchange(s, 0)
}

// AddQueue adds a queue. It gets the vhost's default type if withDefault is true, and its arguments suit that type.
func (d *Draft) AddQueue(vhost string, s QueueSpec, withDefault bool) error {
	v, err := d.vhost(vhost)
	if err != nil {
		return err
	}
	if len(d.withQueues) == 0 || d.withQueues[len(d.withQueues)-1] != vhost {
		d.withQueues = append(d.withQueues, vhost)
	}
	if _, ok := v.table.Resolve(s.Name); ok { // older definitions must not bring back the name of a renamed queue
		d.keepQueue(v, s)
		return nil
	}
	if amqp.IsReservedName(s.Name) && (!s.Durable || s.AutoDelete) {
		// The queue belonged to a client that did not choose its name: nobody would ever consume from it.
		return nil
	}
	if withDefault {
		s.Args = v.withDefaultType(s)
	}
	if err := cmp.Or(d.b.requireFeatures(s.Args), v.v.partition(&s)); err != nil {
		return err
	}
	if err := cmp.Or(v.v.subscribe(&s, v.table), d.checkPast(&s)); err != nil {
		return err
	}
	return v.queue(s, 0, nil, nil)
}

// keepQueue calls Kept if the vhost has the queue that s declares.
func (d *Draft) keepQueue(v *stagedVHost, s QueueSpec) {
	entry, ok := v.v.Table().Resolve(s.Name)
	if !ok || d.Kept == nil {
		return
	}
	if _, has := s.Args.Lookup("x-queue-type"); !has && v.v.defaultType(v.config) != "" {
		s.Args = QueueOf(entry).sameType(s.Args) // the type may come from the default
	}
	d.Kept(v.v.Name, new(specOf(QueueOf(entry).Config())), &s)
}

func (d *Draft) checkPast(s *QueueSpec) error {
	if err := s.Past.Check(s.Name); err != nil || s.Past.IsZero() {
		return err
	}
	return d.b.gate.Require(versions.QueueChanges)
}

// withDefaultType adds the default queue type to the arguments of s, as for a new declaration. It leaves the arguments
// unchanged if they are invalid for the default type.
func (d *stagedVHost) withDefaultType(s QueueSpec) amqp.Table {
	plain := s.Args
	s.Args = withQueueType(&s, d.v.defaultType(d.config))
	if _, err := d.v.configure(s); err != nil {
		return plain
	}
	return s.Args
}

// CheckBinding returns an error if b is invalid by itself in a vhost.
func (d *Draft) CheckBinding(vhost string, b *exchange.Binding) error {
	t, err := d.Table(vhost)
	if err != nil {
		return err
	}
	if q, ok := t.Queue(b.Destination); ok && q.Unlogged && !b.ToExchange {
		return fmt.Errorf("queue '%s' is exclusive to a connection", b.Destination)
	}
	return cmp.Or(t.CheckBinding(b), d.b.requireFilters(b.Args))
}

// AddBindings adds bindings that have passed CheckBinding, all or none. An error is about list[at].
func (d *Draft) AddBindings(vhost string, list []exchange.Binding) (at int, err error) {
	return d.staged[vhost].bind(list)
}

// Changes calls f for each definition that d adds or replaces, other than users and permissions. from is nil if the
// definition is new. Apart from that, both have one of the types definitions.Metadata, parameter.Parameter with the
// stored value, *exchange.Spec, *QueueSpec and *exchange.Binding.
func (d *Draft) Changes(f func(vhost string, from, to any)) {
	x := d.plan
	for i, r := range x.vhosts {
		var from any
		if v := d.b.find(r.Name); v != nil {
			from = v.Metadata()
		}
		if !slices.ContainsFunc(x.vhosts[i+1:], func(later vhostRecord) bool { return later.Name == r.Name }) {
			f(r.Name, from, r.Metadata)
		}
	}
	was := map[parameterRecord]any{} // by the record without its value
	stored := func(r parameterRecord) (parameterRecord, any) {
		value, _ := term.Parse([]byte(r.Value)) // valid, as it was written by this broker
		r.Value = ""
		return r, parameter.Parameter{VHost: r.VHost, Component: r.Component, Name: r.Name, Value: value}
	}
	for _, v := range d.staged {
		for _, r := range v.v.config.Load().records() {
			key, p := stored(r)
			was[key] = p
		}
	}
	for _, r := range x.globals {
		var from any
		if value, ok := d.b.GlobalParameter(r.Name); ok {
			from = parameter.Parameter{Name: r.Name, Value: value}
		}
		_, p := stored(parameterRecord{Name: r.Name, Value: r.Value})
		f("", from, p)
	}
	for _, r := range x.parameters {
		key, p := stored(r)
		f(r.VHost, was[key], p)
	}
	for i := range x.exchanges {
		f(x.exchanges[i].vhost, nil, &x.exchanges[i].spec)
	}
	for i := range x.queues {
		f(x.queues[i].vhost, nil, &x.queues[i].spec)
	}
	for i := range x.bindings {
		f(x.bindings[i].vhost, nil, &x.bindings[i].binding)
	}
}
