package mgmt

import (
	"net/http"

	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/term"
)

// policies returns the function that lists policies or operator policies.
func policies(operator bool) func(*request) error {
	return func(r *request) error {
		var all []policy.Policy
		for _, v := range r.vhostsInView() {
			all = append(all, v.Policies(operator)...)
		}
		return list(r, view.Source[policy.Policy]{Items: all, Put: putPolicyFields})
	}
}

func putPolicyFields(e *view.Encoder, p policy.Policy) {
	e.String("vhost", p.VHost)
	e.String("name", p.Name)
	e.String("pattern", p.Pattern)
	e.String("apply-to", p.ApplyTo)
	e.Map("definition", p.Definition)
	e.Int("priority", p.Priority)
}

func onePolicy(operator bool) func(*request) error {
	return func(r *request) error {
		p, ok := r.vhost.Policy(r.arg("name"), operator)
		if !ok {
			return errNotFound
		}
		return r.object(func(e *view.Encoder) { putPolicyFields(e, p) })
	}
}

// readPolicy returns the policy in the body, with the name in the path.
func (r *request) readPolicy() (p policy.Policy, err error) {
	b, err := r.body(maxBody)
	if err != nil {
		return p, err
	}
	b.need("pattern", "definition")
	definition, ok := b.members["definition"].(map[string]any)
	if !ok {
		b.fail("definition is not an object")
	}
	priority, ok := b.members["priority"].(int64)
	if v := b.members["priority"]; v != nil && !ok {
		b.fail("priority should be a number, actually was %s", term.JSONErlang(v))
	}
	return policy.Policy{Name: r.arg("name"), Pattern: b.string("pattern", ""), ApplyTo: b.string("apply-to", ""),
		Priority: priority, Definition: definition}, b.err
}

func putPolicy(operator bool) func(*request) error {
	return func(r *request) error {
		p, err := r.readPolicy()
		if err != nil {
			return err
		}
		_, exists := r.vhost.Policy(p.Name, operator)
		if err := r.vhost.SetPolicy(p, operator); err != nil {
			return err
		}
		r.tellPolicy(p, operator)
		return r.put(!exists)
	}
}

// policiesFixed reports whether the settings forbid changing operator policies. Requests on the Unix socket are exempt.
func (r *request) policiesFixed() bool {
	return r.srv.opt.API.FixedOperatorPolicies && r.Context().Value(localKey{}) == nil
}

func unlessFixed(change func(*request) error) func(*request) error {
	return func(r *request) error {
		if r.policiesFixed() {
			return &fault{http.StatusMethodNotAllowed, "method_not_allowed",
				"Broker settings disallow editing of operator policies."}
		}
		return change(r)
	}
}

func deletePolicy(operator bool) func(*request) error {
	return func(r *request) error {
		if err := gone(r.vhost.DeletePolicy(r.arg("name"), operator)); err != nil {
			return err
		}
		r.tellPolicyGone(r.arg("name"), operator)
		return r.done()
	}
}
