package broker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/observability/trace"
)

// A vhostConfig has the metadata, parameters, limits, policies and traces of a vhost. It is immutable. A
// change produces a new version, which is published as a whole.
type vhostConfig struct {
	metadata   vhostRecord
	parameters map[parameterID]any // of all components except those below
	limits     map[string]int64
	policies   *policy.Set
	operator   *policy.Set
	traces     *trace.Set
	sizes      map[parameterID]int // of all parameters, see parameterRecord.footprint
	bytes      int                 // the sum of sizes

	merged *sync.Map // cache: mergeKey → *Effective. Replaced together with policies or operator
}

type parameterID struct{ component, name string }

func newVHostConfig(about vhostRecord) *vhostConfig {
	none := new(policy.Set)
	return &vhostConfig{metadata: about, policies: none, operator: none, merged: new(sync.Map)}
}

// put returns a copy of r with a valid parameter added or replaced. All parameters enter memory through this function.
func (r *vhostConfig) put(p parameterRecord) (*vhostConfig, error) {
	value, err := term.Parse([]byte(p.Value))
	if err != nil {
		return nil, err
	}
	next := *r
	next.resize(parameterID{p.Component, p.Name}, p.footprint())
	switch p.Component {
	case parameter.Policy, parameter.OperatorPolicy:
		next.merged = new(sync.Map)
		var to policy.Policy
		to, err = policy.FromStored(p.VHost, p.Name, value)
		if err == nil {
			set := next.set(p.Component)
			*set, err = (*set).With(to)
		}
	case parameter.Limits:
		next.limits, err = limitsFrom(value)
	case parameter.Trace:
		var d trace.Definition
		d, err = trace.FromParameter(p.VHost, p.Name, value)
		if err == nil {
			next.traces, err = r.traces.With(d)
		}
	default:
		next.parameters = maps.Clone(r.parameters)
		container.Put(&next.parameters, parameterID{p.Component, p.Name}, value)
	}
	return &next, err
}

// resize records the footprint of a parameter in a copy that is not shared yet. 0 removes the parameter.
func (r *vhostConfig) resize(id parameterID, bytes int) {
	sizes := make(map[parameterID]int, len(r.sizes)+1)
	maps.Copy(sizes, r.sizes)
	r.bytes += bytes - sizes[id]
	sizes[id] = bytes
	if bytes == 0 {
		delete(sizes, id)
	}
	r.sizes = sizes
}

// growth returns how much room a new value of a parameter needs, in bytes. Limits and operator policies need none,
// because the operator needs them to restrict a vhost that is too large.
func (r *vhostConfig) growth(p *parameterRecord) int {
	if p.Component == parameter.Limits || p.Component == parameter.OperatorPolicy {
		return 0
	}
	return p.footprint() - r.sizes[parameterID{p.Component, p.Name}]
}

// same reports whether r already contains the parameter with this value.
func (r *vhostConfig) same(p parameterRecord) bool {
	switch p.Component {
	case parameter.Policy, parameter.OperatorPolicy:
		old := (*r.set(p.Component)).Named(p.Name)
		return old != nil && policyRecord(old, p.Component) == p
	case parameter.Limits:
		return r.limits != nil && limitsRecord(p.VHost, r.limits) == p
	case parameter.Trace:
		old := r.traces.Named(p.Name)
		return old != nil && traceRecord(&old.Definition) == p
	}
	old, ok := r.parameters[parameterID{p.Component, p.Name}]
	return ok && term.JSON(old) == p.Value
}

// drop returns a copy of r without a parameter.
func (r *vhostConfig) drop(id parameterID) *vhostConfig {
	next := *r
	next.resize(id, 0)
	switch id.component {
	case parameter.Policy, parameter.OperatorPolicy:
		next.merged = new(sync.Map)
		set := next.set(id.component)
		*set = (*set).Without(id.name)
	case parameter.Limits:
		next.limits = nil
	case parameter.Trace:
		next.traces = r.traces.Without(id.name)
	default:
		next.parameters = maps.Clone(r.parameters)
		delete(next.parameters, id)
	}
	return &next
}

func (r *vhostConfig) set(component string) **policy.Set {
	if component == parameter.OperatorPolicy {
		return &r.operator
	}
	return &r.policies
}

// records returns all parameters in their stored form, sorted.
func (r *vhostConfig) records() (out []parameterRecord) {
	for id, value := range r.parameters {
		out = append(out, parameterRecord{
			VHost: r.metadata.Name, Component: id.component, Name: id.name, Value: term.JSON(value),
		})
	}
	for _, p := range r.policies.All() {
		out = append(out, policyRecord(&p, parameter.Policy))
	}
	for _, p := range r.operator.All() {
		out = append(out, policyRecord(&p, parameter.OperatorPolicy))
	}
	if r.limits != nil {
		out = append(out, limitsRecord(r.metadata.Name, r.limits))
	}
	for _, t := range r.traces.All() {
		out = append(out, traceRecord(&t.Definition))
	}
	slices.SortFunc(out, func(a, b parameterRecord) int {
		return cmp.Or(cmp.Compare(a.Component, b.Component), cmp.Compare(a.Name, b.Name))
	})
	return out
}

func policyRecord(p *policy.Policy, component string) parameterRecord {
	return parameterRecord{VHost: p.VHost, Component: component, Name: p.Name, Value: term.JSON(p.Parameter())}
}

func limitsFrom(value any) (map[string]int64, error) {
	m, _ := value.(map[string]any)
	out := make(map[string]int64, len(m))
	for name, v := range m {
		n, ok := v.(int64)
		if !ok {
			return nil, fmt.Errorf("the limit %s is not an integer", name)
		}
		out[name] = n
	}
	return out, nil
}

// An Effective contains the policies that apply to a queue or exchange. The policies never change.
type Effective struct {
	User, Operator *policy.Policy // nil: none
	Definition     map[string]any // both merged; for a stream with the keys that place it, see policy.Match

	user, operator *policy.Policy  // the two sides of Definition
	sets           [2]*policy.Set  // the policies and operator policies that were searched
	found          [2]policy.Match // in each of sets
	deliverRate    int64           // see Queue.DeliverRate
	warned         atomic.Bool     // see Queue.warnOfMinInSync
}

// effective returns the policies that apply to the queue or exchange called name.
func (r *vhostConfig) effective(name string, k policy.Kind) *Effective {
	return r.matcher(nil).match(nil, name, k)
}

// changeConfig replaces v's configuration by the result of edit, unless the result is nil, and applies the new
// configuration to queues and exchanges.
func (v *VHost) changeConfig(env changeEnv, edit func(*vhostConfig) (*vhostConfig, error)) error {
	next, err := edit(v.config.Load())
	if err != nil || next == nil {
		return err
	}
	var budget *policy.Budget
	if env.budgeted {
		budget = policy.NewBudget(leeway * v.ChangeSteps())
	}
	m := next.matcher(budget)
	table, queues := m.exchanges(v.Table()), m.queues(v.logged())
	if budget.Spent() {
		return policy.ErrCostly(budget)
	}
	v.config.Store(next)
	v.broker.quotas.LimitsChanged()
	v.table.Store(next.traced(table))
	v.applyPolicies(queues, env.by)
	if v.Table().UnloggedCount() > 0 { // the proposer has counted their steps
		v.applyPolicies(next.matcher(nil).queues(v.Table()), env.by)
	}
	v.broker.applyMirrorPolicies(env.placement, v)
	return nil
}
