package tree

import (
	"bytes"
	"flag"
	"go/types"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/needs"
)

var record = flag.Bool("record", false, "write the lists in testdata/names instead of comparing them")

// centre has the packages whose size every feature feels, and the most lines that each may have.
var centre = map[string]int{
	"internal/broker": 15_100, "internal/node": 4_500, "internal/protocol": 5_500, "queue": 19_500,
}

func TestCentreStaysSmall(t *testing.T) {
	for _, p := range packages(t) {
		lines := 0
		for _, f := range p.files {
			text, err := os.ReadFile(p.fset.File(f.Pos()).Name())
			if err != nil {
				t.Fatal(err)
			}
			lines += bytes.Count(text, []byte("\n"))
		}
		if most, ok := centre[p.dir]; ok && lines > most {
			t.Errorf("%s has %d lines, want at most %d: give the new code a package of its own", p.dir, lines, most)
		}
	}
}

var offering = []string{"internal/broker", "internal/protocol", "queue"}

// testdata/names lists the types, functions, methods and fields of the offering packages that the broker's other
// packages use.
func TestOfferedNames(t *testing.T) {
	needs.AllProtocols(t)
	used := usedNames(t)
	for _, dir := range offering {
		file := "testdata/names/" + path.Base(dir) + ".txt"
		names := slices.Sorted(maps.Keys(used[dir]))
		if *record {
			if err := os.WriteFile(file, []byte(strings.Join(names, "\n")+"\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		listed := strings.Fields(string(text))
		for _, name := range names {
			if !slices.Contains(listed, name) {
				t.Errorf("%s uses %s of %s. If no name in %s will do, add this one", used[dir][name], name, dir, file)
			}
		}
		for _, name := range listed {
			if used[dir][name] == "" {
				t.Errorf("no other package uses %s any more: delete it from %s", name, file)
			}
		}
	}
}

// usedNames returns, for each of the offering packages, the names that other packages use, each with one such package.
func usedNames(t *testing.T) map[string]map[string]string {
	b := linkedBroker(t)
	used, names := map[string]map[string]string{}, map[types.Object]string{}
	for _, dir := range offering {
		p, err := b.importer.Import(module + dir)
		if err != nil {
			t.Fatal(err)
		}
		used[dir] = map[string]string{}
		addNames(names, p)
	}
	for user, uses := range b.uses {
		for _, o := range uses {
			if name := names[origin(o)]; name != "" && o.Pkg().Path() != module+user {
				used[strings.TrimPrefix(o.Pkg().Path(), module)][name] = user
			}
		}
	}
	return used
}

// addNames adds the objects that p declares. The name of a method or a field begins with that of its type.
func addNames(names map[types.Object]string, p *types.Package) {
	for _, name := range p.Scope().Names() {
		o := p.Scope().Lookup(name)
		names[o] = name
		named, ok := o.Type().(*types.Named)
		if !ok || named.Obj() != o {
			continue
		}
		for m := range named.Methods() {
			names[m] = name + "." + m.Name()
		}
		switch u := named.Underlying().(type) {
		case *types.Struct:
			for f := range u.Fields() {
				if f.Pkg() == p && names[f] == "" {
					names[f] = name + "." + f.Name()
				}
			}
		case *types.Interface:
			for m := range u.ExplicitMethods() {
				names[m] = name + "." + m.Name()
			}
		}
	}
}

// origin returns the generic declaration of a method or a field.
func origin(o types.Object) types.Object {
	switch o := o.(type) {
	case *types.Func:
		return o.Origin()
	case *types.Var:
		return o.Origin()
	}
	return o
}
