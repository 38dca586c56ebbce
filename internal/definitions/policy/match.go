package policy

import (
	"fmt"

	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/pattern"
)

// A Match holds the policies of a Set that affect an object. Either field may be nil.
type Match struct {
	// Effective is the policy with the highest priority, and for equal priorities the first by name. For a stream,
	// policies with keys for other types of queue are skipped.
	Effective *Policy
	// Placement places the replicas of a stream: it is the first matching policy with ha-mode, even if that policy does
	// not apply. Placement is nil for other kinds.
	Placement *Policy
}

// A Budget limits the steps for matching patterns. A nil Budget is no limit. After a Budget is spent, results are
// meaningless.
type Budget struct {
	steps *pattern.Budget
	// SpentBy is the policy whose pattern has run out of steps, and SpentOn is the object's name. SpentBy is nil while
	// steps are left.
	SpentBy *Policy
	SpentOn string
}

// NewBudget returns a budget with the given number of steps, see pattern.Budget.
func NewBudget(steps int64) *Budget { return &Budget{steps: pattern.NewBudget(steps)} }

// Spent reports whether a pattern has run out of steps.
func (b *Budget) Spent() bool { return b != nil && b.SpentBy != nil }

func (b *Budget) matches(c *compiled, name string) bool {
	if b == nil {
		return c.re.MatchWithin(name, nil)
	}
	matches := c.re.MatchWithin(name, b.steps)
	if b.steps.Spent() && b.SpentBy == nil {
		b.SpentBy, b.SpentOn = &c.Policy, name
	}
	return matches
}

// A role is a condition on the policies that may be a field of Match.
type role func(c *compiled, k Kind) bool

func applies(c *compiled, k Kind) bool { return k != Stream || c.nonStreamKey == "" }
func places(c *compiled, _ Kind) bool  { return c.Definition["ha-mode"] != nil }

func first(list []*compiled, fits role, name string, k Kind, b *Budget) *Policy {
	for _, c := range list {
		if b.Spent() {
			break
		}
		if k.matches(c.ApplyTo) && fits(c, k) && b.matches(c, name) {
			return &c.Policy
		}
	}
	return nil
}

// Match returns the policies for the object called name.
func (s *Set) Match(name string, k Kind, b *Budget) Match {
	return (&Change{to: s, added: s}).Match(Match{}, name, k, b)
}

// A Change is the difference between two versions of a Set. With a Change, a new policy costs one match for each
// object, not one for each object and policy.
type Change struct {
	to, added *Set
	removed   map[*Policy]bool
}

// Since returns the change from old to s.
func (s *Set) Since(old *Set) *Change {
	c := &Change{to: s, added: new(Set), removed: make(map[*Policy]bool, len(old.list))}
	for _, p := range old.list {
		c.removed[&p.Policy] = true
	}
	for _, p := range s.list {
		if !c.removed[&p.Policy] {
			c.added.list = append(c.added.list, p)
		}
		delete(c.removed, &p.Policy)
	}
	return c
}

// Match returns the result of Set.Match for the new version, given was, the result for the old version.
func (c *Change) Match(was Match, name string, k Kind, b *Budget) (m Match) {
	m.Effective = c.first(was.Effective, applies, name, k, b)
	if k == Stream {
		m.Placement = c.first(was.Placement, places, name, k, b)
	}
	return m
}

// first relies on an invariant: no old policy that precedes was matches the name.
func (c *Change) first(was *Policy, fits role, name string, k Kind, b *Budget) *Policy {
	if was == nil {
		return first(c.added.list, fits, name, k, b)
	}
	if p := first(c.added.list[:c.added.rank(was)], fits, name, k, b); p != nil {
		return p
	}
	if !c.removed[was] {
		return was
	}
	return first(c.to.list[c.to.rank(was):], fits, name, k, b)
}

// ErrCostly returns the error for a change of policies that has spent b.
func ErrCostly(b *Budget) error {
	return parameter.Invalid(fmt.Sprintf("the patterns of policies take too many steps for the queues and exchanges "+
		"of the vhost: stopped at policy '%s' for the name '%s'", b.SpentBy.Name, b.SpentOn))
}
