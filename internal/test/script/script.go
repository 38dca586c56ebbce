// Package script runs test scripts: text files with blocks of commands, each followed by the expected result. Tests of
// packages with state call Run and interpret the commands. This package only defines the format.
//
// A file consists of scenarios, each with a line "== title" and its own state. A scenario consists of blocks: lines of
// commands, a line "----", the result, and an empty line. `go test -rewrite` writes the actual results into the files:
// check the difference before committing it. Lines that begin with # are comments.
package script

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write what happens into the test scripts")

// Rewriting reports whether the results are written into the scripts.
func Rewriting() bool { return *rewrite }

// A Scenario is a part of a script that begins with a new state.
type Scenario struct {
	Title string
	// AnyOrder ignores the order of the lines in results. Then the script is not rewritten.
	AnyOrder bool
	// Want is the expected result of the block that is running, for commands whose effects arrive later.
	Want []string

	t      *testing.T
	file   string
	line   int // line number of the title
	body   string
	played strings.Builder
}

// Run plays the scenarios of all files that match pattern. play creates the state and calls Each.
func Run(t *testing.T, pattern string, play func(s *Scenario)) {
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatal("no scripts", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) { runFile(t, file, play) })
	}
}

func runFile(t *testing.T, file string, play func(s *Scenario)) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	scenarios := strings.Split(string(text), "\n== ")
	anyOrder := false
	out.WriteString(scenarios[0])
	line := 2 + strings.Count(scenarios[0], "\n")
	for _, text := range scenarios[1:] {
		title, body, _ := strings.Cut(text, "\n")
		s := &Scenario{Title: title, t: t, file: file, line: line, body: body}
		play(s)
		anyOrder = anyOrder || s.AnyOrder
		out.WriteString("\n== " + title + "\n" + strings.TrimSuffix(s.played.String(), "\n"))
		line += 1 + strings.Count(text, "\n")
	}
	got := strings.TrimRight(out.String(), "\n") + "\n"
	if *rewrite && !anyOrder && got != string(text) {
		if err := os.WriteFile(file, []byte(got), 0o666); err != nil {
			t.Fatal(err)
		}
	}
}

// Each passes the commands of each block to run, without comments, and compares the result with the script.
func (s *Scenario) Each(run func(commands []string) []string) {
	var block, want []string
	answering := false
	line := s.line
	flush := func() {
		if len(block) == 0 && len(want) == 0 {
			return
		}
		commands := slices.DeleteFunc(slices.Clone(block), func(l string) bool { return strings.HasPrefix(l, "#") })
		s.Want = want
		got := run(commands)
		s.played.WriteString(strings.Join(block, "\n") + "\n----\n")
		for _, g := range got {
			s.played.WriteString(g + "\n")
		}
		s.played.WriteString("\n")
		if s.AnyOrder {
			slices.Sort(got)
			slices.Sort(want)
		}
		if !*rewrite && !slices.Equal(got, want) {
			s.t.Errorf("%s:%d: %s\n%s\ngot:\n%s\nwant:\n%s", s.file, line, s.Title, strings.Join(block, "\n"),
				strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		block, want, answering = nil, nil, false
	}
	for l := range strings.SplitSeq(s.body, "\n") {
		line++
		switch {
		case answering && l == "":
			flush()
		case answering:
			want = append(want, l)
		case l == "----":
			answering = true
		case l != "":
			block = append(block, l)
		}
	}
	flush()
}
