// Package pattern compiles the regular expressions of permissions and policies. They were written for RabbitMQ, which
// uses PCRE, and so does this package. Another engine would accept most of them but interpret some classes and escapes
// differently, and so might grant access by mistake.
package pattern

import (
	"fmt"
	"runtime"
	"strings"

	"go.elara.ws/pcre/lib"
)

// A Pattern is a compiled expression. Any goroutine may use it.
type Pattern struct{ code uintptr }

// Compile compiles an expression. The error is an *Error.
func Compile(source string) (*Pattern, error) {
	c := take()
	defer c.release()
	code, err := c.compile(source)
	if err != nil {
		return nil, err
	}
	p := &Pattern{code}
	runtime.AddCleanup(p, free, code)
	return p, nil
}

// MustCompile compiles an expression that is known to be valid. It panics if it is not.
func MustCompile(source string) *Pattern {
	p, err := Compile(source)
	if err != nil {
		panic(err)
	}
	return p
}

// Match reports whether the expression matches anywhere in name. A match that takes more than a million steps counts as
// none. Few expressions need that many, and the result is the same on all nodes.
func (p *Pattern) Match(name string) bool {
	c := take()
	defer c.release()
	defer runtime.KeepAlive(p)
	return c.match(p.code, name)
}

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
