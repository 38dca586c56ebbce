package ldap

import (
	"strings"

	"github.com/go-ldap/ldap/v3"

	"github.com/warrenmq/warren/internal/config/query"
)

// variables holds the values for ${name} in patterns and queries. Clients choose most of them, so each is quoted for
// the text that it becomes part of.
type variables map[string]string

const usernameVariable = "${username}"

// nameVariables returns the variables that follow from a user's name. One of the form DOMAIN\user has two more.
func nameVariables(name string) variables {
	v := variables{"username": name}
	if domain, user, found := strings.Cut(name, `\`); found && !strings.Contains(user, `\`) {
		v["ad_domain"], v["ad_user"] = domain, user
	}
	return v
}

func verbatim(_, value string) string { return value }

func (v variables) fill(pattern string, quote func(name, value string) string) string {
	return query.Expand(pattern, func(name string) (string, bool) {
		value, known := v[name]
		return quote(name, value), known
	})
}

// fillDN fills the pattern of a DN, so that a value cannot add parts to it: RFC 4514, 2.4. A pattern without "=" is
// not put together from parts. It stands for a whole DN, or for a name such as ada@example.org.
func (v variables) fillDN(pattern string) string {
	if !strings.Contains(pattern, "=") {
		return v.fill(pattern, verbatim)
	}
	return v.fill(pattern, func(name, value string) string {
		if name == "user_dn" {
			return value
		}
		return ldap.EscapeDN(value)
	})
}

// nameInDN returns the user's name as it is spelt in dn, which the directory has returned for pattern. It returns given
// if the pattern does not show where the name is.
func nameInDN(pattern, dn, given string) string {
	if pattern == usernameVariable {
		return dn
	}
	form, err := ldap.ParseDN(pattern)
	actual, err2 := ldap.ParseDN(dn)
	if err != nil || err2 != nil || len(form.RDNs) != len(actual.RDNs) {
		return given
	}
	for i, rdn := range form.RDNs {
		if other := actual.RDNs[i]; len(rdn.Attributes) == 1 && len(other.Attributes) == 1 {
			if name, ok := nameIn(rdn.Attributes[0].Value, other.Attributes[0].Value); ok {
				return name
			}
		}
	}
	return given
}

// nameInValues does the same for the values of the attribute by which the entry was found.
func nameInValues(pattern string, values []string, given string) string {
	for _, value := range values {
		name, ok := nameIn(pattern, value)
		if ok && (len(values) == 1 || strings.EqualFold(name, strings.Join(strings.Fields(given), " "))) {
			return name
		}
	}
	return given
}

// nameIn returns the part of value that is in the place of ${username} in pattern.
func nameIn(pattern, value string) (name string, ok bool) {
	before, after, ok := strings.Cut(pattern, usernameVariable)
	end := len(value) - len(after)
	if !ok || end <= len(before) ||
		!strings.EqualFold(value[:len(before)], before) || !strings.EqualFold(value[end:], after) {
		return "", false
	}
	return value[len(before):end], true
}

// sameDN compares DNs as most directories do, without regard to case and to spaces between the parts.
func sameDN(a, b string) bool {
	x, err := ldap.ParseDN(a)
	y, err2 := ldap.ParseDN(b)
	return err == nil && err2 == nil && x.EqualFold(y)
}
