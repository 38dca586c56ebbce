package parameter

import (
	"fmt"
	"maps"
	"reflect"
)

// An Author is a user without the tag administrator who has defined a shovel, a federation upstream or a set of
// upstreams. Such a link may do no more than that user could do from another machine. The zero Author stands for an
// administrator or the settings.
type Author struct {
	User string `json:"user"`
	// Authn and Authz are the back ends that have accepted the user. Another back end may know a different person by
	// the same name.
	Authn string `json:"authn"`
	Authz string `json:"authz"`
}

// IsZero reports whether the link has no restrictions.
func (a Author) IsZero() bool { return a == Author{} }

// IsLink reports whether the parameters of a component contain the URIs of links.
func IsLink(component string) bool {
	return component == "shovel" || component == "federation-upstream"
}

// HasAuthor reports whether the parameters of a component are stored with their Author.
func HasAuthor(component string) bool {
	return IsLink(component) || component == "federation-upstream-set"
}

// CheckOverride returns an error if member, in a set that a has defined, would use an upstream's login for another
// queue or exchange. That is allowed only where the login is a's own. A URI with a secret never counts as a's own,
// because a user becomes the author of an upstream by saving the upstream with its secrets still masked.
func (a Author) CheckOverride(member, upstream map[string]any, upstreamAuthor Author) error {
	uri := upstream["uri"]
	if a.IsZero() || a == upstreamAuthor && reflect.DeepEqual(Masked(uri), uri) {
		return nil
	}
	for _, key := range []string{"queue", "exchange"} {
		if name, ok := member[key].(string); ok && upstream[key] != any(name) {
			return fmt.Errorf("only an administrator's set may change the %s of upstream '%v', "+
				"which has a password or another author: define another upstream", key, member["upstream"])
		}
	}
	return nil
}

// authorKey is the member for the Author in a stored value. Check refuses this member in a value from a user.
const authorKey = "defined-by"

// WithAuthor returns the value of a link as it is stored. In a set each member gets the Author. WithAuthor does not
// change value.
func WithAuthor(value any, a Author) any {
	if set, ok := value.([]any); ok {
		stored := make([]any, len(set))
		for i, member := range set {
			stored[i] = WithAuthor(member, a)
		}
		return stored
	}
	m, ok := value.(map[string]any)
	if !ok || a.IsZero() {
		return value
	}
	m = maps.Clone(m)
	m[authorKey] = map[string]any{"user": a.User, "authn": a.Authn, "authz": a.Authz}
	return m
}

// CutAuthor reverses WithAuthor. It does not change stored.
func CutAuthor(stored any) (value any, a Author) {
	if set, ok := stored.([]any); ok {
		members := make([]any, len(set))
		for i, member := range set {
			members[i], a = CutAuthor(member)
		}
		return members, a
	}
	m, _ := stored.(map[string]any)
	by, ok := m[authorKey].(map[string]any)
	if !ok {
		return stored, Author{}
	}
	a.User, _ = by["user"].(string)
	a.Authn, _ = by["authn"].(string)
	a.Authz, _ = by["authz"].(string)
	m = maps.Clone(m)
	delete(m, authorKey)
	return m, a
}
