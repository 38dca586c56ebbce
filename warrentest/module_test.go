package warrentest_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/long"
)

const module = "github.com/warrenmq/warren"

// guideTests returns the Go code of the guide, which is one file of tests.
func guideTests(t *testing.T) (source string) {
	guide, err := os.ReadFile("../docs/guides/testing.md")
	must(t, err)
	for _, block := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllSubmatch(guide, -1) {
		source += string(block[1])
	}
	return source
}

// goFlags returns the flags with which this test was built, so that another build finds all packages in the cache.
func goFlags() (flags []string) {
	info, _ := debug.ReadBuildInfo()
	for _, s := range info.Settings {
		if slices.Contains([]string{"-tags", "-race", "-trimpath"}, s.Key) {
			flags = append(flags, s.Key+"="+s.Value)
		}
	}
	return flags
}

// Another module can run the tests of the guide. It does not get the libraries of the module in tools, and its brokers
// read nothing from the environment.
func TestOtherModule(t *testing.T) {
	long.SkipIfShort(t)
	t.Parallel()
	dir := t.TempDir()
	root, errRoot := filepath.Abs("..")
	sums, errSums := os.ReadFile("../go.sum")
	must(t, errRoot, errSums)
	write := func(name, text string) { must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)) }
	run := func(program string, args ...string) string {
		t.Helper()
		cmd := exec.Command(program, args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
		return string(out)
	}
	run("go", "mod", "init", "example.com/user")
	run("go", "mod", "edit", "-require="+module+"@v0.0.0", "-replace="+module+"="+root)
	write("go.sum", string(sums))
	write("user_test.go", guideTests(t))

	run("go", "list", "-mod=mod", "-deps", "-test", ".") // completes go.mod, and finds every package
	graph := run("go", "mod", "graph")
	if !strings.Contains(graph, "github.com/hashicorp/raft@") {
		t.Fatalf("the module graph lacks the broker's libraries:\n%s", graph)
	}
	for _, library := range []string{module + "/tools", "chromedp", "go-containerregistry", "opencontainers", "nfpm"} {
		if strings.Contains(graph, library) {
			t.Errorf("the module graph has %s", library)
		}
	}

	// In a workspace Warren has no version, as in this test. With a version, all its packages would be compiled again.
	run("go", "work", "init", ".", root)
	run("go", slices.Concat([]string{"test", "-c", "-o", "user", "-vet=off", "-ldflags=-w"}, goFlags())...)
	run("./user", "-test.testlogfile=accesses")
	accesses, err := os.ReadFile(filepath.Join(dir, "accesses"))
	must(t, err)
	for line := range strings.Lines(string(accesses)) {
		name, isVariable := strings.CutPrefix(strings.TrimSpace(line), "getenv ")
		if isVariable && !slices.Contains([]string{"GOTMPDIR", "TMPDIR"}, name) { // t.TempDir reads these
			t.Errorf("the broker has read the variable %s", name)
		}
	}
}
