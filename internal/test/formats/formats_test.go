// Package formats notices changes to what Warren writes to its disk and sends to other nodes. The previous release must
// be able to read all of that until an upgrade is finalised. CONTRIBUTING.md says what to do if the test fails.
//
// The test finds the declarations that define formats (declarations_test.go), and compares their checksums with
// testdata/formats.txt. Samples of bytes would miss the new kind or field for which nobody has written a sample. The
// price is that a mere rewrite of an encoder fails the test too. internal/test/upgrade tests the behaviour.
package formats

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/warrenmq/warren/internal/test/program"
	"github.com/warrenmq/warren/internal/versions"
)

var (
	record     = flag.Bool("record", false, "write "+recordFile)
	compatible = flag.Bool("compatible", false, "with -record: the last release reads all that this code writes")
)

const (
	root       = "../../.."
	recordFile = "testdata/formats.txt"
	recordHead = "# Checksums of the declarations that define formats. `make formats` writes this file.\n"
)

const advice = `If the last release would misread anything that this code writes or sends, put the change behind a
feature of a new cluster version, and run 'make formats'. If the release reads all of it as before, run
'make formats COMPATIBLE=1', and say why in the commit. See "A new format" in CONTRIBUTING.md.`

func TestFormats(t *testing.T) {
	found, unused, err := checksums(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	if len(unused) > 0 {
		t.Errorf("declarations_test.go lists what does not exist: %s", strings.Join(unused, ", "))
	}
	releases, err := program.Releases()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(root + "/" + recordFile)
	if err != nil {
		t.Fatal(err)
	}
	changed := differences(parseRecord(string(text)), found)
	frozen := len(releases) > 0 && releases[0].ClusterVersion >= versions.Newest()
	switch {
	case len(changed) == 0:
	case !*record:
		t.Errorf("formats may have changed:\n  %s\n%s", strings.Join(changed, "\n  "), advice)
	case frozen && !*compatible:
		t.Errorf("cluster version %d is released, and internal/versions has no feature of a later version. "+
			"Not recorded:\n  %s\n%s", versions.Newest(), strings.Join(changed, "\n  "), advice)
	default:
		t.Logf("recorded:\n  %s", strings.Join(changed, "\n  "))
		if err := os.WriteFile(root+"/"+recordFile, formatRecord(found), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func formatRecord(sums map[string]string) []byte {
	text := []byte(recordHead)
	for _, name := range slices.Sorted(maps.Keys(sums)) {
		text = fmt.Appendln(text, name, sums[name])
	}
	return text
}

func parseRecord(text string) map[string]string {
	sums := map[string]string{}
	for line := range strings.Lines(strings.TrimPrefix(text, recordHead)) {
		name, sum, _ := strings.Cut(strings.TrimSpace(line), " ")
		sums[name] = sum
	}
	return sums
}

func differences(recorded, found map[string]string) (list []string) {
	for name, sum := range found {
		if was, ok := recorded[name]; !ok {
			list = append(list, name+" is new")
		} else if was != sum {
			list = append(list, name+" has changed")
		}
	}
	for name := range recorded {
		if _, ok := found[name]; !ok {
			list = append(list, name+" is gone")
		}
	}
	slices.Sort(list)
	return list
}

// The usual slips are noticed in a package that no table names, and harmless edits are not.
func TestSlipsAreNoticed(t *testing.T) {
	const source = `package p
const (
	first byte = iota
	second
)
const magic, timeout = 7, 30
type stored struct{ A int ` + "`json:\"a\"`" + ` }
func encode(b []byte, n uint64) ([]byte, error) { return binary.AppendUvarint(b, n+magic), errors.New("text") }
func other() int { return timeout }
`
	sums := func(text string) map[string]string {
		found, _, err := checksums(fstest.MapFS{"p/p.go": {Data: []byte(text)}})
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	for _, tt := range []struct{ old, new, want string }{
		{"second\n", "second\nthird\n", "p.first has changed"},
		{"= 7", "= 8", "p.magic has changed"},
		{"A int", "B bool; A int", "p.stored has changed"},
		{"AppendUvarint", "AppendVarint", "p.encode has changed"},
		{"return timeout", "return binary.Size(0)", "p.other is new"},
		{"func encode", "// A comment.\n\nfunc encode", ""},
		{`"text"`, `"another text"`, ""},
		{"30", "60", ""},
	} {
		got := differences(sums(source), sums(strings.Replace(source, tt.old, tt.new, 1)))
		if strings.Join(got, "") != tt.want {
			t.Errorf("%q for %q gives %q, want %q", tt.new, tt.old, got, tt.want)
		}
	}
}
