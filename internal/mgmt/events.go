package mgmt

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/term"
)

// tell publishes an event about an action of the user, if there are bindings for events, and notes it for the audit
// log. pairs are names and values of headers.
func (r *request) tell(event string, pairs ...any) {
	r.noteChange(event, pairs)
	r.srv.opt.Broker.Event(event, func() amqp.Table {
		t := make(amqp.Table, 0, len(pairs)/2+2)
		for i := 0; i < len(pairs); i += 2 {
			t = append(t, amqp.Field{Name: pairs[i].(string), Value: header(pairs[i+1])})
		}
		return append(t, amqp.Field{Name: "user_who_performed_action", Value: r.user.UserName})
	})
}

// header converts a value of a definition to a header's value.
func header(v any) any {
	switch v := v.(type) {
	case []string:
		a := make(amqp.Array, len(v))
		for i, s := range v {
			a[i] = s
		}
		return a
	case map[string]int64:
		t := amqp.Table{}
		for name, n := range v {
			t = append(t, amqp.Field{Name: name, Value: n})
		}
		return t
	}
	t, err := term.Table(map[string]any{"": v})
	if err != nil {
		return term.JSONErlang(v) // null has no equivalent in a table
	}
	return t[0].Value
}

// tellPolicy publishes the event for a policy that was set. As in RabbitMQ an operator policy is reported as a
// parameter too.
func (r *request) tellPolicy(p policy.Policy, operator bool) {
	if p.ApplyTo == "" {
		p.ApplyTo = "all"
	}
	if operator {
		r.tell("parameter.set", "vhost", r.vhost.Name, "component", "operator_policy", "name", p.Name,
			"value", p.Parameter())
	}
	r.tell("policy.set", "vhost", r.vhost.Name, "name", p.Name, "pattern", p.Pattern, "apply-to", p.ApplyTo,
		"priority", p.Priority, "definition", p.Definition)
}

// tellPolicyGone publishes the event for a deleted policy.
func (r *request) tellPolicyGone(name string, operator bool) {
	event := "policy.cleared"
	if operator {
		r.tell("parameter.cleared", "vhost", r.vhost.Name, "component", "operator_policy", "name", name)
		event = "operator.policy.cleared"
	}
	r.tell(event, "vhost", r.vhost.Name, "name", name)
}

// tellVHostLimits publishes the present limits of the path's vhost.
func (r *request) tellVHostLimits() {
	limits := r.vhost.Limits()
	r.tell("parameter.set", "vhost", r.vhost.Name, "component", limitsComponent, "name", "limits", "value", limits)
	r.tellLimits("vhost.limits", limits, "vhost", r.vhost.Name)
}

// tellUserLimits publishes the present limits of the path's user.
func (r *request) tellUserLimits() {
	if u, ok := r.srv.opt.Users.User(r.arg("user")); ok {
		r.tellLimits("user.limits", u.Limits, "username", u.Name)
	}
}

func (r *request) tellLimits(event string, limits map[string]int64, kind, name string) {
	pairs := []any{"name", "limits", kind, name}
	for limit, n := range limits {
		pairs = append(pairs, limit, n)
	}
	if len(limits) == 0 {
		event += ".cleared"
	} else {
		event += ".set"
	}
	r.tell(event, pairs...)
}
