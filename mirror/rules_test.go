package mirror

import (
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/mutant"
)

var breakRules = flag.Bool("rules", false, "break each rule of testdata/rules.txt and see the simulation find it")

// A breach is a change of the code that breaks a rule.
type breach struct{ rule, file, old, new string }

// breaches reads testdata/rules.txt. The new text has at most as many lines as the old one, which must be in the file.
func breaches(t *testing.T) []breach {
	text, err := os.ReadFile("testdata/rules.txt")
	if err != nil {
		t.Fatal(err)
	}
	var list []breach
	for _, s := range strings.Split(string(text), "\n== ")[1:] {
		rule, rest, _ := strings.Cut(strings.TrimRight(s, "\n"), "\n")
		file, rest, _ := strings.Cut(rest, "\n")
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		// The old text is the longest beginning that is in the file.
		lines := strings.Split(rest, "\n")
		n := len(lines) - 1
		for n > 0 && !strings.Contains(string(source), strings.Join(lines[:n], "\n")) {
			n--
		}
		b := breach{rule, file, strings.Join(lines[:n], "\n"), strings.Join(lines[n:], "\n")}
		if n == 0 || strings.Count(string(source), b.old) != 1 {
			t.Errorf("%s: not once in %s: %s", rule, file, rest)
			continue
		}
		list = append(list, b)
	}
	return list
}

// Every rule can still be broken as testdata/rules.txt says; with -rules each is, one by one, and the simulation must
// notice.
func TestRules(t *testing.T) {
	list := breaches(t)
	if !*breakRules {
		return
	}
	for _, b := range list {
		t.Run(b.rule, func(t *testing.T) {
			run := mutant.Sources{}.Replace(t, b.file, b.old, b.new).Build(t)
			_, line, noticed := strings.Cut(run("-test.run", "^TestSim$", "-seeds", "10000"), "seed ")
			if !noticed {
				t.Fatal("nobody noticed")
			}
			line, _, _ = strings.Cut(line, "\n")
			t.Log("seed", line)
		})
	}
}
