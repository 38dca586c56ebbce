package formats

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/fstest"
)

func TestRecording(t *testing.T) {
	for _, tt := range []struct {
		record           string
		released, writes bool
	}{
		{"", false, false}, {"yes", false, true}, {"yes", true, false}, {"compatible", true, true},
	} {
		for _, lines := range [][]string{{"a: 02\n"}, {"a: 01\n", "b: 02\n"}, nil} {
			file := filepath.Join(t.TempDir(), "golden.txt")
			if err := os.WriteFile(file, []byte("a: 01\n"), 0o644); err != nil {
				t.Fatal(err)
			}
			err := compare(file, lines, tt.record, tt.released)
			if written := compare(file, lines, "", true) == nil; written != tt.writes || written != (err == nil) {
				t.Errorf("%+v, %q: written %v, error %v", tt, lines, written, err)
			}
		}
	}
}

func TestUnsetFields(t *testing.T) {
	type sample struct {
		first, second, added, local bool
	}
	c := newCoverage()
	c.Skip(sample{local: true})
	flags := c.visit(reflect.ValueOf([]*sample{{first: true}, {second: true, added: false}, nil}))
	if got := c.unsetFields(); !slices.Equal(got, []string{"formats.sample.added"}) || len(flags) != 6 {
		t.Errorf("unset fields %q, %d flags", got, len(flags))
	}
}

func TestUnnamedConstants(t *testing.T) {
	got, err := unnamedConstants(fstest.MapFS{
		"p.go":   {Data: []byte("package p; const (_ = iota; first; added); const timeout = 1")},
		testFile: {Data: []byte(`package p; func f() { g.Constants("kinds", first) }`)},
	})
	if err != nil || !slices.Equal(got, []string{"added"}) {
		t.Errorf("got %q, %v", got, err)
	}
}
