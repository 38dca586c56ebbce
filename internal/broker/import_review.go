package broker

import (
	"maps"
	"reflect"
	"slices"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// A Review describes the effect of an import without executing it.
type Review struct {
	Refused     []error // errors of entries that would be left out
	Changed     []Difference
	Conflicting []Difference // existing exchanges and queues that differ from the document, and would not be changed
	New         []Difference
}

// A Difference is an entry of a document that differs from the broker's definitions.
type Difference struct {
	Kind, VHost, Name string // Kind is a word such as "queue"; VHost is "" if the entry belongs to none
	Members           []Member
}

// A Member is a difference within an entry. The names of nested members are joined: max-length of a policy is
// definition.max-length.
type Member struct {
	Name     string
	From, To any // as from JSON; nil if there is none. For a password both are nil
}

// Review returns the effect that Import would have.
func (b *Broker) Review(doc *definitions.Document, user string) (*Review, error) {
	return b.review(user, func(m *importer) error { return m.document(doc, m.all) })
}

// Review returns the effect that Import would have.
func (v *VHost) Review(doc *definitions.Document, user string) (*Review, error) {
	return v.broker.review(user, func(m *importer) error { return m.document(doc.In(v.Name), m.contents) })
}

func (b *Broker) review(user string, f func(*importer) error) (*Review, error) {
	r := new(Review)
	m := &importer{b: b, by: user, review: r}
	var was auth.Draft
	err := m.dryRun(func(m *importer) error {
		was = *m.users // a copy is enough, since its maps are cloned before they are changed
		return f(m)
	})
	if err != nil {
		return nil, err
	}
	r.Refused = m.skipped
	r.users(&was, m.plan.users)
	for i, x := range m.plan.vhosts {
		if slices.ContainsFunc(m.plan.vhosts[i+1:], func(later vhostRecord) bool { return later.Name == x.Name }) {
			continue
		}
		var old map[string]any
		if v, err := b.VHost(x.Name); err == nil {
			old = aboutVHost(v.Metadata())
		}
		about := aboutVHost(Metadata{x.Description, x.Tags, x.DefaultQueueType, x.Tracing, x.Protected})
		r.add("vhost", "", x.Name, old, about)
	}
	for _, x := range m.plan.globals {
		old, ok := b.GlobalParameter(x.Name)
		now, _ := term.Parse([]byte(x.Value)) // valid, as it was written by this broker
		r.add("global parameter", "", x.Name, valued(old, ok), valued(now, true))
	}
	r.parameters(b, m.plan.parameters)
	for i := range m.plan.exchanges {
		if x := &m.plan.exchanges[i]; !IsReservedName(x.spec.Name) {
			r.add("exchange", x.vhost, x.spec.Name, nil, aboutExchange(&x.spec))
		}
	}
	for i := range m.plan.queues {
		x := &m.plan.queues[i]
		r.add("queue", x.vhost, x.spec.Name, nil, aboutQueue(&x.spec))
	}
	for _, x := range m.plan.bindings {
		r.add("binding", x.vhost, x.binding.Source+" → "+x.binding.Destination, nil,
			map[string]any{"routing_key": x.binding.Key, "arguments": term.Object(x.binding.Args)})
	}
	return r, nil
}

// users adds the changes of users and permissions. If an entry occurs more than once, the last occurrence wins.
func (r *Review) users(was *auth.Draft, put []auth.Entry) {
	type key struct{ kind, vhost, name string }
	last, order := map[key]auth.Entry{}, []key(nil)
	for _, e := range put {
		k := key{}
		switch e := e.(type) {
		case auth.User:
			k = key{"user", "", e.Name}
		case auth.PermissionEntry:
			k = key{"permission", e.Vhost, e.User}
		case auth.TopicPermissionEntry:
			k = key{"topic permission", e.Vhost, e.User + " → " + e.Exchange}
		}
		if last[k] == nil {
			order = append(order, k)
		}
		last[k] = e
	}
	for _, k := range order {
		r.add(k.kind, k.vhost, k.name, aboutEntry(was.Now(last[k])), aboutEntry(last[k]))
	}
}

// parameters adds the changes of parameters, including policies.
func (r *Review) parameters(b *Broker, put []parameterRecord) {
	was := map[string]map[parameterID]string{} // by vhost
	for _, p := range put {
		if was[p.VHost] == nil {
			was[p.VHost] = map[parameterID]string{}
			if v, err := b.VHost(p.VHost); err == nil {
				for _, r := range v.config.Load().records() {
					was[p.VHost][parameterID{r.Component, r.Name}] = r.Value
				}
			}
		}
		text, had := was[p.VHost][parameterID{p.Component, p.Name}]
		old, _ := term.Parse([]byte(text)) // "" or valid
		kind, name := "parameter", p.Component+" → "+p.Name
		switch p.Component {
		case componentPolicy:
			kind, name = "policy", p.Name
		case componentOperator:
			kind, name = "operator policy", p.Name
		}
		now, _ := term.Parse([]byte(p.Value))
		r.add(kind, p.VHost, name, valued(old, had), valued(now, true))
	}
}

// sameExchange adds an existing exchange if its declaration differs from s.
func (r *Review) sameExchange(d *stagedVHost, s *exchange.Spec) {
	if x, ok := d.v.Table().Exchange(s.Name); ok {
		r.keep("exchange", d.v.Name, s.Name, aboutExchange(&x.Spec), aboutExchange(s))
	}
}

func (r *Review) sameQueue(d *stagedVHost, s *QueueSpec) {
	if q, ok := d.v.Table().Resolve(s.Name); ok {
		old := QueueOf(q)
		cfg := old.Config()
		if _, has := s.Args.Lookup("x-queue-type"); !has && d.v.defaultType(d.config) != "" {
			s.Args = old.sameType(s.Args) // the type may come from the default
		}
		present := &QueueSpec{Durable: cfg.Durable, AutoDelete: cfg.AutoDelete, Args: cfg.Args}
		r.keep("queue", d.v.Name, s.Name, aboutQueue(present), aboutQueue(s))
	}
}

// add adds an entry. The entry is new if from is nil. Otherwise the entry is added only if it changes.
func (r *Review) add(kind, vhost, name string, from, to map[string]any) {
	d := Difference{kind, vhost, name, members(from, to)}
	if from == nil {
		r.New = append(r.New, d)
	} else if len(d.Members) > 0 {
		r.Changed = append(r.Changed, d)
	}
}

func (r *Review) keep(kind, vhost, name string, is, said map[string]any) {
	if m := members(is, said); len(m) > 0 {
		r.Conflicting = append(r.Conflicting, Difference{kind, vhost, name, m})
	}
}

// members returns the differences, sorted by name.
func members(from, to map[string]any) (out []Member) {
	a, b := map[string]any{}, map[string]any{}
	flatten(a, "", from)
	flatten(b, "", to)
	all := maps.Clone(a)
	maps.Copy(all, b)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if !reflect.DeepEqual(a[name], b[name]) && (isSet(a[name]) || isSet(b[name])) {
			m := Member{name, parameter.Masked(a[name]), parameter.Masked(b[name])}
			if name == "password" {
				m.From, m.To = nil, nil
			}
			out = append(out, m)
		}
	}
	return out
}

// isSet reports whether a value differs from a missing member.
func isSet(v any) bool { return v != nil && v != false }

// flatten adds the values in m to out, including nested ones. It omits nil, "" and empty lists.
func flatten(out map[string]any, prefix string, m map[string]any) {
	for name, v := range m {
		switch v := v.(type) {
		case map[string]any:
			flatten(out, prefix+name+".", v)
		case []string:
			if len(v) > 0 {
				out[prefix+name] = v
			}
		default:
			if v != nil && v != "" {
				out[prefix+name] = v
			}
		}
	}
}

// valued returns a parameter's value as an object, nil if ok is false.
func valued(v any, ok bool) map[string]any {
	if !ok {
		return nil
	}
	if m, is := v.(map[string]any); is {
		return m
	}
	return map[string]any{"value": v}
}

func aboutEntry(e auth.Entry) map[string]any {
	switch e := e.(type) {
	case auth.User:
		return map[string]any{"tags": e.Tags, "limits": map[string]any(object(e.Limits)), "password": e.PasswordHash}
	case auth.PermissionEntry:
		return map[string]any{"configure": e.Configure, "write": e.Write, "read": e.Read}
	case auth.TopicPermissionEntry:
		return map[string]any{"write": e.Write, "read": e.Read}
	}
	return nil
}

func aboutVHost(m Metadata) map[string]any {
	return map[string]any{
		"description": m.Description, "tags": m.Tags, "default_queue_type": m.DefaultQueueType,
		"tracing": m.Tracing, "protected_from_deletion": m.Protected,
	}
}

func aboutExchange(s *exchange.Spec) map[string]any {
	return map[string]any{
		"type": s.Type, "durable": s.Durable, "auto_delete": s.AutoDelete, "internal": s.Internal,
		"arguments": term.Object(s.Args),
	}
}

func aboutQueue(s *QueueSpec) map[string]any {
	return map[string]any{"durable": s.Durable, "auto_delete": s.AutoDelete, "arguments": term.Object(s.Args)}
}
