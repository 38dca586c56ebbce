package main

import (
	"encoding/json"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// A console keeps the texts of several goroutines apart.
type console struct {
	mu  sync.Mutex // guards out
	out io.Writer
}

func (c *console) print(text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	io.WriteString(c.out, text)
}

// An event is a line of go test -json; see "go doc test2json".
type event struct {
	testID
	Action  string
	Output  string
	Elapsed float64 // seconds
}

// A testID names a test, or a whole package if Test is "".
type testID struct{ Package, Test string }

// A result is how a test or a package has ended.
type result struct {
	testID
	action  string // pass, fail or skip
	seconds float64
	reason  string // of a skip
}

// A run follows the events of one command. Only the command's goroutine uses it, until the command has ended.
type run struct {
	name    string
	console *console
	output  map[string]map[string][]string // lines of the tests that have not ended, by package and test
	results []result
}

func newRun(name string, c *console) *run {
	return &run{name: name, console: c, output: map[string]map[string][]string{}}
}

var (
	progressLine = regexp.MustCompile(`^=== (RUN|PAUSE|CONT|NAME) |^PASS\n`)
	resultLine   = regexp.MustCompile(`^(ok  |FAIL)\t`)
	logLine      = regexp.MustCompile(`^\s+\S+\.go:\d+: (.*)`)

	// The report of a race, a panic or a timeout may be among the output of a parallel test that passes.
	crashLine = regexp.MustCompile(`(?m)WARNING: DATA RACE|^panic: |^fatal error: `)
)

// handle takes a line of the command's output.
func (r *run) handle(line []byte) {
	var e event
	if json.Unmarshal(line, &e) != nil {
		r.console.print(string(line))
		return
	}
	switch e.Action {
	case "build-output":
		r.console.print(e.Output)
	case "output":
		if r.output[e.Package] == nil {
			r.output[e.Package] = map[string][]string{}
		}
		if !progressLine.MatchString(e.Output) {
			r.output[e.Package][e.Test] = append(r.output[e.Package][e.Test], e.Output)
		}
	case "pass", "fail", "skip":
		if e.Test == "" {
			r.endPackage(e)
		} else {
			r.endTest(e)
		}
	}
}

func (r *run) endTest(e event) {
	lines := r.output[e.Package][e.Test]
	delete(r.output[e.Package], e.Test)
	res := result{testID: e.testID, action: e.Action, seconds: e.Elapsed}
	if e.Action == "skip" {
		res.reason = lastLog(lines)
	}
	r.results = append(r.results, res)
	if text := strings.Join(lines, ""); e.Action == "fail" || crashLine.MatchString(text) {
		r.console.print("=== " + e.Package + " " + e.Test + " [" + r.name + "]\n" + text)
	}
}

// lastLog returns the first line of the last message that a test has logged, "" if there is none.
func lastLog(lines []string) string {
	for _, line := range slices.Backward(lines) {
		if m := logLine.FindStringSubmatch(line); m != nil {
			return m[1]
		}
	}
	return ""
}

// endPackage prints a package's result. After a failure it also prints the output of the tests that have not ended,
// which has the stacks of a panic or a timeout.
func (r *run) endPackage(e event) {
	tests := r.output[e.Package]
	delete(r.output, e.Package)
	if e.Action == "skip" { // the package has no tests
		return
	}
	r.results = append(r.results, result{testID: e.testID, action: e.Action, seconds: e.Elapsed})
	failed := e.Action == "fail"
	var text strings.Builder
	for _, test := range slices.Sorted(maps.Keys(tests)) {
		if failed && test != "" {
			text.WriteString("=== " + e.Package + " " + test + " has not ended\n" + strings.Join(tests[test], ""))
		}
	}
	for _, line := range tests[""] {
		if resultLine.MatchString(line) {
			text.WriteString(strings.TrimSuffix(line, "\n") + "\t[" + r.name + "]\n")
		} else if failed {
			text.WriteString(line)
		}
	}
	r.console.print(text.String())
}
