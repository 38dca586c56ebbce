package transfer

import (
	"maps"
	"reflect"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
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

// ReviewImport returns the effect that ImportInto would have.
func ReviewImport(b *broker.Broker, v *broker.VHost, doc *definitions.Document, user string) (*Review, error) {
	r := new(Review)
	d, err := b.Draft(user, func(d *broker.Draft) error {
		d.Kept = func(vhost string, is, said any) {
			if m := members(about(is), about(said)); len(m) > 0 {
				kind, name := nameOf(said)
				r.Conflicting = append(r.Conflicting, Difference{kind, vhost, name, m})
			}
		}
		was := *d.Users() // a copy is enough, since its maps are cloned before they are changed
		err := addDocument(d, v, doc)
		r.users(&was, d.Users().Entries())
		return err
	})
	if err != nil {
		return nil, err
	}
	r.Refused = d.Skipped
	d.Changes(func(vhost string, from, to any) {
		switch kind, name := nameOf(to); {
		case kind == "vhost":
			r.add(kind, "", vhost, about(from), about(to))
		case kind != "exchange" || !amqp.IsReservedName(name):
			r.add(kind, vhost, name, about(from), about(to))
		}
	})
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
		case auth.AccessKey:
			k = key{"access key", e.VHost, e.ID}
		}
		if last[k] == nil {
			order = append(order, k)
		}
		last[k] = e
	}
	for _, k := range order {
		r.add(k.kind, k.vhost, k.name, about(was.Now(last[k])), about(last[k]))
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
			if name == "password" || name == "encrypted_secret" {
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

// nameOf returns the kind and the name of a definition from broker.Draft.Changes.
func nameOf(definition any) (kind, name string) {
	switch d := definition.(type) {
	case *exchange.Spec:
		return "exchange", d.Name
	case *broker.QueueSpec:
		return "queue", d.Name
	case *exchange.Binding:
		return "binding", d.Source + " → " + d.Destination
	case parameter.Parameter:
		kinds := map[string]string{"": "global parameter", parameter.Policy: "policy",
			parameter.OperatorPolicy: "operator policy"}
		if kind, ok := kinds[d.Component]; ok {
			return kind, d.Name
		}
		return "parameter", d.Component + " → " + d.Name
	}
	return "vhost", ""
}

// about returns the members of an auth.Entry, or of a definition from broker.Draft.Changes; nil for nil.
func about(definition any) map[string]any {
	switch d := definition.(type) {
	case auth.User:
		return map[string]any{"tags": d.Tags, "limits": map[string]any(object(d.Limits)), "password": d.PasswordHash}
	case auth.PermissionEntry:
		return map[string]any{"configure": d.Configure, "write": d.Write, "read": d.Read}
	case auth.TopicPermissionEntry:
		return map[string]any{"write": d.Write, "read": d.Read}
	case auth.AccessKey:
		return map[string]any{"user": d.User, "encrypted_secret": d.Ciphertexts}
	case definitions.Metadata:
		return map[string]any{
			"description": d.Description, "tags": d.Tags, "default_queue_type": d.DefaultQueueType,
			"tracing": d.Tracing, "protected_from_deletion": d.Protected,
		}
	case *exchange.Spec:
		return map[string]any{
			"type": d.Type, "durable": d.Durable, "auto_delete": d.AutoDelete, "internal": d.Internal,
			"arguments": term.Object(d.Args),
		}
	case *broker.QueueSpec:
		return map[string]any{"durable": d.Durable, "auto_delete": d.AutoDelete, "arguments": term.Object(d.Args)}
	case *exchange.Binding:
		return map[string]any{"routing_key": d.Key, "arguments": term.Object(d.Args)}
	case parameter.Parameter:
		if m, is := d.Value.(map[string]any); is {
			return m
		}
		return map[string]any{"value": d.Value}
	}
	return nil
}
