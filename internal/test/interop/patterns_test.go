package interop

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/program"
)

// shown matches an example in docs/guides/patterns.md: a part of its Python code, its name and its output.
var shown = regexp.MustCompile("```python\n([^`]*)```\n\n```console\n\\$ go run ./examples/patterns (\\w+)\n([^`]*)```")

// The examples of docs/guides/patterns.md have the code and the output that the page shows, and leave nothing behind.
func TestPatterns(t *testing.T) {
	folder := filepath.Join(root, "examples", "patterns")
	page := contents(t, filepath.Join(root, "docs", "guides", "patterns.md"))
	examples := shown.FindAllStringSubmatch(page, -1)
	files, _ := filepath.Glob(filepath.Join(folder, "python", "*.py"))
	if n := len(examples); n != len(files)-1 || n != strings.Count(page, "```python") { // common.py is no example
		t.Fatalf("the page has the output of %d examples, but more code, or there are other files: %v", n, files)
	}
	script := func(name string) string { return filepath.Join(folder, "python", name+".py") }
	for _, e := range examples {
		if !strings.Contains(contents(t, script(e[2])), e[1]) {
			t.Errorf("%s.py does not have the page's code:\n%s", e[2], e[1])
		}
	}

	api, data := freeport.Addr(), t.TempDir()
	addr := freeport.Addr()
	startAt(t, data, addr, "WARREN_MANAGEMENT__TCP__IP=127.0.0.1", "WARREN_MANAGEMENT__TCP__PORT="+port(api))
	env := append([]string{"AMQP_URL=" + amqpURL(addr), "API_URL=http://guest:guest@" + api}, programEnv...)
	output := func(t *testing.T, argv ...string) string {
		stdout, stderr, err := run(root, 2*time.Minute, env, argv)
		if err != nil {
			t.Errorf("%v: %v\n%s", argv, err, lastLines(stderr, 20))
		}
		return stdout
	}
	runAll := func(t *testing.T, argv func(name string) []string) {
		for _, e := range examples {
			if got := output(t, argv(e[2])...); got != e[3] {
				t.Errorf("%s prints\n%swant\n%s", e[2], got, e[3])
			}
		}
		for _, list := range []string{"list_queues", "list_exchanges"} {
			left := output(t, program.Mqctl.Path(t), "--data", data, list, "name")
			if strings.Contains(left, "patterns.") {
				t.Errorf("the examples have left some of these:\n%s", left)
			}
		}
	}

	t.Run("Go", func(t *testing.T) {
		runAll(t, func(name string) []string { return []string{program.Patterns.Path(t), name} })
	})
	t.Run("Python", func(t *testing.T) {
		pika := clients[slices.IndexFunc(clients, func(c client) bool { return c.name == "pika" })]
		interpreter := pika.prepare(t)[0]
		runAll(t, func(name string) []string { return []string{interpreter, script(name)} })
	})
}

func contents(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
