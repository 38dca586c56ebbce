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
	"regexp"
	"strings"
	"testing"
)

// aboveTheLog matches the packages that see only entries and loss records: queues, protocols and routing.
var aboveTheLog = regexp.MustCompile(`^(queue|internal/protocol|exchange|amqp|federation|shovel)(/|$)`)

// readErrors matches what the store exports about records that it cannot read.
var readErrors = regexp.MustCompile(`^(Err|ErrIO|ErrDamaged|ErrMissing|FailFast|CutAtIOError|MarkLost|Missing|` +
	`Unreadable|Verified|Rewrite)$`)

// Damage ends at the replicated log: see docs/design/reliability.md.
func TestDamageEndsAtTheLog(t *testing.T) {
	listing, err := exec.Command("go", "list", "-export", "-deps", "-tags", "checked", "-f",
		"{{.ImportPath}} {{.Export}} {{range .GoFiles}}{{$.Dir}}/{{.}} {{end}}", "./cmd/warren").Output()
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string][]string{} // the export data, and the files
	for line := range strings.Lines(string(listing)) {
		fields := strings.Fields(line)
		listed[fields[0]] = fields[1:]
	}
	fset := token.NewFileSet()
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(listed[path][0])
	})}
	for _, p := range importedBy(t, "cmd/warren") {
		if !aboveTheLog.MatchString(p.dir) {
			continue
		}
		if file := p.imports["internal/store/integrity"]; file != "" {
			t.Errorf("%s imports internal/store/integrity", file)
		}
		var files []*ast.File
		for _, name := range listed[module+p.dir][1:] {
			f, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, f)
		}
		info := types.Info{Uses: map[*ast.Ident]types.Object{}}
		if _, err := config.Check(module+p.dir, fset, files, &info); err != nil {
			t.Fatal(err)
		}
		for id, o := range info.Uses {
			if o.Pkg() != nil && o.Pkg().Path() == module+"internal/store" && readErrors.MatchString(o.Name()) {
				t.Errorf("%s uses the store's %s", fset.Position(id.Pos()), o.Name())
			}
		}
	}
}
