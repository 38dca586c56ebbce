// Package mutant builds a package's tests with changed sources, to show that the tests notice the change. The files
// stay as they are: the changes are in an overlay, see `go help build`.
package mutant

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// Sources holds the changed texts of files, by their paths from the test's folder.
type Sources map[string]string

// Replace replaces a text in a file, and returns s. It ends the test unless the text occurs exactly once.
func (s Sources) Replace(t testing.TB, file, old, new string) Sources {
	t.Helper()
	if _, changed := s[file]; !changed {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		s[file] = string(text)
	}
	if n := strings.Count(s[file], old); n != 1 {
		t.Fatalf("%s has %q %d times", file, old, n)
	}
	s[file] = strings.Replace(s[file], old, new, 1)
	return s
}

// Build builds the tests in the current folder with the tag checked. The result runs them with the given flags, and
// returns their output, which is empty if they pass.
func (s Sources) Build(t testing.TB) (run func(flags ...string) (failure string)) {
	t.Helper()
	dir := t.TempDir()
	write := func(name string, text []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	paths := map[string]string{}
	for file, text := range s {
		paths[file] = write(strconv.Itoa(len(paths))+".go", []byte(text))
	}
	overlay, _ := json.Marshal(map[string]any{"Replace": paths}) // strings cannot fail
	program := filepath.Join(dir, "test")
	build := exec.Command("go", "test", "-c", "-o", program, "-overlay", write("overlay.json", overlay),
		"-tags", "checked", "-vet", "off")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return func(flags ...string) string {
		out, err := exec.Command(program, append(flags, "-test.failfast", "-test.timeout", "20m")...).CombinedOutput()
		if err == nil {
			return ""
		}
		return string(out) + err.Error()
	}
}
