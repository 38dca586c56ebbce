package query

import (
	"reflect"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config/erlang"
)

// The meaning of queries is tested against a directory, in internal/auth/ldap.

func TestFaults(t *testing.T) {
	for text, want := range map[string]string{
		`{constant, true}.`:                      "",
		`{constant, yes}`:                        "{constant, yes} is not {constant, true} or {constant, false}",
		`{ingroup, "cn=a"}`:                      `{ingroup, "cn=a"} is not a query`,
		`{in_group, "cn=a", "member", subtree}`:  "is not {in_group,",
		`{in_group_nested, "a", "b", deep}`:      "is not {in_group_nested,",
		`{'or', {constant, true}}`:               "is not {'or', [QUERY, ...]}",
		`{'not', {exists}}`:                      `{exists} is not {exists, "DN"}`,
		`{equals, "a", {attribute, "dn"}}`:       "is not {equals,",
		`{match, "a", "^(${username}"}`:          "is not a regular expression",
		`{for, [{vhosts, a, {constant, true}}]}`: "VARIABLE is one of",
		`{constant, true`:                        "line 1",
	} {
		if _, err := Parse(text); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
	if _, err := ParseTags(`[administrator]`); err == nil {
		t.Error("a tag without a query is taken")
	}
}

// FuzzParse also checks that a query from an advanced.config survives its way through a setting's text.
func FuzzParse(f *testing.F) {
	f.Add(`{for, [{vhost, <<"é\"">>, {'and', [{match, {string, "a\\.b"}, {attribute, "${user_dn}", "x"}}]}}]}`)
	f.Add(`{'not', {in_group_nested, "cn=a\\,b\n", "member", one_level}}`)
	f.Fuzz(func(t *testing.T, text string) {
		q, err := Parse(text)
		term, err2 := erlang.Parse(text)
		if err != nil || err2 != nil {
			return
		}
		if again, err := Parse(term.String()); err != nil || !reflect.DeepEqual(q, again) {
			t.Errorf("%s comes back as %s: %v", text, term, err)
		}
	})
}
