// Package formats compares what Warren stores, and sends to other nodes, with the golden bytes in testdata/formats. The
// last release must be able to read all of that until an upgrade is finalised; see "A new format" in
// docs/design/recipes.md.
//
// Each package that owns a format has a TestFormats in its formats_test.go. That test fails if a byte changes, if no
// sample sets some field of a struct, or if a block of kinds has a constant that the test does not name.
package formats

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/test/program"
)

const advice = `If the last release would misread anything that this code writes or sends, put the change behind a
feature of a new cluster version, and run 'make formats'. If the release reads all of it as before, run
'make formats COMPATIBLE=1', and say why in the commit. See "A new format" in docs/design/recipes.md.`

// A Golden collects the samples of one package.
type Golden struct {
	t     *testing.T
	lines []string
	coverage
}

// Open begins the samples of testdata/formats/NAME.txt. They are compared, or recorded, when the test ends.
func Open(t *testing.T, name string) *Golden {
	g := &Golden{t: t, coverage: newCoverage()}
	root, err := program.ModuleRoot()
	g.NoError(err)
	releases, err := program.Releases()
	g.NoError(err)
	released := len(releases) > 0 && releases[0].ClusterVersion >= versions.Newest()
	constants, err := unnamedConstants(os.DirFS("."))
	g.NoError(err)
	t.Cleanup(func() {
		if t.Failed() {
			return
		}
		if missing := append(g.unsetFields(), constants...); len(missing) > 0 {
			t.Errorf("%s has no sample of %s. Add one, or pass a field that is never encoded to Skip.",
				testFile, strings.Join(missing, ", "))
			return
		}
		file := filepath.Join(root, "testdata", "formats", name+".txt")
		if err := compare(file, g.lines, os.Getenv("WARREN_RECORD_FORMATS"), released); err != nil {
			t.Error(err) // Fatal would hide a panic of the test
		}
	})
	return g
}

// compare checks that a file has these lines. With record it writes them instead, but if the newest cluster version is
// released, record must be "compatible".
func compare(file string, lines []string, record string, released bool) error {
	text, err := os.ReadFile(file)
	if err != nil && !os.IsNotExist(err) {
		return err
	}
	recorded := slices.Collect(strings.Lines(string(text)))
	switch diff := onlyIn("- ", recorded, lines) + onlyIn("+ ", lines, recorded); {
	case diff == "":
		return nil
	case record == "":
		return fmt.Errorf("formats differ from %s:\n%s%s", file, diff, advice)
	case released && record != "compatible":
		return fmt.Errorf("not recorded, because the newest cluster version is released:\n%s%s", diff, advice)
	}
	return os.WriteFile(file, []byte(strings.Join(lines, "")), 0o644)
}

func onlyIn(prefix string, lines, others []string) (text string) {
	for _, line := range lines {
		if !slices.Contains(others, line) {
			text += prefix + line
		}
	}
	return text
}

// Check adds the encoding of a sample, and requires that decode turns it into the sample again. The fields of a sample
// should have different values. Booleans cannot, so Check also adds a checksum of the encoding with each one inverted.
func Check[T any](g *Golden, name string, sample T, encode func(*T) []byte, decode func([]byte) (T, error)) {
	g.t.Helper()
	b := encode(&sample)
	g.Bytes(name, b)
	got, err := decode(bytes.Clone(b))
	if err != nil {
		g.t.Fatalf("%s: %v", name, err)
	}
	g.Equal(name, got, sample)
	var sums []uint32
	for _, flag := range g.visit(reflect.ValueOf(&sample)) {
		was := *flag
		*flag = !was
		if other := encode(&sample); !bytes.Equal(other, b) {
			sums = append(sums, crc32.ChecksumIEEE(other))
		}
		*flag = was
	}
	if len(sums) > 0 {
		g.Text(name+", flags inverted", fmt.Sprintf("%08x", sums))
	}
}

// JSON adds the encoding of a T in which all exported fields are set, and requires that decoding loses nothing of it.
func JSON[T any](g *Golden, name string) {
	g.t.Helper()
	b, err := json.Marshal(new(Filled[T]()))
	g.NoError(err)
	g.Text(name, string(b))
	var got T
	g.NoError(json.Unmarshal(b, &got))
	again, err := json.Marshal(&got)
	g.NoError(err)
	g.Equal(name, string(again), string(b))
}

// Constants adds the values of kinds, flags or names. The test must name all constants of their blocks.
func (g *Golden) Constants(name string, values ...any) {
	var text []string
	for _, v := range values {
		if reflect.TypeOf(v).Kind() == reflect.String {
			text = append(text, fmt.Sprintf("%q", v))
		} else {
			text = append(text, fmt.Sprintf("%d", v))
		}
	}
	g.Text(name, strings.Join(text, " "))
}

// Bytes adds bytes that have no decoder, or that the caller decodes.
func (g *Golden) Bytes(name string, b []byte) { g.Text(name, fmt.Sprintf("%x", b)) }

// Text adds values as fmt.Println prints them.
func (g *Golden) Text(name string, values ...any) {
	g.lines = append(g.lines, name+": "+fmt.Sprintln(values...))
}

// Equal fails the test unless a decoder's result is deeply equal to want.
func (g *Golden) Equal(name string, got, want any) {
	g.t.Helper()
	if !reflect.DeepEqual(got, want) {
		g.t.Errorf("%s is decoded as\n%+v, want\n%+v", name, got, want)
	}
}

// NoError ends the test if err is not nil.
func (g *Golden) NoError(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// OK turns a decoder's verdict into an error.
func OK(ok bool) error {
	if !ok {
		return os.ErrInvalid
	}
	return nil
}
