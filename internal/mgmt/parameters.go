package mgmt

import (
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// These components are listed as parameters, as in RabbitMQ, but have their own functions for changes.
const (
	limitsComponent   = "vhost-limits"
	operatorComponent = "operator_policy"
)

func (r *request) parameters() error {
	component := ""
	if at := r.path.arg("component"); at >= 0 {
		component = r.args[at]
	}
	var all []broker.Parameter
	for _, v := range r.vhostsInView() {
		all = append(all, parametersOf(v, component)...)
	}
	return list(r, view.Source[broker.Parameter]{Items: all, Put: r.writeParameter})
}

// parametersOf returns a vhost's parameters, for one component or for all.
func parametersOf(v *broker.VHost, component string) []broker.Parameter {
	all := v.Parameters(component)
	if limits := v.Limits(); len(limits) > 0 && (component == "" || component == limitsComponent) {
		all = append(all, broker.Parameter{VHost: v.Name, Component: limitsComponent, Name: "limits", Value: limits})
	}
	if component == "" || component == operatorComponent {
		for _, p := range v.Policies(true) {
			all = append(all, broker.Parameter{
				VHost: v.Name, Component: operatorComponent, Name: p.Name, Value: p.Parameter(),
			})
		}
	}
	return all
}

// writeParameter writes p. Only administrators see the secrets in its URIs.
func (r *request) writeParameter(e *view.Encoder, p broker.Parameter) {
	if parameter.IsLink(p.Component) && !r.user.HasTag("administrator") {
		p.Value = parameter.Masked(p.Value)
	}
	putValue(e, p.Value)
	e.String("vhost", p.VHost)
	e.String("component", p.Component)
	e.String("name", p.Name)
	if !p.Author.IsZero() {
		e.Map("defined_by", map[string]any{"user": p.Author.User, "authn": p.Author.Authn, "authz": p.Author.Authz})
	}
}

func putValue(e *view.Encoder, v any) {
	if limits, ok := v.(map[string]int64); ok {
		putLimits(e, "value", limits)
		return
	}
	e.Value("value", v)
}

func (r *request) oneParameter() error {
	all := parametersOf(r.vhost, r.arg("component"))
	at := slices.IndexFunc(all, func(p broker.Parameter) bool { return p.Name == r.arg("name") })
	if at < 0 {
		return errNotFound
	}
	return r.object(func(e *view.Encoder) { r.writeParameter(e, all[at]) })
}

// value returns the required member called value.
func (r *request) value() (any, error) {
	b, err := r.body(maxBody)
	if err != nil {
		return nil, err
	}
	b.need("value")
	return b.members["value"], b.err
}

func (r *request) putParameter() error {
	component := r.arg("component")
	if component == "policy" || component == operatorComponent {
		return badRequest("policies may not be set using this method")
	}
	if err := r.mayChange(component); err != nil {
		return err
	}
	value, err := r.value()
	if err != nil {
		return err
	}
	name := r.arg("name")
	stored, exists := r.vhost.Parameter(component, name)
	value, err = r.unmasked(value, stored.Value)
	if err != nil {
		return err
	}
	if err := r.mayLink(value); err != nil {
		return err
	}
	if err := r.vhost.SetParameter(component, name, value, r.author()); err != nil {
		return err
	}
	r.tell("parameter.set", "vhost", r.vhost.Name, "component", component, "name", name,
		"value", parameter.Masked(value))
	return r.put(!exists)
}

// mayChange returns an error if the user, a policymaker, may not change the parameters of a component. The limits of a
// vhost exist to restrain its users.
func (r *request) mayChange(component string) error {
	if component == limitsComponent {
		return r.allowed(admin)
	}
	return nil
}

// mayChangeGlobal returns an error if the user, a policymaker, may not change the path's global parameter, because it
// steers the whole cluster, its federation links or a migration.
func (r *request) mayChangeGlobal() error {
	for _, prefix := range []string{"cluster_", "internal", "migration", "mqtt_"} {
		if strings.HasPrefix(r.arg("name"), prefix) {
			return r.allowed(admin)
		}
	}
	return nil
}

func (r *request) deleteParameter() error {
	if err := r.mayChange(r.arg("component")); err != nil {
		return err
	}
	switch component := r.arg("component"); component {
	case "policy", operatorComponent, "trace": // these have their own paths, some of which require more rights
		return errNotFound
	default:
		return r.forgetParameter(component)
	}
}

func (r *request) forgetParameter(component string) error {
	if err := gone(r.vhost.DeleteParameter(component, r.arg("name"))); err != nil {
		return err
	}
	r.tell("parameter.cleared", "vhost", r.vhost.Name, "component", component, "name", r.arg("name"))
	return r.done()
}

func (r *request) globalParameters() error {
	return list(r, view.Source[broker.Parameter]{Items: r.srv.opt.Broker.GlobalParameters(), Put: putGlobalParameter})
}

func putGlobalParameter(e *view.Encoder, p broker.Parameter) {
	e.String("name", p.Name)
	e.Value("value", p.Value)
}

func (r *request) oneGlobalParameter() error {
	v, ok := r.srv.opt.Broker.GlobalParameter(r.arg("name"))
	if !ok {
		return errNotFound
	}
	return r.object(func(e *view.Encoder) { putGlobalParameter(e, broker.Parameter{Name: r.arg("name"), Value: v}) })
}

func (r *request) putGlobalParameter() error {
	if err := r.mayChangeGlobal(); err != nil {
		return err
	}
	value, err := r.value()
	if err != nil {
		return err
	}
	_, exists := r.srv.opt.Broker.GlobalParameter(r.arg("name"))
	if err := r.srv.opt.Broker.SetGlobalParameter(r.arg("name"), value); err != nil {
		return err
	}
	r.tell("parameter.set", "component", "global", "name", r.arg("name"), "value", parameter.Masked(value))
	return r.put(!exists)
}

func (r *request) deleteGlobalParameter() error {
	if err := r.mayChangeGlobal(); err != nil {
		return err
	}
	if err := gone(r.srv.opt.Broker.DeleteGlobalParameter(r.arg("name"))); err != nil {
		return err
	}
	r.tell("parameter.cleared", "component", "global", "name", r.arg("name"))
	return r.done()
}

func (r *request) clusterName() error {
	return r.object(func(e *view.Encoder) { e.String("name", r.srv.opt.Broker.ClusterName()) })
}

func (r *request) putClusterName() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	b.need("name")
	name := b.string("name", "")
	if b.err != nil {
		return b.err
	}
	if err := r.srv.opt.Broker.SetClusterName(name); err != nil {
		return err
	}
	return r.done()
}
