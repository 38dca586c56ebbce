package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/queue"
)

// Import merges a document into the definitions, and returns when the changes are safe. Users, permissions, parameters
// and policies replace those of the same name. Existing vhosts, exchanges and queues are not changed. Invalid entries
// are left out, and skipped contains a *definitions.Error for each such entry. With strict, the first such error is
// returned as err instead. After an error nothing has changed, unless the error says that some parts were imported.
// user, if not "", gets all permissions in new vhosts.
func Import(b *broker.Broker, doc *definitions.Document, user string, strict bool) (skipped []error, err error) {
	return ImportInto(b, nil, doc, user, strict)
}

// ImportInto is like Import. Unless v is nil, doc has the definitions of a vhost of any name, which go to v. Users,
// permissions and global parameters are then ignored.
func ImportInto(
	b *broker.Broker, v *broker.VHost, doc *definitions.Document, user string, strict bool,
) (skipped []error, err error) {
	d, err := b.Draft(user, func(d *broker.Draft) error {
		d.Strict = strict
		return addDocument(d, v, doc)
	})
	if err == nil {
		err = d.Propose()
	}
	if err != nil {
		return nil, err
	}
	return d.Skipped, nil
}

// Defaults returns broker.Options.Defaults for the parameters, users and permissions that a new vhost begins with. An
// existing user stays as it is.
func Defaults(of func(vhost string) *definitions.Document) func(*broker.Draft, string) error {
	return func(d *broker.Draft, vhost string) error {
		doc := of(vhost)
		doc.Users = slices.DeleteFunc(doc.Users, func(u definitions.User) bool {
			_, ok := d.Users().User(u.Name)
			return ok
		})
		return addDocument(d, nil, doc)
	}
}

// addDocument adds doc to a draft. v is as for ImportInto.
func addDocument(d *broker.Draft, v *broker.VHost, doc *definitions.Document) error {
	m := &importer{Draft: d}
	for _, err := range doc.Skipped {
		m.err = cmp.Or(m.err, d.Skip(err))
	}
	if v == nil {
		m.globals(doc)
	} else {
		doc = doc.In(v.Name)
	}
	if m.err == nil {
		m.contents(doc)
	}
	return m.err
}

// An importer adds the entries of a document to a draft.
type importer struct {
	*broker.Draft
	err error // the first that the draft does not skip
}

// check records the error of an entry, unless it is nil. format describes the entry.
func (m *importer) check(err error, format string, args ...any) {
	if err != nil && m.err == nil {
		m.err = m.Skip(&definitions.Error{Entry: fmt.Sprintf(format, args...), Err: err})
	}
}

// globals merges the sections that ImportInto ignores.
func (m *importer) globals(doc *definitions.Document) {
	for i := range doc.Users {
		m.check(m.user(doc, &doc.Users[i]), "user '%s'", doc.Users[i].Name)
	}
	for i := range doc.VHosts {
		m.metadata(&doc.VHosts[i])
	}
	for i := range doc.Users {
		for vhost, p := range doc.Users[i].Permissions {
			p.User, p.VHost = doc.Users[i].Name, vhost
			m.permission(&p)
		}
	}
	for i := range doc.Permissions {
		m.permission(&doc.Permissions[i])
	}
	for _, p := range doc.TopicPermissions {
		err := m.Put(auth.TopicPermissionEntry{User: p.User, Vhost: p.VHost, Exchange: p.Exchange,
			Write: p.Write, Read: p.Read})
		m.check(err, "topic permission of user '%s' for exchange '%s' in vhost '%s'", p.User, p.Exchange, p.VHost)
	}
	for _, k := range doc.AccessKeys {
		m.check(m.accessKey(k), "access key of user '%s' in vhost '%s'", k.User, k.VHost)
	}
	for _, p := range doc.GlobalParameters {
		if !internal(p.Name) {
			m.check(m.SetGlobalParameter(p.Name, p.Value.Any), "global parameter '%s'", p.Name)
		}
	}
}

// accessKey adds a key, encrypted for the node's present keys. A key that the node cannot decrypt replaces none, so an
// export from before the cluster's secret was replaced does no harm.
func (m *importer) accessKey(e definitions.AccessKey) error {
	k := auth.AccessKey{ID: e.ID, User: e.User, VHost: e.VHost, Ciphertexts: e.EncryptedSecret}
	k, decrypted, err := m.Broker().Users().Reencrypted(k)
	if err != nil {
		return err
	}
	if old, exists := m.Users().Now(k).(auth.AccessKey); exists && !decrypted {
		k.Ciphertexts = old.Ciphertexts
	}
	return m.Put(k)
}

func (m *importer) user(doc *definitions.Document, u *definitions.User) error {
	out := auth.User{Name: u.Name, PasswordHash: u.PasswordHash, Tags: u.Tags}
	if u.Tags == nil {
		return errors.New("it has no tags, not even an empty list")
	}
	if u.Password != "" {
		if u.PasswordHash != "" {
			return errors.New("it has both a password and a password_hash")
		}
		if err := m.Broker().Users().CheckPassword(u.Password); err != nil {
			return err
		}
		m.Broker().Users().SetPassword(&out, u.Password)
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
		limits := term.Sizes(map[string]any(u.Limits))
		if err := parameter.CheckUserLimits(limits); err != nil {
			return err
		}
		out.Limits = map[string]int64{}
		for name, n := range limits {
			out.Limits[name] = n.(int64)
		}
	}
	return m.Put(out)
}

func (m *importer) permission(p *definitions.Permission) {
	err := m.Put(auth.PermissionEntry{User: p.User, Vhost: p.VHost,
		Configure: p.Configure, Write: p.Write, Read: p.Read})
	m.check(err, "permission of user '%s' in vhost '%s'", p.User, p.VHost)
}

// contents merges the sections whose entries belong to vhosts.
func (m *importer) contents(doc *definitions.Document) {
	for _, p := range doc.Parameters {
		err := m.SetParameter(p.VHost, p.Component, p.Name, p.Value.Any, p.Author)
		m.check(err, "parameter '%s' of component '%s' in vhost '%s'", p.Name, p.Component, p.VHost)
	}
	for _, p := range doc.Policies {
		m.check(m.policy(&p), "policy '%s' in vhost '%s'", p.Name, p.VHost)
	}
	for _, x := range doc.Exchanges {
		m.check(m.exchange(&x), "exchange '%s' in vhost '%s'", x.Name, x.VHost)
	}
	var subscriptions, ofSuperStreams []*definitions.Queue // they come after their streams, and after the bindings
	for i := range doc.Queues {
		q := &doc.Queues[i]
		switch stream, subscribes := q.Arguments[args.Subscribe].(string); {
		case !subscribes:
			m.queues(q)
		case m.isSuperStream(q.VHost, stream):
			ofSuperStreams = append(ofSuperStreams, q)
		default:
			subscriptions = append(subscriptions, q)
		}
	}
	m.queues(subscriptions...)
	m.bindings(doc.Bindings)
	m.queues(ofSuperStreams...)
}

func (m *importer) queues(list ...*definitions.Queue) {
	for _, q := range list {
		m.check(m.queue(q), "queue '%s' in vhost '%s'", q.Name, q.VHost)
	}
}

func (m *importer) isSuperStream(vhost, name string) bool {
	t, err := m.Table(vhost)
	if err != nil {
		return false
	}
	x, ok := t.Exchange(name)
	return ok && x.IsSuperStream()
}

// bindingBatchSize limits the memory for converted bindings.
const bindingBatchSize = 1 << 16

// bindings merges bindings in batches.
func (m *importer) bindings(all []definitions.Binding) {
	var list []exchange.Binding
	var of []*definitions.Binding // entries from which list was made
	for i := range all {
		x := &all[i]
		b, err := m.binding(x)
		m.checkBinding(x, err)
		if b != nil {
			list, of = append(list, *b), append(of, x)
		}
		if len(list) == 0 || i+1 < len(all) && all[i+1].VHost == x.VHost && len(list) < bindingBatchSize {
			continue
		}
		m.bind(x.VHost, list, of)
		list, of = list[:0], of[:0]
	}
}

// bind merges bindings of one vhost. If a binding is invalid, bind tries each half, which is much faster than binding
// one by one.
func (m *importer) bind(vhost string, list []exchange.Binding, of []*definitions.Binding) {
	switch at, err := m.AddBindings(vhost, list); {
	case err == nil:
	case m.Strict || len(list) == 1:
		m.checkBinding(of[at], err)
	default:
		half := len(list) / 2
		m.bind(vhost, list[:half], of[:half])
		m.bind(vhost, list[half:], of[half:])
	}
}

func (m *importer) checkBinding(x *definitions.Binding, err error) {
	m.check(err, "binding from exchange '%s' to %s '%s' in vhost '%s'",
		x.Source, x.DestinationType, x.Destination, x.VHost)
}

// binding converts an entry. The binding is nil if the entry is to be ignored.
func (m *importer) binding(x *definitions.Binding) (*exchange.Binding, error) {
	t, err := m.Table(x.VHost)
	if err != nil {
		return nil, err
	}
	if x.Source == "" {
		// The default exchange leads to all queues anyway. Lists of all bindings include the implicit ones.
		return nil, nil
	}
	args, err := term.Table(x.Arguments)
	if err != nil {
		return nil, err
	}
	switch x.DestinationType {
	case "exchange":
	case "queue":
		if amqp.IsReservedName(x.Destination) {
			if _, there := t.Queue(x.Destination); !there {
				return nil, nil // the queue was deleted with its connection; some versions export its bindings
			}
		}
	default:
		return nil, fmt.Errorf("its destination_type is '%s', not queue or exchange", x.DestinationType)
	}
	b := &exchange.Binding{
		Source: x.Source, Destination: x.Destination, ToExchange: x.DestinationType == "exchange",
		Key: x.RoutingKey, Args: args,
	}
	if err := m.CheckBinding(x.VHost, b); err != nil {
		return nil, err
	}
	return b, nil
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

// metadata creates a vhost, or changes its metadata as specified in the entry.
func (m *importer) metadata(in *definitions.VHost) {
	old, err := m.AddVHost(in.Name)
	if err != nil {
		m.check(err, "vhost '%s'", in.Name)
		return
	}
	r := old
	in.Fill(&r)
	// The old type is accepted even if it is unknown, because older versions did not check it.
	typ := r.DefaultQueueType
	if _, known := queue.TypeNamed(typ); typ != "" && typ != old.DefaultQueueType && !known {
		r.DefaultQueueType = old.DefaultQueueType
		m.check(fmt.Errorf("there is no queue type '%s'", typ), "default queue type of vhost '%s'", in.Name)
	}
	if len(members(about(old), about(r))) > 0 {
		if err := m.SetMetadata(in.Name, r); err != nil {
			m.check(err, "vhost '%s'", in.Name)
			return
		}
	}
	if limits := map[string]any(in.Limits); len(limits) > 0 {
		err := m.SetParameter(in.Name, parameter.Limits, parameter.LimitsName, limits, parameter.Author{})
		m.check(err, "limits of vhost '%s'", in.Name)
	}
}

func (m *importer) policy(p *definitions.Policy) error {
	priority, err := priorityOf(p.Priority.Any)
	if err != nil {
		return err
	}
	return m.SetPolicy(policy.Policy{
		VHost: p.VHost, Name: p.Name, Pattern: p.Pattern, ApplyTo: p.ApplyTo, Priority: priority,
		Definition: p.Definition,
	})
}

func (m *importer) exchange(x *definitions.Exchange) error {
	args, err := term.Table(x.Arguments)
	if err != nil {
		return err
	}
	return m.AddExchange(x.VHost, exchange.Spec{
		Name: x.Name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Args: args,
	})
}

func (m *importer) queue(q *definitions.Queue) error {
	t, err := m.Table(q.VHost)
	args, invalid := term.Table(q.TypedArguments())
	if err := cmp.Or(err, invalid); err != nil {
		return err
	}
	s := broker.QueueSpec{Name: q.Name, Durable: q.Durable, AutoDelete: q.AutoDelete, Args: args}
	s.Past.Former, s.Past.Aliases, s.Past.Generations = q.FormerNames, q.Aliases, q.NameGenerations
	for _, earlier := range q.EarlierArguments {
		table, err := term.Table(earlier)
		if _, exists := t.Resolve(q.Name); err != nil && !exists {
			return err
		}
		s.Past.Arguments = append(s.Past.Arguments, table)
	}
	return m.AddQueue(q.VHost, s, q.Type == "")
}
