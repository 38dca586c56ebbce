package pattern

import "strings"

// MaxSteps is the budget of a single match, such as that of a permission.
const MaxSteps = 4_000_000

// A Budget is a number of steps that one or more matches may take. A step is at most about 5 ns. The same matches take
// the same steps on every machine. A nil Budget is never spent. A Budget belongs to one goroutine.
//
// PCRE's own limit is not enough: that limit starts again at each position of the name, and PCRE does not report how
// much of it was used. So PCRE calls out before each item of an expression, and these calls are counted.
type Budget struct{ left int64 }

// NewBudget returns a budget with the given number of steps.
func NewBudget(steps int64) *Budget { return &Budget{steps} }

// Spent reports whether a match has run out of steps.
func (b *Budget) Spent() bool { return b != nil && b.left < 0 }

// costs are the steps that each part of an expression is charged. The costs decide whether a change in the log of
// definitions is refused. So they must not change, or replaying a log could give another result: see TestSteps.
type costs struct {
	counted bool
	call    int64 // for a match that the prefix does not rule out
	fixed   int64 // for an item; it grows with the groups, whose positions PCRE copies
	scan    int64 // for each 16 bytes of the name, which an item may run over without a callout
}

func costsOf(source string, counted bool) costs {
	c := costs{counted: counted, call: 100, fixed: 4 + int64(strings.Count(source, "("))/8, scan: 1}
	if !counted {
		c.call += int64(len(source))
	}
	if strings.Contains(source, `\p`) || strings.Contains(source, `\P`) || strings.Contains(source, "(*") {
		c.scan += int64(len(source)) // with Unicode a class is a list that is searched for each character
	}
	return c
}

// item returns the steps for one item of the expression.
func (c costs) item(name string) int64 { return c.fixed + c.scan*int64(len(name))/16 }
