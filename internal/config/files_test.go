package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/needs"
)

// TestFiles loads the files below testdata/files, which are typical for public repositories. The expected result is in
// a file next to each; go test -run TestFiles -rewrite writes it.
func TestFiles(t *testing.T) {
	needs.AllProtocols(t)
	files, err := filepath.Glob("testdata/files/*.conf*")
	if err != nil || len(files) == 0 {
		t.Fatal("there are no files", err)
	}
	for _, file := range files {
		env := []string{"BROKER_USER=app", "BROKER_PASS=secret"}
		c, warnings, err := Sources{Files: []string{file}, Env: env}.Load()
		if err != nil {
			t.Error(err)
			continue
		}
		var b strings.Builder
		for _, v := range c.Values() {
			if v.Where != "" {
				fmt.Fprintf(&b, "%s = %s\n", v.Key, v.Value)
			}
		}
		b.WriteString("----\n")
		for _, w := range warnings {
			b.WriteString(strings.TrimPrefix(w.String(), file+":") + "\n")
		}
		want := filepath.Join("testdata/files/want", filepath.Base(file))
		if *rewrite {
			if err := os.WriteFile(want, []byte(b.String()), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if text, err := os.ReadFile(want); err != nil || string(text) != b.String() {
			t.Errorf("%s gives, unlike %s (%v):\n%s", file, want, err, b.String())
		}
	}
}
