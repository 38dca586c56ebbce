package tree

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"testing"
)

// The head of an if or a switch may declare variables. Any other statement there hides a change of state.
func TestHeadsOnlyDeclare(t *testing.T) {
	for _, p := range packages(t) {
		for _, f := range slices.Concat(p.files, p.tests) {
			fset := token.NewFileSet()
			whole, err := parser.ParseFile(fset, p.fset.File(f.Package).Name(), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(whole) {
				if head := headOf(node); head != nil && !declares(head) {
					t.Errorf("%s: put the statement on a line of its own", fset.Position(head.Pos()))
				}
			}
		}
	}
}

// headOf returns the statement before the condition of an if or a switch, or nil.
func headOf(node ast.Node) ast.Stmt {
	switch s := node.(type) {
	case *ast.IfStmt:
		return s.Init
	case *ast.SwitchStmt:
		return s.Init
	}
	return nil
}

func declares(s ast.Stmt) bool {
	assignment, ok := s.(*ast.AssignStmt)
	return ok && assignment.Tok == token.DEFINE
}
