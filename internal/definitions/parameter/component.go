package parameter

import (
	"fmt"

	"github.com/warrenmq/warren/internal/definitions/term"
)

// Check validates the parameter called name of a component. An unknown component is an error.
func Check(component, name string, value any) error {
	var check func(name string, members map[string]any) []string
	switch component {
	case "shovel":
		check = checkShovel
	case "federation-upstream":
		check = func(name string, m map[string]any) []string { return Object(name, upstreamRules, m) }
	case "federation-upstream-set":
		return Invalid(checkUpstreamSet(name, value)...)
	case "policy":
		return Invalid("policies may not be set using this method")
	default:
		return Invalid(fmt.Sprintf("component %s not found", component))
	}
	members, ok := members(value)
	if !ok {
		return Invalid(notAList(name, value)...)
	}
	return Invalid(check(name, members)...)
}

// members returns v as an object. An empty object may be written as a list.
func members(v any) (map[string]any, bool) {
	if list, ok := v.([]any); ok && len(list) == 0 {
		return nil, true
	}
	m, ok := v.(map[string]any)
	return m, ok
}

func notAList(name string, v any) []string {
	return []string{fmt.Sprintf("%s not a list %s", name, term.JSONErlang(Masked(v)))}
}

// linkRules are the rules for those members of an upstream that an upstream set can override.
var linkRules = []Rule{
	{Key: "exchange", Check: String},
	{Key: "queue", Check: String},
	{Key: "consumer-tag", Check: String},
	{Key: "selector", Check: isSelector}, // Warren's own
	{Key: "prefetch-count", Check: Number},
	{Key: "reconnect-delay", Check: Number},
	{Key: "max-hops", Check: Number},
	{Key: "expires", Check: Number},
	{Key: "message-ttl", Check: Number},
	{Key: "trust-user-id", Check: Boolean},
	{Key: "ack-mode", Check: ackMode},
	{Key: "resource-cleanup-mode", Check: OneOf("default", "never")},
	{Key: "ha-policy", Check: String},
	{Key: "queue-type", Check: OneOf("classic", "quorum")}, // since 4.x
	{Key: "bind-nowait", Check: Boolean},
	{Key: "channel-use-mode", Check: OneOf("multiple", "single")},
}

var (
	ackMode       = OneOf("no-ack", "on-publish", "on-confirm")
	upstreamRules = append([]Rule{{Key: "uri", Check: URIs, Required: true}}, linkRules...)
	inSetRules    = append([]Rule{{Key: "upstream", Check: String, Required: true}}, linkRules...)
)

func checkUpstreamSet(name string, v any) (faults []string) {
	if m, ok := v.(map[string]any); ok && len(m) == 0 {
		return nil
	}
	list, ok := v.([]any)
	if !ok {
		return notAList(name, v)
	}
	for _, e := range list {
		m, ok := members(e)
		if !ok {
			faults = append(faults, notAList(name, e)...)
			continue
		}
		faults = append(faults, Object(name, inSetRules, m)...)
	}
	return faults
}

// A Parameter is the configuration of a component, such as a shovel or a federation upstream. Value is from JSON, see
// internal/definitions/term. A global parameter has neither VHost nor Component.
type Parameter struct {
	VHost, Component, Name string
	Value                  any
	Author                 Author // of a link or a set of upstreams; zero for any other parameter
}

// Components whose parameters the broker itself uses.
const (
	Policy         = "policy"
	OperatorPolicy = "operator_policy"
	Limits         = "vhost-limits"
	Trace          = "trace"

	LimitsName = "limits" // name of the only parameter of Limits
)
