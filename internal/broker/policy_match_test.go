package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/test/long"
)

const (
	backtracks = `^(a+)+$`
	tooMany    = "take too many steps"
)

var costlyName = strings.Repeat("a", 40) + "!"

func limiting(name, pattern string, priority int64) policy.Policy {
	return policy.Policy{
		VHost: "/", Name: name, Pattern: pattern, Priority: priority,
		Definition: map[string]any{"max-length": int64(1)},
	}
}

// withFewSteps makes the budget for a change of policies small. The race detector takes seconds for the usual budget.
func withFewSteps(t *testing.T) {
	usual := policySteps
	policySteps = 100_000
	t.Cleanup(func() { policySteps = usual })
}

func wantTooMany(t *testing.T, what string, err any) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), tooMany) {
		t.Errorf("%s: %v, want a refusal for its steps", what, err)
	}
}

// A name is refused, and so cannot evade a policy by making its pattern backtrack.
func TestCostlyNameIsRefused(t *testing.T) {
	long.SkipIfShort(t)
	v := newTestVHost()
	must(t, v.SetPolicy(limiting("p", backtracks, 0), true))
	_, _, err := v.DeclareQueue(QueueSpec{Name: costlyName}, nil, nil)
	wantTooMany(t, "queue", err)
	x := exchange.Spec{Name: costlyName, Type: "direct"}
	wantTooMany(t, "exchange", v.DeclareExchange(x, nil, func() error { return nil }))
	var batch Batch
	if batch.DeclareQueue(root(v), QueueSpec{Name: costlyName}) || !batch.DeclareQueue(root(v), QueueSpec{Name: "b"}) {
		t.Error("a batch takes the queue, or refuses the next one")
	}
	_, _, err = batch.Propose()
	must(t, err)
	doc := parse(t, `{"queues": [{"vhost": "/", "durable": true, "name": "`+costlyName+`"}]}`)
	_, err = ImportFunc(v.broker, doc, "", true)
	wantTooMany(t, "import", err)
	if declare(t, v, "aaa").Effective().Operator == nil {
		t.Error("the policy does not apply to an ordinary name")
	}
}

func TestCostlyPolicyIsRefused(t *testing.T) {
	withFewSteps(t)
	v := newTestVHost()
	declare(t, v, costlyName)
	wantTooMany(t, "policy", v.SetPolicy(limiting("p", backtracks, 0), false))
	if len(v.Policies(false).All()) != 0 {
		t.Error("the policy is stored")
	}

	// Behind a policy that matches all names it costs nothing, until that one is deleted.
	must(t, v.SetPolicy(limiting("all", "", 1), false))
	must(t, v.SetPolicy(limiting("p", backtracks, 0), false))
	_, err := v.DeletePolicy("all", false)
	wantTooMany(t, "deletion", err)
	for _, name := range []string{"p", "all"} {
		_, err = v.DeletePolicy(name, false)
		must(t, err)
	}
}

// A change that has passed its proposer is counted again when it is applied. One of an earlier version is not.
func TestStepsAreCountedWhenApplied(t *testing.T) {
	long.SkipIfShort(t)
	withFewSteps(t)
	v := newTestVHost()
	cfg := configOf("/", QueueSpec{Name: costlyName})
	op := encode(&newQueue{v: v, cfg: cfg}, 0)
	must(t, v.SetPolicy(limiting("p", backtracks, 0), false))
	wantTooMany(t, "a queue that a policy has overtaken", v.broker.StateMachine().Apply(0, 0, op, nil))
	op[0] = unbudgeted
	if err, refused := v.broker.StateMachine().Apply(0, 0, op, nil).(error); refused {
		t.Fatalf("a queue of an earlier version: %v", err)
	}
	r, err := policyParameter(limiting("q", backtracks, 0), false)
	must(t, err)
	op = encode(&setParameter{v, r}, 0)
	wantTooMany(t, "a policy that a queue has overtaken", v.broker.StateMachine().Apply(0, 0, op, nil))
}

// A new policy costs one match for each object, however many policies there are.
func TestPoliciesAreNotMatchedAgain(t *testing.T) {
	const objects, stepsEach = 200, 200
	v := newTestVHost()
	for i := range objects {
		must(t, v.SetPolicy(limiting(fmt.Sprint(i), fmt.Sprint("x", i), 0), false))
		declare(t, v, fmt.Sprint("q", i))
	}
	r, err := policyParameter(limiting("new", "q7$", 0), false)
	must(t, err)
	next, err := v.config.Load().put(r)
	must(t, err)
	must(t, v.checkConfig(next, policy.NewBudget(objects*stepsEach)))
	wantTooMany(t, "a tenth of the steps", v.checkConfig(next, policy.NewBudget(objects*stepsEach/10)))
}

// The queue of an exchange routes for all its users, so it takes no message with endless keys.
func TestRelayedKeysHaveALimit(t *testing.T) {
	v := newTestVHost()
	must(t, v.DeclareExchange(later("later"), nil, func() error { return nil }))
	cc := amqp.Table{{Name: "CC", Value: amqp.Array{strings.Repeat("a.", forwardedWordsMax)}}}
	for x, want := range map[string]amqp.Code{"later": amqp.PreconditionFailed, "amq.topic": 0} {
		p := &amqp.Properties{Flags: amqp.FlagHeaders, Headers: cc}
		_, err := root(v).Publish(t.Context(), x, "", p, nil, "")
		if amqp.CodeOf(err) != want {
			t.Errorf("%s: %v", x, err)
		}
	}
}
