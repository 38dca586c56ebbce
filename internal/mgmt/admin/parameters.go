package admin

import (
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// These components are listed as parameters, as in RabbitMQ, but have their own functions for changes.

func listParameters(r *rest.Request) error {
	component, _ := r.LookupParam("component")
	var all []parameter.Parameter
	for _, v := range r.ReadableVHosts() {
		all = append(all, parametersOf(v, component)...)
	}
	return rest.WriteList(r, view.Source[parameter.Parameter]{Items: all, Put: rest.WithRequest(r, writeParameter)})
}

// parametersOf returns a vhost's parameters, for one component or for all.
func parametersOf(v *broker.VHost, component string) []parameter.Parameter {
	all := v.Parameters(component)
	if limits := v.Limits(); len(limits) > 0 && (component == "" || component == parameter.Limits) {
		all = append(all, parameter.Parameter{VHost: v.Name, Component: parameter.Limits, Name: "limits",
			Value: limits})
	}
	if component == "" || component == parameter.OperatorPolicy {
		for _, p := range v.Policies(true).All() {
			all = append(all, parameter.Parameter{
				VHost: v.Name, Component: parameter.OperatorPolicy, Name: p.Name, Value: p.Parameter(),
			})
		}
	}
	return all
}

// writeParameter writes p. Only administrators see the secrets in its URIs.
func writeParameter(r *rest.Request, e *view.Encoder, p parameter.Parameter) {
	if parameter.IsLink(p.Component) && !r.User.HasTag("administrator") {
		p.Value = parameter.Masked(p.Value)
	}
	writeValue(e, p.Value)
	e.String("vhost", p.VHost)
	e.String("component", p.Component)
	e.String("name", p.Name)
	if !p.Author.IsZero() {
		e.Map("defined_by", map[string]any{"user": p.Author.User, "authn": p.Author.Authn, "authz": p.Author.Authz})
	}
}

func writeValue(e *view.Encoder, v any) {
	if limits, ok := v.(map[string]int64); ok {
		view.Counts(e, "value", limits)
		return
	}
	e.Value("value", v)
}

func getParameter(r *rest.Request) error {
	all := parametersOf(r.VHost, r.Param("component"))
	at := slices.IndexFunc(all, func(p parameter.Parameter) bool { return p.Name == r.Param("name") })
	if at < 0 {
		return rest.ErrNotFound
	}
	return r.WriteObject(func(e *view.Encoder) { writeParameter(r, e, all[at]) })
}

// readValue returns the required member called value.
func readValue(r *rest.Request) (any, error) {
	b := r.ReadJSON()
	b.Require("value")
	return b.Members["value"], b.Err
}

func (api *API) putParameter(r *rest.Request) error {
	component := r.Param("component")
	if component == "policy" || component == parameter.OperatorPolicy {
		return rest.BadRequest("policies may not be set using this method")
	}
	if err := mayChange(r, component); err != nil {
		return err
	}
	value, err := readValue(r)
	if err != nil {
		return err
	}
	name := r.Param("name")
	stored, exists := r.VHost.Parameter(component, name)
	value, err = unmask(r, value, stored.Value)
	if err != nil {
		return err
	}
	if err := api.mayLink(r, value); err != nil {
		return err
	}
	if err := r.VHost.SetParameter(component, name, value, linkAuthor(r)); err != nil {
		return err
	}
	r.Emit("parameter.set", "vhost", r.VHost.Name, "component", component, "name", name,
		"value", parameter.Masked(value))
	return r.Stored(!exists)
}

// mayChange returns an error if the user, a policymaker, may not change the parameters of a component. The limits of a
// vhost exist to restrain its users.
func mayChange(r *rest.Request, component string) error {
	if component == parameter.Limits {
		return r.Authorize(rest.Admin)
	}
	return nil
}

// mayChangeGlobal returns an error if the user, a policymaker, may not change the path's global parameter, because the
// parameter steers the whole cluster, its federation links or a migration.
func mayChangeGlobal(r *rest.Request) error {
	for _, prefix := range []string{"cluster_", "internal", "migration", "mqtt_"} {
		if strings.HasPrefix(r.Param("name"), prefix) {
			return r.Authorize(rest.Admin)
		}
	}
	return nil
}

func deleteParameter(r *rest.Request) error {
	if err := mayChange(r, r.Param("component")); err != nil {
		return err
	}
	switch component := r.Param("component"); component {
	case "policy", parameter.OperatorPolicy, "trace": // these have their own paths, some of which require more rights
		return rest.ErrNotFound
	default:
		return removeParameter(r, component)
	}
}

func removeParameter(r *rest.Request, component string) error {
	if err := rest.CheckFound(r.VHost.DeleteParameter(component, r.Param("name"))); err != nil {
		return err
	}
	r.Emit("parameter.cleared", "vhost", r.VHost.Name, "component", component, "name", r.Param("name"))
	return r.NoContent()
}

func listGlobalParameters(r *rest.Request) error {
	return rest.WriteList(r, view.Source[parameter.Parameter]{
		Items: r.Broker().GlobalParameters(),
		Put:   writeGlobalParameter,
	})
}

func writeGlobalParameter(e *view.Encoder, p parameter.Parameter) {
	e.String("name", p.Name)
	e.Value("value", p.Value)
}

func getGlobalParameter(r *rest.Request) error {
	v, ok := r.Broker().GlobalParameter(r.Param("name"))
	if !ok {
		return rest.ErrNotFound
	}
	p := parameter.Parameter{Name: r.Param("name"), Value: v}
	return r.WriteObject(func(e *view.Encoder) { writeGlobalParameter(e, p) })
}

func putGlobalParameter(r *rest.Request) error {
	if err := mayChangeGlobal(r); err != nil {
		return err
	}
	value, err := readValue(r)
	if err != nil {
		return err
	}
	_, exists := r.Broker().GlobalParameter(r.Param("name"))
	if err := r.Broker().SetGlobalParameter(r.Param("name"), value); err != nil {
		return err
	}
	r.Emit("parameter.set", "component", "global", "name", r.Param("name"), "value", parameter.Masked(value))
	return r.Stored(!exists)
}

func deleteGlobalParameter(r *rest.Request) error {
	if err := mayChangeGlobal(r); err != nil {
		return err
	}
	if err := rest.CheckFound(r.Broker().DeleteGlobalParameter(r.Param("name"))); err != nil {
		return err
	}
	r.Emit("parameter.cleared", "component", "global", "name", r.Param("name"))
	return r.NoContent()
}

func getClusterName(r *rest.Request) error {
	return r.WriteObject(func(e *view.Encoder) { e.String("name", r.Broker().ClusterName()) })
}

func putClusterName(r *rest.Request) error {
	b := r.ReadJSON()
	b.Require("name")
	name := b.String("name", "")
	if b.Err != nil {
		return b.Err
	}
	return r.NoContentUnless(r.Broker().SetClusterName(name))
}
