package admin

import (
	"net/http"

	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// listPolicies returns the function that lists policies or operator policies.
func listPolicies(operator bool) rest.Handler {
	return func(r *rest.Request) error {
		var all []policy.Policy
		for _, v := range r.ReadableVHosts() {
			all = append(all, v.Policies(operator).All()...)
		}
		return rest.WriteList(r, view.Source[policy.Policy]{Items: all, Put: writePolicy})
	}
}

func writePolicy(e *view.Encoder, p policy.Policy) {
	e.String("vhost", p.VHost)
	e.String("name", p.Name)
	e.String("pattern", p.Pattern)
	e.String("apply-to", p.ApplyTo)
	e.Map("definition", p.Definition)
	e.Int("priority", p.Priority)
}

func getPolicy(operator bool) rest.Handler {
	return func(r *rest.Request) error {
		p, ok := r.VHost.Policy(r.Param("name"), operator)
		if !ok {
			return rest.ErrNotFound
		}
		return r.WriteObject(func(e *view.Encoder) { writePolicy(e, p) })
	}
}

// readPolicy returns the policy in the body, with the name in the path.
func readPolicy(r *rest.Request) (policy.Policy, error) {
	b := r.ReadJSON()
	b.Require("pattern", "definition")
	definition, ok := b.Members["definition"].(map[string]any)
	if !ok {
		b.Fail("definition is not an object")
	}
	priority, ok := b.Members["priority"].(int64)
	if v := b.Members["priority"]; v != nil && !ok {
		b.Fail("priority should be a number, actually was %s", term.JSONErlang(v))
	}
	return policy.Policy{Name: r.Param("name"), Pattern: b.String("pattern", ""), ApplyTo: b.String("apply-to", ""),
		Priority: priority, Definition: definition}, b.Err
}

func putPolicy(operator bool) rest.Handler {
	return func(r *rest.Request) error {
		p, err := readPolicy(r)
		if err != nil {
			return err
		}
		_, exists := r.VHost.Policy(p.Name, operator)
		if err := r.VHost.SetPolicy(p, operator); err != nil {
			return err
		}
		emitPolicySet(r, p, operator)
		return r.Stored(!exists)
	}
}

// unlessFixed refuses a change of operator policies if the settings forbid such changes. The control socket is exempt.
func (api *API) unlessFixed(change rest.Handler) rest.Handler {
	return func(r *rest.Request) error {
		if api.FixedOperatorPolicies && !r.Local() {
			return rest.NewError(http.StatusMethodNotAllowed, "method_not_allowed",
				"Broker settings disallow editing of operator policies.")
		}
		return change(r)
	}
}

func deletePolicy(operator bool) rest.Handler {
	return func(r *rest.Request) error {
		if err := rest.CheckFound(r.VHost.DeletePolicy(r.Param("name"), operator)); err != nil {
			return err
		}
		emitPolicyCleared(r, r.Param("name"), operator)
		return r.NoContent()
	}
}
