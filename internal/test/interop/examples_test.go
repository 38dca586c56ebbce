package interop

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/codeblock"
	"github.com/warrenmq/warren/internal/test/long"
)

// exampleTimeout is the limit for one command, and for a listing to show what the page shows.
const exampleTimeout = 90 * time.Second

// The examples of README.md and docs/ run as printed, in turn on one broker, and print what their pages show.
// A page with programs in several languages runs once for each language, without the programs of the others.
func TestExamples(t *testing.T) {
	pages, err := codeblock.Pages(os.DirFS(root))
	if err != nil {
		t.Error(err)
	}
	single := newSandbox(t)
	single.startBroker(t)
	for _, page := range pages {
		if len(page.Steps) == 0 {
			continue
		}
		languages := page.Languages()
		if len(languages) == 0 {
			languages = []string{"sh"}
		}
		for _, language := range languages {
			t.Run(nameOf(page)+"/"+language, func(t *testing.T) {
				if page.Path != "README.md" {
					long.OnlyIn(t, "interop")
				}
				follow(t, single, page, language, prepareToolchain(t, pages, language))
			})
		}
	}
}

// nameOf returns the name of a page's subtests, such as reference-streams.
func nameOf(page codeblock.Page) string {
	return strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(page.Path, "docs/"), ".md"), "/", "-")
}

// The calls of mqctl that cannot run on a local broker at least name commands and options that exist.
func TestExamplesThatCannotRun(t *testing.T) {
	const wrongUsage = 64
	pages, _ := codeblock.Pages(os.DirFS(root)) // TestExamples reports the error
	box := newSandbox(t)
	for _, page := range pages {
		for _, call := range page.NotRun {
			script := "export MQCTL_CONTEXTS=$PWD/contexts-$$.json\n" + call // its choice holds for no other call
			stdout, stderr, err := run(box.dir, exampleTimeout, nil, box.argv("bash", "-o", "pipefail", "-c", script))
			if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == wrongUsage {
				t.Errorf("%s: %s%s%s", page.Path, call, stdout, stderr)
			}
		}
	}
}

// follow does what a page tells the reader who has chosen a language.
func follow(t *testing.T, box *sandbox, page codeblock.Page, language string, tools toolchain) {
	tools.linkInto(t, box.dir)
	for _, step := range page.Steps {
		if step.Language != "" && step.Language != language {
			continue
		}
		if step.Cluster {
			box = newSandbox(t)
			box.startCluster(t)
			tools.linkInto(t, box.dir)
		}
		if step.Settings != nil {
			box = newSandbox(t)
			box.startBroker(t, step.Settings...)
			tools.linkInto(t, box.dir)
		}
		if step.Source != "" {
			writeFile(t, filepath.Join(box.dir, step.File), step.Source)
		}
		for _, c := range step.Commands {
			rounds := 1
			if strings.HasSuffix(c.Text, " "+step.File+"\n") {
				rounds = long.Pick(1, 2) // a reader may run a program twice
			}
			for range rounds {
				if err := check(box, tools, c); err != nil {
					t.Errorf("%s:%d: %v", page.Path, step.Line, err)
				}
			}
		}
	}
}

// listing matches commands that change nothing, and may show the effect of an earlier command a moment late.
var listing = regexp.MustCompile(`^(bin/)?mqctl (--data \S+ )?(list_\w+|\w*status|doctor|trace (show|find))\b`)

// check runs a command, and returns an error unless its status and its output are those on the page.
func check(box *sandbox, tools toolchain, c codeblock.Command) error {
	deadline := time.Now().Add(exampleTimeout)
	for pause := 50 * time.Millisecond; ; pause *= 2 {
		output, err := box.atTerminal(tools.script(c.Text))
		status := 0
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			status = exit.ExitCode()
		} else if err != nil {
			return fmt.Errorf("%s%w, after it has printed\n%s", c.Text, err, output)
		}
		if status == c.Status && c.Matches(output) {
			return nil
		}
		if c.Output == "" || !listing.MatchString(c.Text) || time.Now().Add(pause).After(deadline) {
			return fmt.Errorf("%sends with status %d and prints\n%s\nThe page has status %d and\n%s",
				c.Text, status, output, c.Status, c.Output)
		}
		<-time.After(pause)
	}
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
