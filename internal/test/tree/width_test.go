package tree

import (
	"go/ast"
	"os"
	"slices"
	"strings"
	"testing"
)

const (
	maxColumns = 120
	tabColumns = 4
)

// No line of Go is wider than maxColumns, unless it is generated.
func TestLinesFit(t *testing.T) {
	for _, p := range packages(t) {
		for _, f := range slices.Concat(p.files, p.tests) {
			if ast.IsGenerated(f) {
				continue
			}
			name := p.fset.File(f.Package).Name()
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			for i, line := range strings.Split(string(text), "\n") {
				if n := columns(line); n > maxColumns {
					t.Errorf("%s:%d has %d columns, more than %d", name, i+1, n, maxColumns)
				}
			}
		}
	}
}

func columns(line string) (n int) {
	for _, r := range line {
		if r == '\t' {
			n += tabColumns - n%tabColumns
		} else {
			n++
		}
	}
	return n
}
