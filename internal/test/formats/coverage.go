package formats

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"
)

const testFile = "formats_test.go"

// coverage knows which fields the samples have set. Its keys are package.Type.field, and skipped has pointer types too.
type coverage struct {
	pkg          string // the last element of the test's import path. Unexported fields of other packages cannot be set
	set, skipped map[string]bool
}

func newCoverage() coverage {
	dir, _ := os.Getwd()
	return coverage{"/" + filepath.Base(dir), map[string]bool{}, map[string]bool{}}
}

// Skip declares what later samples need not set: the fields that are set in a struct, or all that is behind a pointer.
func (c coverage) Skip(values ...any) {
	for _, value := range values {
		v := reflect.ValueOf(value)
		if v.Kind() == reflect.Pointer {
			c.skipped[v.Type().String()] = true
			continue
		}
		for f, field := range v.Fields() {
			if !field.IsZero() {
				c.skipped[v.Type().String()+"."+f.Name] = true
			}
		}
	}
}

// visit notes the fields of Warren's structs in v, and returns the booleans among them.
func (c coverage) visit(v reflect.Value) (flags []*bool) {
	switch v.Kind() {
	case reflect.Bool:
		if v.CanAddr() {
			return []*bool{(*bool)(v.Addr().UnsafePointer())} // SetBool refuses unexported fields
		}
	case reflect.Pointer, reflect.Interface:
		if !c.skipped[v.Type().String()] {
			return c.visit(v.Elem())
		}
	case reflect.Slice, reflect.Array, reflect.Map:
		for _, element := range v.Seq2() {
			if found := c.visit(element); v.Kind() != reflect.Map { // a map has no order
				flags = append(flags, found...)
			}
		}
	case reflect.Struct:
		for f, field := range v.Fields() {
			name := v.Type().String() + "." + f.Name
			if strings.Contains(v.Type().PkgPath(), "/warren/") && !c.skipped[name] {
				c.set[name] = c.set[name] || !field.IsZero() || !f.IsExported() && !strings.HasSuffix(f.PkgPath, c.pkg)
				flags = append(flags, c.visit(field)...)
			}
		}
	}
	return flags
}

func (c coverage) unsetFields() (names []string) {
	for name, set := range c.set {
		if !set {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Filled returns a T with all exported fields set, for encodings that name their fields.
func Filled[T any]() (v T) {
	fill(reflect.ValueOf(&v).Elem())
	return v
}

var fillers = []any{time.Unix(1e9, 0).UTC(), json.RawMessage("{}"), netip.IPv6Loopback(),
	netip.AddrPortFrom(netip.IPv6Loopback(), 1)}

func fill(v reflect.Value) {
	for _, filler := range fillers {
		if reflect.TypeOf(filler) == v.Type() {
			v.Set(reflect.ValueOf(filler))
			return
		}
	}
	filled := func(t reflect.Type) reflect.Value {
		v := reflect.New(t).Elem()
		fill(v)
		return v
	}
	switch t := v.Type(); t.Kind() {
	case reflect.Struct:
		for f, field := range v.Fields() {
			if f.IsExported() || f.Anonymous {
				fill(field)
			}
		}
	case reflect.Array:
		for _, element := range v.Seq2() {
			fill(element)
		}
	case reflect.Pointer:
		v.Set(filled(t.Elem()).Addr())
	case reflect.Slice:
		v.Set(reflect.Append(v, filled(t.Elem())))
	case reflect.Map:
		v.Set(reflect.MakeMap(t))
		v.SetMapIndex(filled(t.Key()), filled(t.Elem()))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("s")
	default:
		v.Set(reflect.ValueOf(1.5).Convert(t)) // 1 for integers
	}
}

// unnamedConstants returns the constants of a package that share a block with an argument of Constants, and that
// testFile does not name. It reads the source, because reflection cannot list constants.
func unnamedConstants(dir fs.FS) (names []string, err error) {
	files, _ := fs.Glob(dir, "*.go") // the pattern is valid
	var blocks [][]string
	var listed, named []string
	for _, file := range files {
		if file != testFile && strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := fs.ReadFile(dir, file)
		if err != nil {
			return nil, err
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		if file != testFile {
			blocks = append(blocks, constantBlocks(parsed)...)
			continue
		}
		named = identifiers(parsed)
		for n := range ast.Preorder(parsed) {
			if call, ok := n.(*ast.CallExpr); ok && slices.Contains(identifiers(call.Fun), "Constants") {
				listed = append(listed, identifiers(call)...)
			}
		}
	}
	for _, block := range blocks {
		if slices.ContainsFunc(block, func(name string) bool { return slices.Contains(listed, name) }) {
			names = append(names, block...)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "_" || slices.Contains(named, name) }), nil
}

func constantBlocks(f *ast.File) (blocks [][]string) {
	for _, d := range f.Decls {
		if d, ok := d.(*ast.GenDecl); ok && d.Tok == token.CONST {
			var block []string
			for _, spec := range d.Specs {
				for _, name := range spec.(*ast.ValueSpec).Names {
					block = append(block, name.Name)
				}
			}
			blocks = append(blocks, block)
		}
	}
	return blocks
}

func identifiers(root ast.Node) (names []string) {
	for n := range ast.Preorder(root) {
		if id, ok := n.(*ast.Ident); ok {
			names = append(names, id.Name)
		}
	}
	return names
}
