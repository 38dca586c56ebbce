// Package query parses the queries by which RabbitMQ's LDAP plugin decides tags and permissions. They are Erlang terms,
// such as {in_group, "cn=admins,dc=example,dc=org"}; docs/reference/ldap.md lists them. internal/config parses queries
// when it loads the settings, so that an invalid query prevents the start. internal/auth/ldap evaluates the queries.
package query

import (
	"fmt"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/config/erlang"
	"github.com/warrenmq/warren/internal/definitions/pattern"
)

// A Kind is the first element of a query's tuple.
type Kind string

// The kinds of queries, with the fields of Query that they use.
const (
	Constant      Kind = "constant"        // Value
	Exists        Kind = "exists"          // DN
	InGroup       Kind = "in_group"        // DN, Attribute
	InGroupNested Kind = "in_group_nested" // DN, Attribute, OneLevel
	Equals        Kind = "equals"          // Left, Right
	Match         Kind = "match"           // Left, Right
	And           Kind = "and"             // Parts
	Or            Kind = "or"              // Parts
	Not           Kind = "not"             // Parts, with one element
	For           Kind = "for"             // Cases
)

// A Query is a condition. Its texts may contain variables such as ${vhost}. A parsed Query is immutable.
type Query struct {
	Kind        Kind
	Value       bool
	DN          string
	Attribute   string // that lists a group's members
	OneLevel    bool   // groups are searched for directly below the base only
	Left, Right Text
	Parts       []*Query
	Cases       []Case
}

// A Text is a literal, or the values of an attribute.
type Text struct {
	Literal       string
	DN, Attribute string // "" for a literal
}

// A Case applies if a variable has a value.
type Case struct {
	Variable, Value string
	Query           *Query
}

// A Tag is given to the users for whom its query is true.
type Tag struct {
	Name  string
	Query *Query
}

// Variables are the names that a Case may test.
var Variables = []string{"username", "user_dn", "vhost", "resource", "name", "permission", "routing_key"}

// Parse parses one query. A full stop may follow it.
func Parse(text string) (*Query, error) {
	t, err := parseTerm(text)
	if err != nil {
		return nil, err
	}
	return convert(t)
}

// ParseTags parses a list of {tag, query}.
func ParseTags(text string) (tags []Tag, err error) {
	t, err := parseTerm(text)
	if err != nil {
		return nil, err
	}
	if t.Kind != erlang.List {
		return nil, fmt.Errorf("%s is not a list of {TAG, QUERY}", t)
	}
	for _, item := range t.Items {
		if item.Kind != erlang.Tuple || len(item.Items) != 2 || item.Items[0].Kind > erlang.Binary {
			return nil, fmt.Errorf("%s is not {TAG, QUERY}", item)
		}
		q, err := convert(item.Items[1])
		if err != nil {
			return nil, err
		}
		tags = append(tags, Tag{item.Items[0].Text, q})
	}
	return tags, nil
}

func parseTerm(text string) (erlang.Term, error) {
	if t, err := erlang.ParseFile(text); err == nil {
		return t, nil
	}
	return erlang.Parse(text)
}

// AlwaysTrue reports whether q is {constant, true}.
func (q *Query) AlwaysTrue() bool { return q.Kind == Constant && q.Value }

// Nested reports whether q contains InGroupNested.
func (q *Query) Nested() bool {
	return q.Kind == InGroupNested || slices.ContainsFunc(q.Parts, (*Query).Nested) ||
		slices.ContainsFunc(q.Cases, func(c Case) bool { return c.Query.Nested() })
}

// forms shows each kind as it must be written, for errors.
var forms = map[Kind]string{
	Constant:      `{constant, true} or {constant, false}`,
	Exists:        `{exists, "DN"}`,
	InGroup:       `{in_group, "DN"} or {in_group, "DN", "ATTRIBUTE"}`,
	InGroupNested: `{in_group_nested, "DN"}, possibly with "ATTRIBUTE" and then subtree or one_level`,
	Equals:        `{equals, TEXT, TEXT}, where TEXT is "text", {string, "text"} or {attribute, "DN", "NAME"}`,
	Match:         `{match, TEXT, TEXT}, where TEXT is "text", {string, "text"} or {attribute, "DN", "NAME"}`,
	And:           `{'and', [QUERY, ...]}`,
	Or:            `{'or', [QUERY, ...]}`,
	Not:           `{'not', QUERY}`,
	For:           `{for, [{VARIABLE, VALUE, QUERY}, ...]}, where VARIABLE is one of ` + strings.Join(Variables, ", "),
}

func convert(t erlang.Term) (*Query, error) {
	if t.Kind != erlang.Tuple || len(t.Items) == 0 || forms[Kind(t.Items[0].Text)] == "" {
		return nil, fmt.Errorf("%s is not a query: those begin with constant, exists, in_group, in_group_nested, "+
			"equals, match, 'and', 'or', 'not' or for", t)
	}
	q := &Query{Kind: Kind(t.Items[0].Text)}
	ok, err := q.fill(t.Items[1:])
	if err == nil && !ok {
		err = fmt.Errorf("%s is not %s", t, forms[q.Kind])
	}
	return q, err
}

// fill sets the fields of q from the rest of its tuple. ok is false if the tuple has the wrong form; err is about a
// nested query or a regular expression.
func (q *Query) fill(args []erlang.Term) (ok bool, err error) {
	if len(args) == 0 {
		return false, nil
	}
	one, first := len(args) == 1, args[0]
	switch q.Kind {
	case Constant:
		q.Value = first.Text == "true"
		return one && first.Kind == erlang.Atom && (q.Value || first.Text == "false"), nil
	case Exists:
		q.DN = first.Text
		return one && isText(first), nil
	case InGroup, InGroupNested:
		return q.fillGroup(args), nil
	case Equals, Match:
		if len(args) != 2 || !q.Left.fill(first) || !q.Right.fill(args[1]) {
			return false, nil
		}
		if q.Kind == Match && q.Right.DN == "" {
			sample := Expand(q.Right.Literal, func(string) (string, bool) { return "x", true })
			if _, err := pattern.Compile(sample); err != nil {
				return false, fmt.Errorf("%q is not a regular expression: %w", q.Right.Literal, err)
			}
		}
		return true, nil
	case Not:
		part, err := convert(first)
		q.Parts = []*Query{part}
		return one, err
	}
	if !one || first.Kind != erlang.List {
		return false, nil
	}
	for _, item := range first.Items {
		if q.Kind != For {
			part, err := convert(item)
			if err != nil {
				return false, err
			}
			q.Parts = append(q.Parts, part)
			continue
		}
		if item.Kind != erlang.Tuple || len(item.Items) != 3 || !slices.Contains(Variables, item.Items[0].Text) ||
			item.Items[1].Kind > erlang.Binary {
			return false, nil
		}
		part, err := convert(item.Items[2])
		if err != nil {
			return false, err
		}
		q.Cases = append(q.Cases, Case{item.Items[0].Text, item.Items[1].Text, part})
	}
	return true, nil
}

func (q *Query) fillGroup(args []erlang.Term) bool {
	q.DN, q.Attribute = args[0].Text, "member"
	if len(args) > 1 {
		q.Attribute = args[1].Text
		if !isText(args[1]) {
			return false
		}
	}
	if len(args) > 2 {
		scope := args[2].Text
		q.OneLevel = scope == "one_level" || scope == "onelevel" || scope == "singlelevel" || scope == "single_level"
		if q.Kind == InGroup || len(args) > 3 || !q.OneLevel && scope != "subtree" {
			return false
		}
	}
	return isText(args[0])
}

func (x *Text) fill(t erlang.Term) bool {
	switch in := t.Items; {
	case isText(t):
		x.Literal = t.Text
	case t.Kind == erlang.Tuple && len(in) == 2 && in[0].Text == "string" && isText(in[1]):
		x.Literal = in[1].Text
	case t.Kind == erlang.Tuple && len(in) == 3 && in[0].Text == "attribute" && isText(in[1]) && isText(in[2]):
		x.DN, x.Attribute = in[1].Text, in[2].Text
		return x.DN != ""
	default:
		return false
	}
	return true
}

func isText(t erlang.Term) bool { return t.Kind == erlang.String || t.Kind == erlang.Binary }

// Expand replaces each ${name} in text by the result of value. Unknown names stay as they are, and the replacements are
// not expanded again.
func Expand(text string, value func(name string) (_ string, known bool)) string {
	var out strings.Builder
	for {
		before, rest, _ := strings.Cut(text, "${")
		name, after, found := strings.Cut(rest, "}")
		if !found {
			return out.String() + text
		}
		v, known := value(name)
		if !known {
			v = "${" + name + "}"
		}
		out.WriteString(before + v)
		text = after
	}
}
