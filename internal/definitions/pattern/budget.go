package pattern

import "strings"

// MaxSteps is the budget of a single match, such as that of a permission.
const MaxSteps = 4_000_000

// A Budget is a number of steps that one or more matches may take. A step is at most about 5 ns. The same matches take
// the same steps on every machine. A nil Budget is never spent. A Budget belongs to one goroutine.
//
// PCRE's own limit is not enough: it begins anew at each position of the name, and does not say how much was used. So
// PCRE calls out before each item of an expression, and these calls are counted.
type Budget struct{ left int64 }

// NewBudget returns a budget of so many steps.
func NewBudget(steps int64) *Budget { return &Budget{steps} }

// Spent reports whether a match was given up.
func (b *Budget) Spent() bool { return b != nil && b.left < 0 }

// costs are the steps of an expression's parts. They decide whether changes in the log of definitions are refused, so
// they must stay as they are for these changes: see TestSteps.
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
