package tree

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// directCall matches the names by which code reaches files or the network without the node's machine.Machine.
var directCall = regexp.MustCompile(`^(machine\.OS|` +
	`os\.(Open|Create|Read|Write|Mkdir|Remove|Rename|Stat|Lstat|Ch|Truncate|Link|Symlink|CopyFS|DirFS)\w*|` +
	`filepath\.(Walk|WalkDir|Glob)|(syscall|unix)\.(Open|Stat|Statfs|Flock|Socket|Socketpair|CLOCK_\w+)|` +
	`(net|tls)\.(Listen|Dial)(|TCP|UDP|Unix|Packet|Timeout|WithDialer)|http\.(Get|Post|DefaultClient)|` +
	`\.(DialContext|Dial|Listen))$`) // methods of a new net.Dialer or net.ListenConfig

// direct lists the folders and files in internal/ that may make such calls, by the reason.
var direct = map[string]string{
	"it is the machine":             "machine",
	"Badger opens its files itself": "cluster/consensus/kv",
	"the operator's files, outside the data folder": "config config/rabbitmq observability/logging " +
		"auth/oauth/keys.go link/conn.go cluster/pods.go mgmt/static.go node/import.go node/pidfile.go " +
		"mqctl/backup/key.go mqctl/backup/bucket",
	"facts about the process": "observability/stats/process node/directory/container.go machine/heap",
	"checks of a folder on which no node runs": "node/folder/check.go node/preflight.go store/audit.go " +
		"cluster/consensus/check.go cluster/consensus/obsolete.go",
	"a shared machine has no socket for the operator": "mgmt/socket",
	"the simulation has no back ends for logins":      "auth/ldap auth/httpauth",
}

// A node and all that it imports use the network and the data folder only through the node's machine.
func TestNodeUsesItsMachine(t *testing.T) {
	needed := map[string]bool{} // by exception
	for _, names := range direct {
		for name := range strings.FieldsSeq(names) {
			needed["internal/"+name] = false
		}
	}
	for _, p := range importedBy(t, "internal/node") {
		for _, f := range p.files {
			name := p.fset.File(f.Package).Name()
			for _, call := range directCalls(t, name) {
				if _, ok := needed[name]; ok {
					needed[name] = true
				} else if _, ok := needed[path.Dir(name)]; ok {
					needed[path.Dir(name)] = true
				} else {
					t.Errorf("%s: use the node's machine.Machine", call)
				}
			}
		}
	}
	for name, is := range needed {
		if !is {
			t.Errorf("%s needs no exception any more", name)
		}
	}
}

// importedBy returns a package, and all packages of Warren that it imports directly or indirectly.
func importedBy(t *testing.T, dir string) (found []*pkg) {
	left := map[string]*pkg{}
	for _, p := range packages(t) {
		left[p.dir] = p
	}
	for next := []string{dir}; len(next) > 0; next = next[1:] {
		if p := left[next[0]]; p != nil {
			delete(left, p.dir)
			found, next = append(found, p), slices.AppendSeq(next, maps.Keys(p.imports))
		}
	}
	return found
}

// directCalls returns the position and the name of each directCall in a file.
func directCalls(t *testing.T, file string) (calls []string) {
	fset := token.NewFileSet()
	whole, err := parser.ParseFile(fset, file, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for node := range ast.Preorder(whole) {
		s, ok := node.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		var name string
		switch x := s.X.(type) {
		case *ast.Ident:
			name = x.Name + "." + s.Sel.Name
		case *ast.CallExpr, *ast.ParenExpr:
			name = "." + s.Sel.Name
		}
		if directCall.MatchString(name) {
			calls = append(calls, fmt.Sprint(fset.Position(s.Pos()), ": ", name))
		}
	}
	return calls
}
