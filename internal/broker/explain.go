package broker

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/term"
)

// An Explanation lists the reasons for a queue's or an exchange's settings.
type Explanation struct {
	Policies []policy.Verdict // in order of precedence
	Operator []policy.Verdict
	Keys     []Ruling // sorted by key
}

// A Ruling explains one setting: the value from each source, nil if there is none, and the effective one.
type Ruling struct {
	Key                        string // without the prefix x-
	Argument, Policy, Operator any
	Value                      any
	Why                        string // part of a sentence
}

// ExplainQueue explains the settings of q.
func (v *VHost) ExplainQueue(q *Queue) Explanation {
	cfg := q.Config()
	e := v.explain(cfg.Name, kind(cfg), cfg.Args)
	if cfg.Subscribed != nil {
		e.forSubscription()
	}
	return e
}

// forSubscription takes the values from the keys that the function settings ignores for a subscription.
func (e *Explanation) forSubscription() {
	refuses := slices.ContainsFunc(e.Keys, func(r Ruling) bool { return r.Key == "overflow" && r.Value != "drop-head" })
	for i := range e.Keys {
		switch r := &e.Keys[i]; strings.TrimPrefix(r.Key, "x-") {
		case "keep-acked", "expire-anywhere", "message-deduplication", "cache-size", "cache-ttl":
			r.Value, r.Why = nil, "a subscription has no messages of its own"
		case "overflow", "max-length", "max-length-bytes":
			if refuses {
				r.Value, r.Why = nil, "a subscription cannot refuse messages"
			}
		}
	}
}

// ExplainExchange explains the settings of the exchange called name, declared with args.
func (v *VHost) ExplainExchange(name string, args amqp.Table) Explanation {
	return v.explain(name, policy.Exchange, args)
}

func (v *VHost) explain(name string, k policy.Kind, args amqp.Table) Explanation {
	r := v.rules.Load()
	e := Explanation{Policies: r.policies.Judge(name, k), Operator: r.operator.Judge(name, k)}
	rules := r.effective(name, k)
	byKey := map[string]*Ruling{}
	at := func(key string) *Ruling {
		if byKey[key] == nil {
			byKey[key] = &Ruling{Key: key}
		}
		return byKey[key]
	}
	for name, value := range term.Object(args) {
		at(strings.TrimPrefix(name, "x-")).Argument = value
	}
	if rules.user != nil {
		for key, value := range rules.user.Definition {
			at(key).Policy = value
		}
	}
	if rules.operator != nil {
		for key, value := range rules.operator.Definition {
			at(key).Operator = value
		}
	}
	for _, ruling := range byKey {
		ruling.decide(k, rules.Definition[ruling.Key])
		e.Keys = append(e.Keys, *ruling)
	}
	slices.SortFunc(e.Keys, func(a, b Ruling) int { return cmp.Compare(a.Key, b.Key) })
	return e
}

// decide sets the effective value, by the rules of sources. merged is the combined value of both policies.
func (r *Ruling) decide(k policy.Kind, merged any) {
	arg, isNumber := r.Argument.(int64)
	limit, limited := merged.(int64)
	switch {
	case r.Argument == nil && r.Operator == nil:
		r.Value, r.Why = merged, "the policy says so"
	case r.Argument == nil && r.Policy == nil:
		r.Value, r.Why = merged, "the operator policy says so"
	case r.Argument == nil && reflect.DeepEqual(merged, r.Policy):
		r.Value, r.Why = merged, "the policy is within what the operator policy allows"
	case r.Argument == nil:
		r.Value, r.Why = merged, "the operator policy limits the policy"
	case merged == nil:
		r.Value, r.Why = r.Argument, "it was declared so"
	case k.Overrides(r.Key):
		r.Value, r.Why = merged, "for a stream a policy goes before an argument"
	case isNumber && limited:
		r.Value, r.Why = policy.Lower(arg, limit), "of a limit that is set twice the lower one counts"
	default:
		r.Value, r.Why = r.Argument, "an argument goes before a policy"
	}
}
