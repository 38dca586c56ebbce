package policy

import "maps"

// Merge returns the effective definition for an object to which both policies apply. Either may be nil. If both
// policies have a key, the operator's value wins. For some keys the stricter value wins instead.
func Merge(user, operator *Policy) map[string]any {
	switch {
	case user == nil && operator == nil:
		return nil
	case operator == nil:
		return user.Definition
	case user == nil:
		return operator.Definition
	}
	out := maps.Clone(user.Definition)
	for key, theirs := range operator.Definition {
		if own, ok := out[key]; ok {
			theirs = stricter(key, own, theirs)
		}
		out[key] = theirs
	}
	if out["ha-mode"] == "all" {
		delete(out, "ha-params") // it belongs to the other mode
	}
	return out
}

func stricter(key string, own, theirs any) any {
	a, isInt := own.(int64)
	b, isInt2 := theirs.(int64)
	switch key {
	case "queue-version":
		return theirs
	case "target-group-size", "min-in-sync", "ha-params": // the greater value is safer
		if isInt && isInt2 {
			return max(a, b)
		}
		if isInt { // exactly takes precedence over nodes
			return own
		}
		return theirs
	case "ha-mode":
		for _, mode := range []string{"all", "exactly"} {
			if own == mode || theirs == mode {
				return mode
			}
		}
	}
	if isInt && isInt2 {
		return Lower(a, b)
	}
	return theirs
}

// Lower returns the lower of two limits. A negative limit means no limit.
func Lower(a, b int64) int64 {
	if a < 0 || b < 0 {
		return max(a, b)
	}
	return min(a, b)
}
