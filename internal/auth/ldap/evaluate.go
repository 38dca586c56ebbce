package ldap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config/query"
	"github.com/warrenmq/warren/internal/definitions/pattern"
)

// groupsMax is the number of groups that a user may be in, directly or not.
const groupsMax = 10_000

// An evaluation answers the queries of one login or one question.
type evaluation struct {
	ctx       context.Context
	user      *user
	conn      *conn
	variables variables
	negated   bool                 // within an odd number of 'not'
	groups    map[nesting][]string // see allGroups
}

// A nesting is a way to follow groups within groups.
type nesting struct {
	attribute string
	oneLevel  bool
}

// A result is the value of a query. reason states the facts that have decided it.
type result struct {
	holds  bool
	reason string
}

func (r result) verdict() auth.Verdict {
	if r.holds {
		return auth.Allow("%s", r.reason)
	}
	return auth.Deny("%s", r.reason)
}

func constant(q *query.Query) result {
	return result{q.Value, fmt.Sprintf("the query is {constant, %t}", q.Value)}
}

// fact returns a result whose reason is a sentence, with the verb yes or no.
func fact(holds bool, subject, yes, no, rest string) result {
	verb := no
	if holds {
		verb = yes
	}
	return result{holds, strings.TrimSpace(subject + " " + verb + " " + rest)}
}

func (u *user) evaluation(ctx context.Context, c *conn) *evaluation {
	e := &evaluation{ctx: ctx, user: u, conn: c, variables: nameVariables(u.name), groups: map[nesting][]string{}}
	e.variables["user_dn"] = u.dn
	return e
}

// directory returns the connection, bound as the account that asks queries.
func (e *evaluation) directory() (*conn, error) {
	return e.conn, e.conn.ensureBound(e.ctx, e.user.reader)
}

// evaluate returns the value of q. If q has none, the error is a denial.
func (e *evaluation) evaluate(q *query.Query) (result, error) {
	switch q.Kind {
	case query.Constant:
		return constant(q), nil
	case query.Exists, query.InGroup, query.InGroupNested:
		return e.aboutEntry(q)
	case query.Equals, query.Match:
		return e.compare(q)
	case query.Not:
		e.negated = !e.negated
		r, err := e.evaluate(q.Parts[0])
		e.negated = !e.negated
		return result{!r.holds && err == nil, r.reason}, err
	case query.For:
		for _, c := range q.Cases {
			if value, known := e.variables[c.Variable]; known && value == c.Value {
				return e.evaluate(c.Query)
			}
		}
		const none = "no case of the query's 'for' applies"
		return result{reason: none}, denial{errors.New(none)}
	}
	return e.combine(q.Parts, q.Kind == query.And)
}

// combine evaluates an 'and' if all is set, else an 'or'. As in RabbitMQ an 'or' continues after a part without a
// value, such as a 'for' of which no case applies. If no other part is true, the 'or' has no value either, so that a
// 'not' around it cannot allow anything.
func (e *evaluation) combine(parts []*query.Query, all bool) (result, error) {
	var reasons []string
	undecided := false
	for _, part := range parts {
		r, err := e.evaluate(part)
		switch {
		case !all && errors.As(err, new(denial)):
			undecided = true
			reasons = append(reasons, err.Error())
		case err != nil || r.holds != all:
			return r, err
		default:
			reasons = append(reasons, r.reason)
		}
	}
	r := result{all, cmp.Or(strings.Join(reasons, ", and "), "the query's list is empty")}
	if undecided {
		return r, denial{errors.New(r.reason)}
	}
	return r, nil
}

// aboutEntry evaluates exists, in_group and in_group_nested. An entry that is missing makes them false, whereas
// RabbitMQ takes it as an error.
func (e *evaluation) aboutEntry(q *query.Query) (result, error) {
	c, err := e.directory()
	if err != nil {
		return result{}, err
	}
	dn := e.variables.fillDN(q.DN)
	switch {
	case q.Kind == query.Exists:
		entry, err := c.read(e.ctx, dn, "")
		return fact(entry != nil, "the entry '"+dn+"'", "exists", "does not exist", ""), err
	case q.Kind == query.InGroupNested:
		groups, err := e.allGroups(c, nesting{q.Attribute, q.OneLevel})
		in := slices.ContainsFunc(groups, func(g string) bool { return sameDN(g, dn) })
		if !in && err == nil && e.negated {
			if group, err := c.read(e.ctx, dn, ""); err != nil {
				return result{}, err
			} else if group == nil {
				return e.noGroup(dn)
			}
		}
		return fact(in, "the user", "is", "is not", "in the group '"+dn+"' or one within it"), err
	}
	entries, found, err := c.search(e.ctx, dn, ldap.ScopeBaseObject, equality(q.Attribute, e.user.dn), "")
	if !found && err == nil {
		return e.noGroup(dn)
	}
	return fact(len(entries) > 0, "the user", "is", "is not", "in the group '"+dn+"'"), err
}

// noGroup returns the value of a query about a group that does not exist, or is hidden. A list of banned users must not
// let everybody in because its name is misspelt.
func (e *evaluation) noGroup(dn string) (result, error) {
	r := result{reason: fmt.Sprintf("the group '%s' does not exist", dn)}
	if e.negated {
		return r, denial{errors.New(r.reason)}
	}
	return r, nil
}

// allGroups returns the groups that list the user, those that list these groups, and so on. It takes one search for
// each level.
func (e *evaluation) allGroups(c *conn, n nesting) ([]string, error) {
	if all, known := e.groups[n]; known {
		return all, nil
	}
	cfg, scope := &e.user.backend.cfg, ldap.ScopeWholeSubtree
	if n.oneLevel {
		scope = ldap.ScopeSingleLevel
	}
	const perSearch = 50 // members in one filter
	all, seen := []string{e.user.dn}, map[string]bool{}
	for done := 0; done < len(all); {
		var filter string
		for _, member := range all[done:min(done+perSearch, len(all))] {
			filter += equality(n.attribute, member)
			done++
		}
		entries, _, err := c.search(e.ctx, cmp.Or(cfg.GroupBase, cfg.LookupBase), scope, "(|"+filter+")", "")
		if err != nil {
			return nil, err
		}
		for _, group := range entries {
			if !seen[group.DN] { // groups may form a ring
				seen[group.DN], all = true, append(all, group.DN)
			}
		}
		if len(all) > groupsMax {
			return nil, denial{fmt.Errorf("the user is in more than %d groups", groupsMax)}
		}
	}
	e.groups[n] = all[1:]
	return all[1:], nil
}

// compare evaluates equals and match. One pair of values that fits is enough.
func (e *evaluation) compare(q *query.Query) (result, error) {
	quote := verbatim
	if q.Kind == query.Match { // so that a name such as ".*" matches only itself
		quote = func(_, value string) string { return regexp.QuoteMeta(value) }
	}
	lefts, left, err := e.values(q.Left, verbatim)
	if err != nil {
		return result{}, err
	}
	rights, right, err := e.values(q.Right, quote)
	if err != nil {
		return result{}, err
	}
	if q.Kind == query.Equals {
		equal := slices.ContainsFunc(lefts, func(l string) bool { return slices.Contains(rights, l) })
		return fact(equal, left, "equals", "differs from", right), nil
	}
	matches, budget := false, pattern.NewBudget(pattern.MaxSteps)
	for _, source := range rights {
		p, err := pattern.Compile(source)
		if err != nil {
			return result{}, denial{fmt.Errorf("%s is not a regular expression: %w", right, err)}
		}
		matches = matches || slices.ContainsFunc(lefts, func(l string) bool { return p.MatchWithin(l, budget) })
	}
	if budget.Spent() { // not merely false, which a negation would turn into a permission
		return result{}, denial{fmt.Errorf("%s takes too many steps to match %s", right, left)}
	}
	return fact(matches, left, "matches", "does not match", right), nil
}

// values returns the values of t, and a description. The description has no values of attributes, which may be
// confidential.
func (e *evaluation) values(t query.Text, quote func(name, value string) string) (_ []string, about string, _ error) {
	if t.DN == "" {
		text := e.variables.fill(t.Literal, quote)
		return []string{text}, "'" + text + "'", nil
	}
	c, err := e.directory()
	if err != nil {
		return nil, "", err
	}
	dn := e.variables.fillDN(t.DN)
	entry, err := c.read(e.ctx, dn, t.Attribute)
	var values []string
	if entry != nil {
		values = entry.GetEqualFoldAttributeValues(t.Attribute)
	}
	if len(values) == 0 {
		return nil, fmt.Sprintf("the missing %s of '%s'", t.Attribute, dn), err
	}
	return values, fmt.Sprintf("the %s of '%s'", t.Attribute, dn), nil
}
