package policy

import (
	"fmt"

	"github.com/warrenmq/warren/internal/definitions/pattern"
)

// An Evaluation explains whether a policy applies to an object.
type Evaluation struct {
	Policy  *Policy
	Applies bool
	Reason  string // part of a sentence: "its pattern does not match"
}

// Evaluate returns an Evaluation of each policy for the object called name, in order of precedence.
func (s *Set) Evaluate(name string, k Kind) (out []Evaluation) {
	var winner *Policy
	placement := s.Match(name, k, NewBudget(pattern.MaxSteps)).Placement
	for _, c := range s.list {
		v := Evaluation{Policy: &c.Policy}
		switch {
		case !k.matches(c.ApplyTo):
			v.Reason = "it is for " + c.ApplyTo
		case !c.re.Match(name):
			v.Reason = "its pattern does not match"
		case k == Stream && c.nonStreamKey != "":
			v.Reason = fmt.Sprintf("it has the key %s, which is not for streams", c.nonStreamKey)
			if c.nonStreamKey == "ha-mode" {
				v.Reason = "it has the key ha-mode, and its apply-to is not streams"
			}
		case winner == nil:
			winner, v.Applies, v.Reason = v.Policy, true, "it has the highest priority of the matching policies"
		case winner.Priority > c.Priority:
			v.Reason = fmt.Sprintf("%s has a higher priority", winner.Name)
		default:
			v.Reason = fmt.Sprintf("%s has the same priority and comes first by name", winner.Name)
		}
		if v.Policy == placement && !v.Applies {
			v.Reason += "; it only places the stream's replicas"
		}
		out = append(out, v)
	}
	return out
}
