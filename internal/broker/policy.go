package broker

import (
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/queue"
)

// Policies returns the vhost's policies, or its operator policies, sorted by name.
func (v *VHost) Policies(operator bool) []policy.Policy {
	return (*v.rules.Load().set(component(operator))).All()
}

// Policy returns the policy, or the operator policy, called name.
func (v *VHost) Policy(name string, operator bool) (policy.Policy, bool) {
	if p := (*v.rules.Load().set(component(operator))).Named(name); p != nil {
		return *p, true
	}
	return policy.Policy{}, false
}

func component(operator bool) string {
	if operator {
		return componentOperator
	}
	return componentPolicy
}

// SetPolicy adds p, or replaces the policy of the same name. An ApplyTo of "" means all. When it returns, queues and
// exchanges use the policy, and the change is safe. The error for an invalid policy is a *parameter.Error.
func (v *VHost) SetPolicy(p policy.Policy, operator bool) error {
	p.VHost = v.Name
	r, err := policyParameter(p, operator)
	if err != nil {
		return err
	}
	return v.setParameter(r)
}

// policyParameter validates p and converts it to its stored form.
func policyParameter(p policy.Policy, operator bool) (parameterRecord, error) {
	if p.ApplyTo == "" {
		p.ApplyTo = "all"
	}
	return policyRecord(&p, component(operator)), p.Check(operator)
}

// DeletePolicy deletes a policy. It reports whether it existed.
func (v *VHost) DeletePolicy(name string, operator bool) (found bool, err error) {
	return v.deleteParameter(parameterID{component(operator), name})
}

// kind returns the kind of a queue for matching policies.
func kind(cfg *queue.Config) policy.Kind { return policy.Kind(cfg.Type.String()) }

// Effective returns the policies that apply to q.
func (q *Queue) Effective() *Effective { return q.policy.Load() }

// EffectiveExchange returns the policies that apply to the exchange called name.
func (v *VHost) EffectiveExchange(name string) *Effective {
	return v.rules.Load().effective(name, policy.Exchange)
}

// applyPolicies applies the current rules, changed by by, to all queues. In a cluster it does not wait for the queues,
// since one may have to wait for other nodes.
func (v *VHost) applyPolicies(by Owner) {
	r := v.rules.Load()
	if v.obeyed == r {
		return
	}
	v.obeyed = r
	v.recorder.Keep(r.traces)
	defer v.broker.opt.Changed()
	for t := range v.Table().Queues() {
		q := t.Value.(*Queue)
		now := r.effective(q.Config().Name, kind(q.Config()))
		if was := q.policy.Swap(now); was.User != now.User || was.Operator != now.Operator {
			switch set := settings(q.Config(), now.Definition); {
			case v.broker.serving:
				q.Set(set)
			case v.broker.solo == nil: // otherwise Begin opens the queue again
				q.SetSoon(set)
			}
			v.patience.learn(q)
			q.warnOfMinimum()
			if !quiet(by) {
				v.tellPolicy(q, now)
			}
		}
	}
}

// ruled returns t with the settings that depend on v's rules: policies of exchanges, tracing, and traces.
func (v *VHost) ruled(t *exchange.Table) *exchange.Table {
	r := v.rules.Load()
	next := t.SetTraced(r.about.Tracing)
	if r.traces == nil {
		next = next.SetValue(nil)
	} else {
		next = next.SetValue(r.traces)
	}
	for x := range t.Exchanges() {
		next = next.SetPolicy(x.Name, v.exchangePolicy(x.Name))
	}
	return next
}

func (v *VHost) exchangePolicy(name string) (p exchange.Policy) {
	if name == "" {
		return p // policies do not apply to the default exchange
	}
	keys := v.EffectiveExchange(name).Definition
	p.Alternate, _ = keys["alternate-exchange"].(string)
	p.SuperRouting, _ = keys["super-stream-routing"].(string)
	return p
}

// setParameter stores and applies a valid parameter, and waits until the change is safe.
func (v *VHost) setParameter(r parameterRecord) error {
	_, err := agree(v.broker, &setParameter{v, r}, nil)
	return err
}

func (v *VHost) deleteParameter(id parameterID) (found bool, err error) {
	o, err := agree(v.broker, &dropParameter{v: v, id: id}, nil)
	return o.found, err
}

// setParameter is the change that adds or replaces a parameter. The value is valid.
type setParameter struct {
	v *VHost
	r parameterRecord
}

func (o *setParameter) code(c *codec) {
	c.vhost(&o.v)
	c.parameter(&o.r)
	if c.reading && o.v != nil {
		o.r.VHost = o.v.Name
	}
}

func (o *setParameter) do(_ *Broker, env changeEnv) error {
	return o.v.changeRules(env, func(now *rules) (*rules, error) { return now.put(o.r) })
}

// dropParameter is the change that deletes a parameter, if it exists.
type dropParameter struct {
	v     *VHost
	id    parameterID
	found bool
}

func (o *dropParameter) code(c *codec) {
	c.vhost(&o.v)
	c.strings(&o.id.component, &o.id.name)
}

func (o *dropParameter) do(_ *Broker, env changeEnv) error {
	return o.v.changeRules(env, func(now *rules) (*rules, error) {
		if o.found = now.has(o.id); !o.found {
			return nil, nil
		}
		return now.drop(o.id), nil
	})
}

func (r *rules) has(id parameterID) bool {
	switch id.component {
	case componentPolicy, componentOperator:
		return (*r.set(id.component)).Named(id.name) != nil
	case componentLimits:
		return r.limits != nil && id.name == limitsName
	case componentTrace:
		return r.traces.Named(id.name) != nil
	}
	_, ok := r.parameters[id]
	return ok
}
