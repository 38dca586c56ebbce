package mqctl

import (
	"strings"
	"testing"
)

// Keys and ids come from publishers, who must not be able to forge rows or to control an operator's terminal.
func TestControlCharactersInLists(t *testing.T) {
	for format, want := range map[string]string{
		"table":        `é\011b\012\033[2J\177\302\233`,
		"pretty_table": `│ é\011b\012\033[2J\177\302\233 │`,
		"json":         `é\tb\n\u001b[2J`,
		"csv":          "é\tb\n",
	} {
		var out strings.Builder
		c := call{out: &output{Writer: &out}, format: format}
		if err := c.rows([]string{"key"}, [][]any{{"é\tb\n\x1b[2J\x7f\u009b"}}); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s: %q lacks %q", format, out.String(), want)
		}
	}
}
