package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/queue"
)

// This file finds queues whose replicas are healthy, but fewer than a policy asks for. Such a queue looks safe until
// its node fails.

// patternSteps limits the matching of one vhost's policies in one pass, because tenants write the patterns.
const patternSteps = 2_000_000

// haPolicies finds the policies with ha-mode in one vhost, during one pass.
type haPolicies struct {
	set    *policy.Set
	budget *policy.Budget
}

func haPoliciesOf(v *broker.VHost) haPolicies {
	return haPolicies{v.MirroringPolicies(), policy.NewBudget(patternSteps)}
}

// first returns the first policy that matches a classic queue; nil if there is none, or if the budget is spent.
func (h haPolicies) first(name string) *policy.Policy {
	found := h.set.Match(name, policy.Classic, h.budget).Effective
	if h.budget.Spent() {
		return nil
	}
	return found
}

// checkHAPolicy examines a queue that this node leads. A standalone node reports nothing, because it often has the
// definitions of a cluster for development.
func (p *pass) checkHAPolicy(q *examined, policies haPolicies) {
	cfg, effective := q.Config(), q.Effective()
	if p.cluster == nil || cfg.Exclusive || cfg.Type == queue.Quorum {
		return
	}
	switch params := effective.Definition["ha-params"]; effective.Definition["ha-mode"] {
	case "exactly":
		count, _ := params.(int64)
		p.checkCopyCount(q, count)
	case "nodes":
		names, _ := params.([]any)
		p.checkNamedNodes(q, names)
	case nil:
		if effective.User != nil && cfg.Durable && !q.IsStream() && cfg.Subscribed == nil {
			p.checkOverridden(q, effective.User, policies)
		}
	}
}

// checkCopyCount examines the ha-params of the mode exactly.
func (p *pass) checkCopyCount(q *examined, count int64) {
	if count <= int64(len(p.nodes)) {
		return
	}
	p.reportUnmet(q, Finding{
		Cause:  fmt.Sprintf("Its policy asks for %d copies, but the cluster has fewer nodes.", count),
		Remedy: "Add nodes to the cluster, or lower ha-params.",
	})
}

// checkNamedNodes examines the ha-params of the mode nodes.
func (p *pass) checkNamedNodes(q *examined, names []any) {
	for _, name := range names[:min(len(names), len(p.nodes)+1)] { // so many distinct names include an unknown name
		if slices.ContainsFunc(p.nodes, func(n rest.ClusterNode) bool { return n.Name == name }) {
			continue
		}
		text, _ := name.(string)
		p.reportUnmet(q, Finding{
			Cause:  fmt.Sprintf("Its policy names the node '%s', which is not in the cluster.", shortened(text)),
			Remedy: "Correct the name in ha-params, or add that node. mqctl cluster_status lists the nodes.",
		})
		return
	}
}

// checkOverridden examines a classic queue whose policy, winner, has no ha-mode.
func (p *pass) checkOverridden(q *examined, winner *policy.Policy, policies haPolicies) {
	overridden := policies.first(q.name)
	if overridden == nil {
		return
	}
	vhost := q.vhost // q is reused
	p.reportUnmet(q, Finding{
		Cause: fmt.Sprintf("The queue is not mirrored. Only one policy applies to a queue, and policy '%s' has no "+
			"ha-mode.", shortened(winner.Name)),
		notes: []note{{
			text:    fmt.Sprintf("Policy '%s' has ha-mode, but is overridden.", shortened(overridden.Name)),
			visible: func(r *rest.Request) bool { return r.CanRead(vhost) },
		}},
		Remedy: "Add the ha- keys to the policy that applies.",
	})
}

func (p *pass) reportUnmet(q *examined, f Finding) {
	f.Problem = capitalised(q.String()) + " has fewer copies than a policy asks for."
	f.Remedy += ignoreQueueHint
	f.Commands = []string{mqctlIn(q.vhost, "list_policies")}
	p.reportQueue(unmetHAPolicy, q, time.Time{}, f)
}
