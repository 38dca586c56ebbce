package interop

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/codeblock"
	"github.com/warrenmq/warren/internal/test/long"
)

// A toolchain is what the programs of one language in the documentation need in order to run.
type toolchain struct {
	needs []need
	files []string // what the pages' commands install, and a program needs in its folder
	enter string   // the shell command that selects the installed libraries

	// The command that the pages print compiles a program each time. Except in the long form, compile builds all
	// programs at once, and the test replaces the printed command with compiled.
	compile  string
	printed  *regexp.Regexp
	compiled string

	libraries, programs string // folders in the cache
}

var toolchains = map[string]toolchain{
	"sh":         {},
	"python":     {needs: []need{python, pythonHeaders}, files: []string{"venv"}, enter: ". venv/bin/activate"},
	"javascript": {needs: []need{node, npm}, files: []string{"node_modules", "package.json"}},
	"go": {
		files: []string{"go.mod", "go.sum"},
		compile: `for f in *.go; do mkdir -p "src/${f%.go}"; cp "$f" "src/${f%.go}"; done
			go build -buildvcs=false -ldflags=-w -o out/ ./src/...`,
		printed:  regexp.MustCompile(`^go run (\w+)\.go`),
		compiled: "PROGRAMS/out/$1",
	},
	"java": {
		needs:    []need{javac, maven},
		files:    []string{"lib"},
		compile:  "javac -J" + quickJava + " -cp 'lib/*' -d out *.java",
		printed:  regexp.MustCompile(`^java -cp 'lib/\*' (\w+)\.java`),
		compiled: "java " + quickJava + " -XX:+UseSerialGC -cp PROGRAMS/out:'lib/*' $1",
	},
}

// prepareToolchain installs the libraries of a language with the commands that the pages print, and compiles the
// pages' programs. The cache keeps both results until the pages change.
func prepareToolchain(t *testing.T, pages []codeblock.Page, language string) toolchain {
	tools := toolchains[language]
	if tools.libraries != "" || language == "sh" {
		return tools
	}
	require(t, tools.needs...)
	install, key := "", tools.compile
	var programs []codeblock.Step
	for _, page := range pages {
		for _, i := range page.Installs {
			if i.Language == language {
				install += i.Script
			}
		}
		for _, s := range page.Steps {
			if s.Language == language && s.Source != "" {
				programs = append(programs, s)
				key += s.File + s.Source
			}
		}
	}
	tools.libraries = cached(t, "docs-"+language, install, func(dir string) {
		// A second try begins in an empty folder, as the reader does.
		must(t, dir, "bash", "-ec", "rm -rf ./*\n"+install)
	})
	if tools.compile != "" && !long.Enabled() {
		tools.programs = cached(t, "docs-"+language+"-programs", install+key, func(dir string) {
			tools.linkInto(t, dir)
			for _, s := range programs {
				writeFile(t, filepath.Join(dir, s.File), s.Source)
			}
			stdout, stderr, err := run(dir, programTimeout, nil, []string{"bash", "-ec", tools.compile})
			if err != nil {
				t.Fatalf("the programs do not compile: %v\n%s%s", err, stdout, stderr)
			}
		})
	}
	toolchains[language] = tools
	return tools
}

// linkInto makes the installed libraries available to the programs in dir.
func (c toolchain) linkInto(t *testing.T, dir string) {
	for _, name := range c.files {
		symlink(t, filepath.Join(c.libraries, name), filepath.Join(dir, name))
	}
}

// script returns the shell script for a command on a page.
func (c toolchain) script(command string) string {
	if c.programs != "" {
		command = c.printed.ReplaceAllString(command, strings.ReplaceAll(c.compiled, "PROGRAMS", "'"+c.programs+"'"))
	}
	return "set -e -o pipefail\n" + c.enter + "\n" + command
}

// symlink creates a link, unless the link exists.
func symlink(t *testing.T, target, link string) {
	t.Helper()
	if err := os.Symlink(target, link); err != nil && !os.IsExist(err) {
		t.Fatal(err)
	}
}
