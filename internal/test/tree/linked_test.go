package tree

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

// A checkedProgram has the type-checked packages of Warren that a program links.
type checkedProgram struct {
	fset     *token.FileSet
	importer types.Importer
	uses     map[string]map[*ast.Ident]types.Object // by the package's folder
}

var checkBroker = sync.OnceValues(func() (*checkedProgram, error) {
	listing, err := exec.Command("go", "list", "-export", "-deps", "-tags", "checked", "-f",
		"{{.ImportPath}} {{.Export}} {{range .GoFiles}}{{$.Dir}}/{{.}} {{end}}", "./cmd/warren").Output()
	if err != nil {
		return nil, err
	}
	listed := map[string][]string{} // the export data, and the files
	for line := range strings.Lines(string(listing)) {
		fields := strings.Fields(line)
		listed[fields[0]] = fields[1:]
	}
	p := &checkedProgram{fset: token.NewFileSet(), uses: map[string]map[*ast.Ident]types.Object{}}
	p.importer = importer.ForCompiler(p.fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(listed[path][0])
	})
	for path, fields := range listed {
		dir, own := strings.CutPrefix(path, module)
		if !own {
			continue
		}
		var files []*ast.File
		for _, name := range fields[1:] {
			f, err := parser.ParseFile(p.fset, name, nil, parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			files = append(files, f)
		}
		p.uses[dir] = map[*ast.Ident]types.Object{}
		config := types.Config{Importer: p.importer}
		if _, err := config.Check(path, p.fset, files, &types.Info{Uses: p.uses[dir]}); err != nil {
			return nil, err
		}
	}
	return p, nil
})

func linkedBroker(t *testing.T) *checkedProgram {
	p, err := checkBroker()
	if err != nil {
		t.Fatal(err)
	}
	return p
}
