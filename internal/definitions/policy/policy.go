// Package policy defines policies: their keys, the merging of user and operator policies, and the choice of the policy
// that applies to an object. internal/broker stores the policies and applies them to queues and exchanges.
package policy

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/definitions/pattern"
)

// A Policy sets arguments of the queues or exchanges whose names match. Definition contains values from JSON, see
// internal/definitions/term. It must not change once the Policy is in a Set.
type Policy struct {
	VHost, Name, Pattern string
	ApplyTo              string // all, queues, exchanges, classic_queues, quorum_queues, streams
	Priority             int64
	Definition           map[string]any
}

// A Kind is the type of an object to which policies apply.
type Kind string

// The kinds: exchanges and the types of queues.
const (
	Classic  Kind = "classic"
	Quorum   Kind = "quorum"
	Stream   Kind = "stream"
	Exchange Kind = "exchange"

	MQTTQoS0 Kind = "rabbit_mqtt_qos0_queue" // it has no settings, so no policy applies to it
)

// matches reports whether a policy with the given apply-to applies to objects of kind k.
func (k Kind) matches(applyTo string) bool {
	if k == MQTTQoS0 {
		return false
	}
	switch applyTo {
	case "all":
		return true
	case "exchanges":
		return k == Exchange
	case "queues":
		return k != Exchange
	}
	return strings.HasPrefix(applyTo, string(k)) // classic_queues, quorum_queues, streams
}

// A Set contains the policies of a vhost, or its operator policies. It is immutable. The zero Set is empty.
type Set struct {
	list []*compiled // in order of precedence
}

type compiled struct {
	Policy
	re           *pattern.Pattern
	nonStreamKey string // a key that excludes the policy from streams; "": none
}

// With returns a copy of the Set with p, which replaces a policy of the same name.
func (s *Set) With(p Policy) (*Set, error) {
	re, err := pattern.Compile(p.Pattern)
	if err != nil {
		return nil, err
	}
	next := s.Without(p.Name)
	next.list = slices.Insert(next.list, next.rank(&p), &compiled{p, re, p.findNonStreamKey()})
	return next, nil
}

// precedence orders policies: the winning policy comes first.
func precedence(a, b *Policy) int {
	return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.Name, b.Name))
}

// rank returns the number of policies in s that take precedence over p.
func (s *Set) rank(p *Policy) int {
	at, _ := slices.BinarySearchFunc(s.list, p, func(c *compiled, p *Policy) int { return precedence(&c.Policy, p) })
	return at
}

// Without returns a copy of the Set without the policy called name.
func (s *Set) Without(name string) *Set {
	return &Set{slices.DeleteFunc(slices.Clone(s.list), func(c *compiled) bool { return c.Name == name })}
}

// Mirroring returns the policies of the Set that have ha-mode and can apply to classic queues.
func (s *Set) Mirroring() *Set {
	other := func(c *compiled) bool { return !places(c, Classic) || !Classic.matches(c.ApplyTo) }
	return &Set{slices.DeleteFunc(slices.Clone(s.list), other)}
}

// Named returns the policy called name, or nil.
func (s *Set) Named(name string) *Policy {
	for _, c := range s.list {
		if c.Name == name {
			return &c.Policy
		}
	}
	return nil
}

// Limit returns the value of a key that is a whole number; math.MaxInt64 if p is nil or lacks the key.
func (p *Policy) Limit(key string) int64 {
	if p != nil {
		if n, ok := p.Definition[key].(int64); ok {
			return n
		}
	}
	return math.MaxInt64
}

// Lowest returns the lowest Limit that any policy of s has for a key.
func (s *Set) Lowest(key string) int64 {
	lowest := int64(math.MaxInt64)
	for _, c := range s.list {
		lowest = min(lowest, c.Limit(key))
	}
	return lowest
}

// All returns the policies, sorted by name.
func (s *Set) All() []Policy {
	out := make([]Policy, len(s.list))
	for i, c := range s.list {
		out[i] = c.Policy
	}
	slices.SortFunc(out, func(a, b Policy) int { return cmp.Compare(a.Name, b.Name) })
	return out
}
