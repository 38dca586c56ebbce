package args

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/queue"
)

// TestExplanationIsTrue checks that the explained values are those that queues use.
func TestExplanationIsTrue(t *testing.T) {
	some := []any{nil, int64(5), int64(10), int64(-1), "drop-head", "reject-publish"}
	for _, argument := range some {
		for _, user := range some {
			for _, operator := range some {
				var args amqp.Table
				var byUser, byOperator *policy.Policy
				if argument != nil {
					args = amqp.Table{{Name: "x-key", Value: argument}}
				}
				if user != nil {
					byUser = &policy.Policy{Definition: map[string]any{"key": user}}
				}
				if operator != nil {
					byOperator = &policy.Policy{Definition: map[string]any{"key": operator}}
				}
				from := Resolve(&queue.Config{Args: args}, policy.Merge(byUser, byOperator))
				want := from.value("key")
				_, isNumber := want.(int64)
				if n, ok := from.number("key"); ok && isNumber {
					want = n
				}
				r := Resolution{Key: "key", Argument: argument, Policy: user, Operator: operator}
				r.decide(policy.Classic, from.policy["key"])
				if r.Value != want {
					t.Errorf("argument %v, policy %v, operator policy %v: %v because %s, but %v is in force",
						argument, user, operator, r.Value, r.Reason, want)
				}
			}
		}
	}
}
