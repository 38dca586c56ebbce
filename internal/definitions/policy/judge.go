package policy

import (
	"fmt"

	"github.com/warrenmq/warren/internal/definitions/pattern"
)

// A Verdict explains whether a policy applies to an object.
type Verdict struct {
	Policy *Policy
	Holds  bool
	Why    string // part of a sentence: "its pattern does not match"
}

// Judge returns a verdict on each policy for the object called name, in order of precedence.
func (s *Set) Judge(name string, k Kind) (out []Verdict) {
	var winner *Policy
	placing := s.Match(name, k, NewBudget(pattern.MaxSteps)).Placing
	for _, c := range s.list {
		v := Verdict{Policy: &c.Policy}
		switch {
		case !k.holds(c.ApplyTo):
			v.Why = "it is for " + c.ApplyTo
		case !c.re.Match(name):
			v.Why = "its pattern does not match"
		case k == Stream && c.foreign != "":
			v.Why = fmt.Sprintf("it has the key %s, which is not for streams", c.foreign)
			if c.foreign == "ha-mode" {
				v.Why = "it has the key ha-mode, and its apply-to is not streams"
			}
		case winner == nil:
			winner, v.Holds, v.Why = v.Policy, true, "of those that match it has the highest priority"
		case winner.Priority > c.Priority:
			v.Why = fmt.Sprintf("%s has a higher priority", winner.Name)
		default:
			v.Why = fmt.Sprintf("%s has the same priority and comes first by name", winner.Name)
		}
		if v.Policy == placing && !v.Holds {
			v.Why += "; it only places the stream's replicas"
		}
		out = append(out, v)
	}
	return out
}
