package broker

import (
	"cmp"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/queue"
)

// Policies returns the vhost's policies, or its operator policies.
func (v *VHost) Policies(operator bool) *policy.Set { return *v.config.Load().set(component(operator)) }

// Policy returns the policy, or the operator policy, called name.
func (v *VHost) Policy(name string, operator bool) (policy.Policy, bool) {
	if p := (*v.config.Load().set(component(operator))).Named(name); p != nil {
		return *p, true
	}
	return policy.Policy{}, false
}

// MirroringPolicies returns the policies that have ha-mode and can apply to classic queues, without operator policies.
func (v *VHost) MirroringPolicies() *policy.Set { return v.config.Load().policies.Mirroring() }

func component(operator bool) string {
	if operator {
		return parameter.OperatorPolicy
	}
	return parameter.Policy
}

// SetPolicy adds p, or replaces the policy of the same name. An ApplyTo of "" means all. When SetPolicy returns, queues
// and exchanges use the policy, and the change is safe. The error for an invalid policy is a *parameter.Error.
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
	p.ApplyTo = cmp.Or(p.ApplyTo, "all")
	p, err := policy.FromParameter(p.VHost, p.Name, p.Parameter(), operator)
	return policyRecord(&p, component(operator)), err
}

// policyFeatures has the keys of policies that were added after the first release, each with its feature.
var policyFeatures = map[string]versions.Feature{
	policy.DeclareMismatch:   versions.DeclareMismatch,
	parameter.MaxDeliverRate: versions.Quotas,
}

// requirePolicyFeatures returns the client's error if r is a policy with a key that the cluster does not allow yet.
func (b *Broker) requirePolicyFeatures(r parameterRecord) error {
	if r.Component != parameter.Policy && r.Component != parameter.OperatorPolicy {
		return nil
	}
	value, _ := term.Parse([]byte(r.Value)) // it is valid
	members, _ := value.(map[string]any)
	definition, _ := members["definition"].(map[string]any)
	for key := range definition {
		if err := b.gate.Require(policyFeatures[key]); err != nil {
			return err
		}
	}
	return b.requireRouting(definition["super-stream-routing"])
}

// DeletePolicy deletes a policy. It reports whether the policy existed.
func (v *VHost) DeletePolicy(name string, operator bool) (found bool, err error) {
	return v.deleteParameter(parameterID{component(operator), name})
}

// kind returns the kind of a queue for matching policies.
func kind(cfg *queue.Config) policy.Kind { return policy.Kind(cfg.Type.String()) }

// Effective returns the policies that apply to q.
func (q *Queue) Effective() *Effective { return q.policy.Load() }

// EffectiveExchange returns the policies that apply to the exchange called name.
func (v *VHost) EffectiveExchange(name string) *Effective {
	return v.config.Load().matcher(nil).match(v.exchangeMatch(name).own, name, policy.Exchange)
}

// exchangeMatch returns the policies that were last found for an exchange. It is zero if there is no such exchange.
func (v *VHost) exchangeMatch(name string) (found exchangeMatch) {
	if x, ok := v.Table().Exchange(name); ok {
		found, _ = x.Policy().Value.(exchangeMatch)
	}
	return found
}

// applyPolicies applies the current configuration to queues. by is the source of the change. In a cluster applyPolicies
// does not wait for the queues, since a queue may have to wait for other nodes.
func (v *VHost) applyPolicies(queues []queueMatch, by Owner) {
	v.appliedConfig = v.config.Load()
	v.Recorder.Retain(v.appliedConfig.traces)
	defer v.broker.opt.Changed()
	for _, m := range queues {
		q, now := m.queue, m.now
		was := q.policy.Swap(now)
		for _, part := range q.Partitions() {
			part.policy.Store(now)
		}
		if was.User != now.User || was.Operator != now.Operator {
			q.applySettings(args.Resolve(q.Config(), now.Definition))
			v.consumerTimeouts.add(q)
			q.warnOfMinInSync()
			if !isRemote(by) {
				v.broker.Events.QueuePolicy(q.Config(), now.User, now.Operator, now.Definition)
			}
		}
	}
}

// applySettings gives new settings to the Parts of q.
func (q *Queue) applySettings(r args.Resolved) {
	if q.IsPartitioned() {
		q.partitioning.grouping.Store(new(r.Keys()))
	}
	set := r.Settings()
	for part := range q.Parts {
		switch b := q.vhost.broker; {
		case b.serving:
			part.Set(set)
		case b.standalone == nil: // otherwise Begin opens the queue again
			part.SetSoon(set)
		}
	}
}

// traced returns t with r's tracing and traces.
func (r *vhostConfig) traced(t *exchange.Table) *exchange.Table {
	t = t.SetTraced(r.metadata.Tracing)
	if r.traces == nil {
		return t.SetValue(nil)
	}
	return t.SetValue(r.traces)
}

// withPolicy returns t with the policy for its exchange called name.
func (v *VHost) withPolicy(t *exchange.Table, name string) *exchange.Table {
	x, _ := t.Exchange(name)
	return t.SetPolicy(name, v.config.Load().matcher(nil).exchange(x))
}

// setParameter stores and applies a valid parameter, and waits until the change is safe.
func (v *VHost) setParameter(r parameterRecord) error {
	if err := v.broker.requirePolicyFeatures(r); err != nil {
		return err
	}
	if growth := v.config.Load().growth(&r); growth > 0 {
		if err := v.roomFor(growth, r.Component); err != nil {
			return err
		}
	}
	o := &setParameter{v, r}
	return v.proposeConfig(r.Component, o.edit, func() error {
		_, err := propose(v.broker, o, nil)
		return err
	})
}

func (v *VHost) deleteParameter(id parameterID) (found bool, err error) {
	o := &dropParameter{v: v, id: id}
	err = v.proposeConfig(id.component, o.edit, func() error {
		done, err := propose(v.broker, o, nil)
		found = err == nil && done.found
		return err
	})
	return found, err
}

// setParameter is the change that adds or replaces a parameter. The value is valid.
type setParameter struct {
	v *VHost
	r parameterRecord
}

func (o *setParameter) code(c *codec) {
	c.vhost(&o.v)
	c.parameter(&o.r)
	if c.Reading && o.v != nil {
		o.r.VHost = o.v.Name
	}
}

func (o *setParameter) do(_ *Broker, env changeEnv) error           { return o.v.changeConfig(env, o.edit) }
func (o *setParameter) edit(now *vhostConfig) (*vhostConfig, error) { return now.put(o.r) }

// dropParameter is the change that deletes a parameter, if it exists.
type dropParameter struct {
	v     *VHost
	id    parameterID
	found bool
}

func (o *dropParameter) code(c *codec) {
	c.vhost(&o.v)
	c.Strings(&o.id.component, &o.id.name)
}

func (o *dropParameter) do(_ *Broker, env changeEnv) error { return o.v.changeConfig(env, o.edit) }

func (o *dropParameter) edit(now *vhostConfig) (*vhostConfig, error) {
	_, o.found = now.sizes[o.id]
	if !o.found {
		return nil, nil
	}
	return now.drop(o.id), nil
}
