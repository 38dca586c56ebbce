package inspect

import (
	"cmp"
	"context"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/policy"
)

// A PolicyMatch is a queue or an exchange that a policy matches.
type PolicyMatch struct {
	Name           string
	Exchange       bool
	Applies        bool   // no other policy takes precedence
	PlacesReplicas bool   // of this stream, whether the policy applies or not
	Current        string // name of the policy that applies at present, "" if none does
}

// previewFactor multiplies the budget of a change for its preview, which matches all policies, on its own goroutine.
const previewFactor = 10

// Preview returns the objects that p would match, sorted by name. The definition of p matters only for streams. It
// returns an error if the pattern is invalid or takes too many steps, or if ctx ends.
func Preview(ctx context.Context, v *broker.VHost, p policy.Policy, operator bool) (out []PolicyMatch, err error) {
	p.ApplyTo = cmp.Or(p.ApplyTo, "all")
	now := v.Policies(operator)
	alone, err := new(policy.Set).With(p)
	if err != nil {
		return nil, err
	}
	next, err := now.With(p)
	if err != nil {
		return nil, err
	}
	budget := policy.NewBudget(previewFactor * v.ChangeSteps())
	look := func(name string, k policy.Kind) {
		if ctx.Err() != nil {
			return
		}
		if own := alone.Match(name, k, budget); own.Effective == nil && own.Placement == nil {
			return
		}
		won := next.Match(name, k, budget)
		r := PolicyMatch{
			Name: name, Exchange: k == policy.Exchange,
			Applies:        won.Effective != nil && won.Effective.Name == p.Name,
			PlacesReplicas: won.Placement != nil && won.Placement.Name == p.Name,
		}
		if was := now.Match(name, k, budget).Effective; was != nil {
			r.Current = was.Name
		}
		out = append(out, r)
	}
	for q := range v.Table().Queues() {
		cfg := broker.QueueOf(q).Config()
		look(cfg.Name, policy.Kind(cfg.Type.String()))
	}
	for x := range v.Table().Exchanges() {
		if x.Name != "" { // policies do not apply to the default exchange
			look(x.Name, policy.Exchange)
		}
	}
	if budget.Spent() {
		return nil, policy.ErrCostly(budget)
	}
	slices.SortFunc(out, func(a, b PolicyMatch) int { return cmp.Compare(a.Name, b.Name) })
	return out, ctx.Err()
}
