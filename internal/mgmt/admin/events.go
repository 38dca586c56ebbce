package admin

import (
	"cmp"

	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// emitPolicySet publishes the event for a policy that was set. As in RabbitMQ an operator policy is reported as a
// parameter too.
func emitPolicySet(r *rest.Request, p policy.Policy, operator bool) {
	p.ApplyTo = cmp.Or(p.ApplyTo, "all")
	if operator {
		r.Emit("parameter.set", "vhost", r.VHost.Name, "component", "operator_policy", "name", p.Name,
			"value", p.Parameter())
	}
	r.Emit("policy.set", "vhost", r.VHost.Name, "name", p.Name, "pattern", p.Pattern, "apply-to", p.ApplyTo,
		"priority", p.Priority, "definition", p.Definition)
}

// emitPolicyCleared publishes the event for a deleted policy.
func emitPolicyCleared(r *rest.Request, name string, operator bool) {
	event := "policy.cleared"
	if operator {
		r.Emit("parameter.cleared", "vhost", r.VHost.Name, "component", "operator_policy", "name", name)
		event = "operator.policy.cleared"
	}
	r.Emit(event, "vhost", r.VHost.Name, "name", name)
}

// emitVHostLimits publishes the current limits of the path's vhost.
func emitVHostLimits(r *rest.Request) {
	limits := r.VHost.Limits()
	r.Emit("parameter.set", "vhost", r.VHost.Name, "component", parameter.Limits, "name", "limits", "value", limits)
	emitLimits(r, "vhost.limits", limits, "vhost", r.VHost.Name)
}

// emitUserLimits publishes the current limits of the path's user.
func (api *API) emitUserLimits(r *rest.Request) {
	if u, ok := api.Users.User(r.Param("user")); ok {
		emitLimits(r, "user.limits", u.Limits, "username", u.Name)
	}
}

func emitLimits(r *rest.Request, event string, limits map[string]int64, kind, name string) {
	pairs := []any{"name", "limits", kind, name}
	for limit, n := range limits {
		pairs = append(pairs, limit, n)
	}
	if len(limits) == 0 {
		event += ".cleared"
	} else {
		event += ".set"
	}
	r.Emit(event, pairs...)
}
