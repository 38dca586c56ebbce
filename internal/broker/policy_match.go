package broker

import (
	"maps"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
)

// This file matches the patterns of policies with the names of queues and exchanges. The matching happens while a
// change is applied, and the changes of all vhosts wait meanwhile. So each object remembers its result, and each change
// has a budget of steps. A change that needs more is refused: no policy is ever left out for lack of steps.
//
// The proposer tries the matches first, on its client's goroutine. Other changes may be committed in between, so the
// nodes count the steps again when they apply the change. Steps are the same on all nodes, and so is the refusal.

// Budgets, in the steps of package pattern.
const (
	nameSteps = 1_000_000 // for the new names of one proposal

	objectSteps = 2_000 // for each queue and exchange of a vhost, see policySteps

	// leeway multiplies the budgets when a change is applied, so that only a race is refused there.
	leeway = 2
)

// policySteps is the budget of a change of policies, besides objectSteps. Tests make it small.
var policySteps int64 = 50_000_000

// ChangeSteps returns the budget for a change of v's policies.
func (v *VHost) ChangeSteps() int64 {
	t := v.logged()
	return policySteps + objectSteps*int64(t.QueueCount()+t.ExchangeCount())
}

// A matcher finds the policies of one version of the configuration for objects. It belongs to one goroutine.
type matcher struct {
	config  *vhostConfig
	budget  *policy.Budget                       // may be nil. Once the budget is spent, discard the results
	changes map[[2]*policy.Set][2]*policy.Change // from earlier versions, by Effective.sets
}

func (r *vhostConfig) matcher(b *policy.Budget) *matcher { return &matcher{config: r, budget: b} }

// match returns the policies for the object called name. was is the result for another version of the configuration, or
// nil.
func (m *matcher) match(was *Effective, name string, k policy.Kind) *Effective {
	sets := [2]*policy.Set{m.config.policies, m.config.operator}
	if was != nil && was.sets == sets {
		return was
	}
	var found [2]policy.Match
	for i, set := range sets {
		if was == nil {
			found[i] = set.Match(name, k, m.budget)
		} else {
			found[i] = m.since(was.sets)[i].Match(was.found[i], name, k, m.budget)
		}
	}
	key := mergeKey{found, hasProtocolLifetime(name)}
	if e, ok := m.config.merged.Load(key); ok {
		return e.(*Effective)
	}
	e := &Effective{
		User: found[0].Effective, Operator: found[1].Effective, sets: sets, found: found,
		user:     policy.Placed(found[0].Effective, found[0].Placement),
		operator: policy.Placed(found[1].Effective, found[1].Placement),
	}
	e.Definition = policy.Merge(e.user, e.operator)
	if key.protocolLifetime {
		e.Definition = maps.Clone(e.Definition)
		delete(e.Definition, lifetimeKey)
	}
	e.deliverRate, _ = e.Definition[parameter.MaxDeliverRate].(int64)
	shared, _ := m.config.merged.LoadOrStore(key, e)
	return shared.(*Effective)
}

// A mergeKey has all that an Effective depends on, within one version of the configuration.
type mergeKey struct {
	found            [2]policy.Match
	protocolLifetime bool
}

func (m *matcher) since(old [2]*policy.Set) [2]*policy.Change {
	changes, ok := m.changes[old]
	if ok {
		return changes
	}
	changes = [2]*policy.Change{m.config.policies.Since(old[0]), m.config.operator.Since(old[1])}
	container.Put(&m.changes, old, changes)
	return changes
}

// exchangeMatch is the exchange.Policy.Value of all exchanges but the default one.
type exchangeMatch struct {
	own   *Effective
	queue *Effective // of the exchange's system queue, which counts as a classic queue of the same name; else nil
}

// exchange returns the policy for x.
func (m *matcher) exchange(x *exchange.Exchange) (p exchange.Policy) {
	if x.Name == "" {
		return p // policies do not apply to the default exchange
	}
	found, _ := x.Policy().Value.(exchangeMatch)
	found.own = m.match(found.own, x.Name, policy.Exchange)
	if x.HasSystemQueue() {
		found.queue = m.match(found.queue, x.Name, policy.Classic)
	}
	p.Alternate, _ = found.own.Definition["alternate-exchange"].(string)
	p.SuperRouting, _ = found.own.Definition["super-stream-routing"].(string)
	p.Value = found
	return p
}

// exchanges returns t with the policies for its exchanges.
func (m *matcher) exchanges(t *exchange.Table) *exchange.Table {
	next := t
	for x := range t.Exchanges() {
		next = next.SetPolicy(x.Name, m.exchange(x))
	}
	return next
}

// A queueMatch is a queue with its new policies.
type queueMatch struct {
	queue *Queue
	now   *Effective
}

// queues returns the queues of t that have the policies of another version of the configuration.
func (m *matcher) queues(t *exchange.Table) (out []queueMatch) {
	for target := range t.Queues() {
		q := QueueOf(target)
		was := q.policy.Load()
		if now := m.match(was, target.Name, kind(q.Config())); now != was {
			out = append(out, queueMatch{q, now})
		}
	}
	return out
}

// checkNames returns the client's error if the policies take more than budget for the names that o creates.
func checkNames(o change, budget *policy.Budget) error {
	switch o := o.(type) {
	case *newQueue:
		return o.v.config.Load().checkQueue(o.cfg.Name, kind(&o.cfg), budget)
	case *newExchange:
		return o.v.config.Load().checkExchange(&o.spec, budget)
	}
	return nil
}

// checkChange is checkNames for a single change, with factor times its budget. A super stream has the budget of a
// change of policies.
func checkChange(o change, factor int64) error {
	super, ok := o.(*newSuperStream)
	if more, adds := o.(*addPartitions); adds {
		super, ok = &more.newSuperStream, true
	}
	if !ok {
		return checkNames(o, policy.NewBudget(factor*nameSteps))
	}
	r, budget := super.v.config.Load(), policy.NewBudget(factor*policySteps)
	for _, p := range super.spec.Partitions {
		r.matcher(budget).match(nil, p.Stream, policy.Stream)
	}
	return r.checkExchange(&exchange.Spec{Name: super.spec.Name}, budget)
}

func (r *vhostConfig) checkQueue(name string, k policy.Kind, budget *policy.Budget) error {
	r.matcher(budget).match(nil, name, k)
	return errCostlyName(budget)
}

func (r *vhostConfig) checkExchange(s *exchange.Spec, budget *policy.Budget) error {
	r.matcher(budget).exchange(&exchange.Exchange{Spec: *s})
	return errCostlyName(budget)
}

// errCostlyName returns the error for a new queue or exchange if b is spent, else nil.
func errCostlyName(b *policy.Budget) error {
	if !b.Spent() {
		return nil
	}
	return amqp.Errorf(amqp.PreconditionFailed,
		"the patterns of policies take too many steps: stopped at policy '%s' for the name '%s'",
		b.SpentBy.Name, b.SpentOn)
}

// checkConfig returns an error if next takes more than budget for the queues and exchanges that v has now.
func (v *VHost) checkConfig(next *vhostConfig, budget *policy.Budget) error {
	m, t := next.matcher(budget), v.Table()
	for x := range t.Exchanges() {
		m.exchange(x)
	}
	m.queues(t)
	if budget.Spent() {
		return policy.ErrCostly(budget)
	}
	return nil
}

// proposeConfig calls submit, which changes a parameter of a component as edit does. It returns an error instead if the
// change takes too many steps. A node proposes one change of a vhost's policies at a time, so that the changes of other
// vhosts can run in between.
func (v *VHost) proposeConfig(
	component string, edit func(*vhostConfig) (*vhostConfig, error), submit func() error,
) error {
	if component != parameter.Policy && component != parameter.OperatorPolicy {
		return submit()
	}
	v.proposing <- struct{}{}
	defer func() { <-v.proposing }()
	next, err := edit(v.config.Load())
	if err == nil && next != nil {
		err = v.checkConfig(next, policy.NewBudget(v.ChangeSteps()))
	}
	if err != nil {
		return err
	}
	return submit()
}
