package codeblock

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

const root = "../../.."

// No page has code that escapes the tests. This needs no client library, so no machine skips it.
func TestPagesKeepTheFormat(t *testing.T) {
	pages, err := Pages(os.DirFS(root))
	if err != nil {
		t.Error(err)
	}
	runBy := regexp.MustCompile(`<!-- run by (\w+)`)
	tests := map[string]bool{}
	files := map[string]string{} // the page of each program
	for _, page := range pages {
		for _, s := range page.Steps {
			if s.Source == "" {
				continue
			}
			if other, taken := files[s.File]; taken {
				t.Errorf("%s and %s both have a program %s", other, page.Path, s.File)
			}
			files[s.File] = page.Path
		}
		text, _ := os.ReadFile(root + "/" + page.Path)
		for _, m := range runBy.FindAllStringSubmatch(string(text), -1) {
			tests[m[1]] = true
		}
	}
	if _, err := os.Stat(root + "/.git"); err != nil {
		t.Skip("needs git and a clone of the repository:", err)
	}
	for test := range tests {
		if exec.Command("git", "-C", root, "grep", "-qF", "func "+test+"(", "--", "*_test.go").Run() != nil {
			t.Errorf("a page says that %s runs its example, and there is no such test", test)
		}
	}
}

func TestParse(t *testing.T) {
	const python, run = "~~~python\nprint(1)\n~~~\n", "~~~console\n$ python a.py\n1\n~~~\n"
	for _, c := range []struct{ name, page, steps, refusal string }{
		{"program", python + run, `a.py[{"python a.py\n" "1\n" 0}]`, ""},
		{"program that runs again", python + run + "text\n" + run,
			strings.Repeat(`a.py[{"python a.py\n" "1\n" 0}]`, 2), ""},
		{"program alone", python, "", "must run this program"},
		{"program without output", python + "~~~console\n$ python a.py\n~~~\n", "", "must run this program"},
		{"command of another language", python + "~~~console\n$ node a.js\n1\n~~~\n", "", "must run this program"},
		{"hidden excuse for a program", "<!-- not run: too slow -->\n" + python, "", "must run this program"},
		{"program in a list", "- item\n\n  ~~~go\n  x()\n  ~~~\n", "", "must run this program"},
		{"fragment", "~~~java\n// Fragment: needs a server.\nx();\n~~~\n", "", ""},
		{"fragment without a reason", "~~~java\n// Fragment:\nx();\n~~~\n", "", "must run this program"},
		{"other language", "~~~ruby\nputs 1\n~~~\n", "", `language "ruby"`},
		{"code without a language", "text\n\n    ch.queue_declare('q')\n", "", "names its language"},
		{"settings", "~~~ini\nmqctl = 1\n~~~\n", "", ""},
		{"other commands", "~~~sh\nsystemctl start warren\n~~~\n", "", ""},
		{"other commands on request", "<!-- run -->\n~~~sh\ntrue\n~~~\n", `[{"true\n" "" 0}]`, ""},
		{"indented script", "text\n\n    mqctl a\n    mqctl b\n\ntext\n", `[{"mqctl a\nmqctl b\n" "" 0}]`, ""},
		{"script in a list", "1. item\n\n       mqctl a\n", `[{"mqctl a\n" "" 0}]`, ""},
		{"text in a list", "- item\n  - item\n\n    mqctl is a program\n", "", ""},
		{"open quote", "~~~\n$ mqctl '{\n}' # it's\nok\n~~~\n", `[{"mqctl '{\n}' # it's\n" "ok\n" 0}]`, ""},
		{"backslash", "~~~\n$ mqctl \\\n a\n~~~\n", `[{"mqctl \\\n a\n" "" 0}]`, ""},
		{"status", "~~~\n$ mqctl a # exit status 2\n~~~\n", `[{"mqctl a # exit status 2\n" "" 2}]`, ""},
		{"excuse", "<!-- not run: needs LDAP -->\n\n    mqctl a\n\ntext\n\n    mqctl b\n", `[{"mqctl b\n" "" 0}]`, ""},
		{"excuse without a reason", "<!-- not run: -->\n\n    mqctl a\n", `[{"mqctl a\n" "" 0}]`, ""},
		{"excuse of a page", "<!-- commands not run: needs LDAP -->\ntext\n\n    mqctl a\n" + python, "", "must run"},
	} {
		t.Run(c.name, func(t *testing.T) {
			page, err := parse("page.md", strings.ReplaceAll(c.page, "~~~", "```"))
			if (err != nil) != (c.refusal != "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
				t.Errorf("got the error %v, want %q", err, c.refusal)
			}
			steps := ""
			for _, s := range page.Steps {
				var commands []string
				for _, c := range s.Commands {
					commands = append(commands, fmt.Sprintf("{%q %q %d}", c.Text, c.Output, c.Status))
				}
				steps += fmt.Sprint(s.File, commands)
			}
			if steps != c.steps {
				t.Errorf("got the steps %s, want %s", steps, c.steps)
			}
		})
	}
}

func TestMatches(t *testing.T) {
	for _, c := range []struct {
		page, output string
		want         bool
	}{
		{"a  b\n", "\x1b[1ma\x1b[0m\tb\r\n\r\n", true},
		{"a\n", "50%\r\x1b[Ka\r\n", true},
		{"a\n", "warning\na\n", false},
		{"a\n", "a\na\n", false},
		{"a\nb\n", "b\na\n", false},
		{"a\n", "", false},
		{"a.c\n", "abc\n", false},
		{"in ... ms\n", "in 12 ms\n", true},
		{"in ... ms\n", "in 1\n2 ms\n", false},
		{"a\n...\nz\n", "a\nb\nc\nz\n", true},
		{"a\n...\nz\n", "a\nb\n", false},
		{"", "anything\n", true},
	} {
		if got := (Command{Output: c.page}).Matches(c.output); got != c.want {
			t.Errorf("page %q and output %q: got %v", c.page, c.output, got)
		}
	}
}
