package policy

import (
	"fmt"
	"maps"

	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/pattern"
	"github.com/warrenmq/warren/internal/definitions/term"
)

const tooLong = "pattern is too long for its steps to be counted: split it over several policies"

// rules returns the rules for a policy in the form of a parameter. definition returns the faults of its definition.
func rules(definition func(any) []string) []parameter.Rule {
	return []parameter.Rule{
		{Key: "priority", Check: checkPriority, Required: true},
		{Key: "pattern", Check: checkPattern, Required: true},
		{Key: "apply-to", Check: checkApplyTo},
		{Key: "definition", Check: func(_ string, v any) []string { return definition(v) }, Required: true},
	}
}

// FromParameter converts a parameter to a policy. The error is a *parameter.Error.
func FromParameter(vhost, name string, value any, operator bool) (Policy, error) {
	if m, ok := value.(map[string]any); ok {
		if definition, ok := m["definition"].(map[string]any); ok {
			m = maps.Clone(m)
			m["definition"], value = term.Sizes(definition), m
		}
	}
	p, err := convert(vhost, name, value, rules(func(v any) []string { return checkDefinition(v, operator) }))
	if err == nil && !pattern.MustCompile(p.Pattern).Countable() {
		err = parameter.Invalid(tooLong)
	}
	return p, err
}

// FromStored is like FromParameter for a policy that was accepted before. It does not check the keys and values of the
// definition, because another version may have accepted more, such as a max-age of "0s".
func FromStored(vhost, name string, value any) (Policy, error) {
	return convert(vhost, name, value, rules(checkDictionary))
}

func convert(vhost, name string, value any, rules []parameter.Rule) (Policy, error) {
	m, ok := value.(map[string]any)
	if !ok {
		return Policy{}, parameter.Invalid(fmt.Sprintf("%s not a list %s", name, term.JSONErlang(value)))
	}
	p := Policy{VHost: vhost, Name: name, ApplyTo: "all"}
	if faults := parameter.Object(name, rules, m); len(faults) > 0 {
		return p, parameter.Invalid(faults...)
	}
	p.Pattern, p.Priority, p.Definition = m["pattern"].(string), m["priority"].(int64), m["definition"].(map[string]any)
	if to, ok := m["apply-to"].(string); ok {
		p.ApplyTo = to
	}
	return p, nil
}

// Parameter converts p to a parameter, for FromParameter.
func (p *Policy) Parameter() map[string]any {
	return map[string]any{
		"pattern": p.Pattern, "apply-to": p.ApplyTo, "priority": p.Priority, "definition": p.Definition,
	}
}

func checkDictionary(v any) []string {
	if _, ok := v.(map[string]any); !ok {
		return []string{"definition must be a dictionary: " + term.JSONErlang(v)}
	}
	return nil
}

func checkPriority(key string, v any) []string {
	if f, ok := v.(float64); ok {
		return []string{fmt.Sprintf("priority should be an integer, actually was %s", term.Erlang(f))}
	}
	return parameter.Number(key, v)
}

func checkPattern(_ string, v any) []string {
	s, ok := v.(string)
	if !ok {
		return []string{"pattern should be a binary but was " + term.JSONErlang(v)}
	}
	if _, err := pattern.Compile(s); err != nil {
		return []string{fmt.Sprintf("pattern should be regular expression but is invalid: %v", err)}
	}
	return nil
}

func checkApplyTo(_ string, v any) []string {
	switch v {
	case "all", "queues", "exchanges", "classic_queues", "quorum_queues", "streams":
		return nil
	}
	s, ok := v.(string)
	if !ok {
		s = term.JSONErlang(v)
	}
	return []string{fmt.Sprintf("apply-to '%s' unrecognised; should be one of: "+
		"'queues', 'classic_queues', 'quorum_queues', 'streams', 'exchanges', or 'all'", s)}
}
