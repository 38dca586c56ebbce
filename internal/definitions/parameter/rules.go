package parameter

import (
	"fmt"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/selector"
)

// A Rule validates one member of an object. Check returns the faults of its value; key is for the texts.
type Rule struct {
	Key      string
	Check    func(key string, value any) (faults []string)
	Required bool
}

// Object validates an object that is called name in the texts. The faults are in RabbitMQ's order: first the unknown
// members, then the faults that the rules find, in reverse order of the rules.
func Object(name string, rules []Rule, members map[string]any) (faults []string) {
	unknown := make(map[string]any)
	for key, v := range members {
		if !slices.ContainsFunc(rules, func(r Rule) bool { return r.Key == key }) {
			unknown[key] = Masked(v)
		}
	}
	if len(unknown) > 0 {
		faults = append(faults, fmt.Sprintf("Unrecognised terms %s in %s", term.Pairs(unknown), name))
	}
	for _, r := range slices.Backward(rules) {
		if v, ok := members[r.Key]; ok {
			faults = append(faults, r.Check(r.Key, v)...)
		} else if r.Required {
			faults = append(faults, fmt.Sprintf("Key \"%s\" not found in %s", r.Key, name))
		}
	}
	return faults
}

func wrong(key, want string, v any) []string {
	return []string{fmt.Sprintf("%s should be %s, actually was %s", key, want, term.JSONErlang(Masked(v)))}
}

// Number accepts an integer or a float.
func Number(key string, v any) []string {
	switch v.(type) {
	case int64, float64:
		return nil
	}
	return wrong(key, "a number", v)
}

// String accepts a string.
func String(key string, v any) []string {
	if _, ok := v.(string); ok {
		return nil
	}
	return wrong(key, "binary", v)
}

// isSelector accepts a selector. A blank selector selects all messages.
func isSelector(key string, v any) []string {
	text, ok := v.(string)
	if !ok {
		return String(key, v)
	}
	switch s, err := selector.Parse(text); {
	case err != nil:
		return []string{fmt.Sprintf("%s is invalid: %v", key, err)}
	case s.HasFilters(): // a link does not see the sections of AMQP 1.0, and the other broker may not know the text
		return []string{key + " is invalid: it must be a JMS selector, without filters of AMQP 1.0"}
	}
	return nil
}

// Boolean accepts true or false.
func Boolean(key string, v any) []string {
	if _, ok := v.(bool); ok {
		return nil
	}
	return wrong(key, "boolean", v)
}

// OneOf accepts the given strings.
func OneOf(words ...string) func(string, any) []string {
	return func(key string, v any) []string {
		s, ok := v.(string)
		if !ok {
			return wrong(key, "binary", v)
		}
		if slices.Contains(words, s) {
			return nil
		}
		terms := make([]string, len(words))
		for i, w := range words {
			terms[i] = term.Erlang(w)
		}
		return wrong(key, "one of ["+strings.Join(terms, ",")+"]", v)
	}
}
