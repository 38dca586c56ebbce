package tree

import (
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	fenced   = regexp.MustCompile("(?s)```.*?```")
	link     = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading  = regexp.MustCompile(`(?m)^#+ (.*)$`)
	noAnchor = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// Every link between our own pages leads to a file that is there, and to a heading that it has.
func TestLinks(t *testing.T) {
	list, err := exec.Command("git", "ls-files", "--cached", "--others", "--exclude-standard", "*.md").Output()
	if err != nil {
		t.Skip("needs git and a clone of the repository:", err)
	}
	for page := range strings.FieldsSeq(string(list)) {
		text, err := os.ReadFile(page)
		if err != nil {
			continue // deleted, and git does not know yet
		}
		for _, m := range link.FindAllStringSubmatch(fenced.ReplaceAllString(string(text), ""), -1) {
			file, at, _ := strings.Cut(m[1], "#")
			if strings.Contains(file, ":") {
				continue // elsewhere
			}
			to := page
			if file != "" {
				to = path.Join(path.Dir(page), file)
			}
			target, err := os.ReadFile(to)
			if os.IsNotExist(err) {
				t.Errorf("%s links to %s, which is not there", page, m[1])
			} else if at != "" && !hasHeading(string(target), at) {
				t.Errorf("%s links to %s, which has no such heading", page, m[1])
			}
		}
	}
}

// hasHeading reports whether a heading of a page has the anchor that GitHub makes of it.
func hasHeading(page, anchor string) bool {
	for _, h := range heading.FindAllStringSubmatch(page, -1) {
		if strings.ReplaceAll(noAnchor.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

// A new page is in the list of pages, and a new target in the one of targets.
func TestListsAreComplete(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	pages, err := fs.Glob(os.DirFS("docs"), "*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	list := read("docs/README.md")
	for _, page := range pages {
		if path.Dir(page) != "decisions" && !strings.Contains(list, "]("+page+")") {
			t.Errorf("docs/README.md does not list %s", page)
		}
	}
	list = read("CONTRIBUTING.md") + read("docs/design/testing.md")
	for _, m := range regexp.MustCompile(`(?m)^([a-z]+):.*## `).FindAllStringSubmatch(read("Makefile"), -1) {
		if m[1] != "help" && !regexp.MustCompile(`make `+m[1]+`\b`).MatchString(list) {
			t.Errorf("docs/design/testing.md does not name make %s", m[1])
		}
	}
}
