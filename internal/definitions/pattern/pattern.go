// Package pattern compiles the regular expressions of permissions and policies. These expressions were written for
// RabbitMQ, which uses PCRE, so this package uses PCRE too. Another engine would accept most expressions but interpret
// some classes and escapes differently, and so might grant access by mistake.
package pattern

import (
	"fmt"
	"runtime"
	"strings"

	"go.elara.ws/pcre/lib"
)

// A Pattern is a compiled expression. Any goroutine may use it.
type Pattern struct {
	code   uintptr
	prefix string // every name that matches begins with it
	costs  costs
}

// Compile compiles an expression. The error is an *Error.
func Compile(source string) (*Pattern, error) {
	s := acquireState()
	defer s.release()
	code, err := s.compile(source, lib.DPCRE2_AUTO_CALLOUT)
	counted := err == nil
	if !counted { // the callouts take room, and the size of compiled code is limited
		code, err = s.compile(source, 0)
	}
	if err != nil {
		return nil, err
	}
	p := &Pattern{code, literalPrefix(source), costsOf(source, counted)}
	runtime.AddCleanup(p, free, code)
	return p, nil
}

// literalPrefix returns the plain text after the ^ of an expression without alternatives; else "".
func literalPrefix(source string) string {
	rest, anchored := strings.CutPrefix(source, "^")
	if !anchored || strings.Contains(rest, "|") {
		return ""
	}
	var prefix []byte
	for {
		if len(rest) > 1 && rest[0] == '\\' && strings.IndexByte(".-/", rest[1]) >= 0 {
			rest = rest[1:]
		} else if rest == "" || strings.IndexByte(`\^$.[()?*+{`, rest[0]) >= 0 {
			break
		}
		prefix, rest = append(prefix, rest[0]), rest[1:]
	}
	// A quantifier may follow, even behind a comment, and make the last character optional.
	return string(prefix[:max(len(prefix)-1, 0)])
}

// MustCompile compiles an expression that is known to be valid. It panics on an invalid expression.
func MustCompile(source string) *Pattern {
	p, err := Compile(source)
	if err != nil {
		panic(err)
	}
	return p
}

// Match reports whether the expression matches anywhere in name. A match that takes more than MaxSteps counts as no
// match, so the result must not be negated to grant something: use MatchWithin for that.
func (p *Pattern) Match(name string) bool { return p.MatchWithin(name, NewBudget(MaxSteps)) }

// MatchWithin is like Match, and takes its steps from b. The result is false if b was already spent, or is spent during
// the match. With a nil Budget only PCRE's own limit applies, which allows a million attempts at each position of the
// name.
func (p *Pattern) MatchWithin(name string, b *Budget) bool {
	if b != nil {
		b.left--
	}
	if b.Spent() || !strings.HasPrefix(name, p.prefix) {
		return false
	}
	s := acquireState()
	defer s.release()
	defer runtime.KeepAlive(p)
	if b == nil {
		return s.match(p.code, name)
	}
	var matches bool
	matches, b.left = s.matchCounted(p.code, name, b.left-p.costs.call, p.costs.item(name))
	return matches
}

// Countable reports whether a Budget can bound the time of a match. A Budget cannot do so if the expression has more
// than about 8,000 characters. Then only PCRE's own limit applies.
func (p *Pattern) Countable() bool { return p.costs.counted }

// An Error describes a fault in an expression and its position in bytes.
type Error struct {
	Reason   string
	Position int
}

// Error formats e as RabbitMQ does.
func (e *Error) Error() string {
	return fmt.Sprintf(`{"%s",%d}`, strings.ReplaceAll(e.Reason, `\`, `\\`), e.Position)
}

// reasons contains the texts of common faults in the PCRE version of RabbitMQ 3.13, which is older.
var reasons = map[int32]string{
	lib.DPCRE2_ERROR_QUANTIFIER_INVALID:            "nothing to repeat",
	lib.DPCRE2_ERROR_MISSING_CLOSING_PARENTHESIS:   "missing )",
	lib.DPCRE2_ERROR_UNMATCHED_CLOSING_PARENTHESIS: "unmatched parentheses",
}
