package args

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// A Resolution explains one setting: the value from each source, nil if the source has none, and the effective value.
type Resolution struct {
	Key                        string // without the prefix x-
	Argument, Policy, Operator any
	Value                      any
	Reason                     string // part of a sentence
}

// Explain returns a Resolution for each key that an object of kind k has in its arguments or its policies, sorted by
// key. Misspelt arguments come last, under their whole names. user and operator may be nil.
func Explain(k policy.Kind, args amqp.Table, user, operator *policy.Policy) (keys []Resolution) {
	byKey := map[string]*Resolution{}
	at := func(key string) *Resolution {
		if byKey[key] == nil {
			byKey[key] = &Resolution{Key: key}
		}
		return byKey[key]
	}
	declared := term.Object(args)
	var misspelt []Resolution
	if k != policy.Exchange {
		for _, m := range Misspellings(args) {
			reason := "the argument is unknown and has no effect; did you mean " + m.Meant + "?"
			misspelt = append(misspelt, Resolution{Key: m.Name, Argument: declared[m.Name], Reason: reason})
			delete(declared, m.Name)
		}
	}
	for name, value := range declared {
		at(strings.TrimPrefix(name, "x-")).Argument = value
	}
	if user != nil {
		for key, value := range user.Definition {
			at(key).Policy = value
		}
	}
	if operator != nil {
		for key, value := range operator.Definition {
			at(key).Operator = value
		}
	}
	merged := policy.Merge(user, operator)
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		byKey[key].decide(k, merged[key])
		keys = append(keys, *byKey[key])
	}
	return append(keys, misspelt...)
}

// ExplainSubscription removes the values that a subscription ignores from the result of Explain.
func ExplainSubscription(keys []Resolution) {
	refuses := slices.ContainsFunc(keys, func(r Resolution) bool {
		return r.Key == "overflow" && r.Value != "drop-head"
	})
	for i := range keys {
		switch r := &keys[i]; strings.TrimPrefix(r.Key, "x-") {
		case "keep-acked", "expire-anywhere", "message-deduplication", "cache-size", "cache-ttl":
			r.Value, r.Reason = nil, "a subscription has no messages of its own"
		case "overflow", "max-length", "max-length-bytes":
			if refuses {
				r.Value, r.Reason = nil, "a subscription cannot refuse messages"
			}
		}
	}
}

// decide sets the effective value, as Resolved does. merged is the combined value of both policies.
func (r *Resolution) decide(k policy.Kind, merged any) {
	arg, isNumber := r.Argument.(int64)
	limit, limited := merged.(int64)
	switch {
	case r.Argument == nil && r.Operator == nil:
		r.Value, r.Reason = merged, "set by the policy"
	case r.Argument == nil && r.Policy == nil:
		r.Value, r.Reason = merged, "set by the operator policy"
	case r.Argument == nil && reflect.DeepEqual(merged, r.Policy):
		r.Value, r.Reason = merged, "the policy is within what the operator policy allows"
	case r.Argument == nil:
		r.Value, r.Reason = merged, "the operator policy limits the policy"
	case merged == nil:
		r.Value, r.Reason = r.Argument, "set by the declaration"
	case k.Overrides(r.Key):
		r.Value, r.Reason = merged, "for a stream, a policy overrides an argument"
	case isNumber && limited:
		r.Value, r.Reason = policy.Lower(arg, limit), "the lowest of the limits applies"
	default:
		r.Value, r.Reason = r.Argument, "an argument overrides a policy"
	}
}
