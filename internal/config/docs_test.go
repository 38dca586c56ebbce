package config

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/needs"
)

//go:generate go test -count=1 -run ^TestDocsAreFresh$ . -rewrite

var rewrite = flag.Bool("rewrite", false, "write the pages that come from the tables")

// TestDocsAreFresh checks that the pages generated from the table are up to date.
func TestDocsAreFresh(t *testing.T) {
	needs.AllProtocols(t)
	for _, page := range []struct{ file, want string }{
		{"../../docs/reference/config.md", reference(t)},
		{"../../docs/reference/differences.md", differences(t)},
		{"../../docs/reference/warren.conf.sample", sample()},
	} {
		if *rewrite {
			if err := os.WriteFile(page.file, []byte(page.want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(page.file); err != nil || string(got) != page.want {
			t.Errorf("%s is not what the settings table says (%v): run `make generate`", page.file, err)
		}
	}
}

// TestSampleLoads checks that the sample loads without warnings, as it is and with every setting enabled.
func TestSampleLoads(t *testing.T) {
	if _, warnings, err := load(t, sample()); err != nil || warnings != "" {
		t.Errorf("the sample as it is: %v, %s", err, warnings)
	}
	var b strings.Builder
	for line := range strings.Lines(sample()) {
		setting, ok := strings.CutPrefix(line, "#")
		if ok && !strings.HasPrefix(setting, " ") && !strings.HasSuffix(setting, "=\n") {
			b.WriteString(setting)
		}
	}
	if _, warnings, err := load(t, b.String()); err != nil || warnings != "" {
		t.Errorf("the sample in force: %v, %s", err, warnings)
	}
}

// reference returns the content of docs/reference/config.md: the existing introduction, and the settings.
func reference(t *testing.T) string {
	page, err := os.ReadFile("../../docs/reference/config.md")
	if err != nil {
		t.Fatal(err)
	}
	intro, _, _ := strings.Cut(string(page), "\n## ")
	var b strings.Builder
	b.WriteString(intro)
	for _, g := range groups() {
		fmt.Fprintf(&b, "\n## %s\n\n| key | default | reload | |\n|---|---|---|---|\n", g.Title)
		for _, s := range g.Settings {
			def := ""
			if s.Default != "" {
				def = "`" + s.Default + "`"
			}
			live := ""
			if s.Live {
				live = "yes"
			}
			fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", s.Key, def, live, s.Doc)
		}
	}
	b.WriteString("\n## Accepted without effect\n\n" +
		"Warren accepts these keys of a `rabbitmq.conf` and ignores them. " +
		"The log mentions each one that is set. Those that promise safety, security or a limit cause a warning, " +
		"and are listed in [differences.md](differences.md#accepted-without-effect).\n\n" +
		"| keys | have no effect because |\n|---|---|\n")
	return b.String() + rows(accepted)
}

func rows(list []ignoredKeys) string {
	var b strings.Builder
	for _, a := range list {
		fmt.Fprintf(&b, "| `%s` | %s |\n", strings.Join(strings.Fields(a.keys), "`, `"), a.why)
	}
	return b.String()
}

// differences returns the content of docs/reference/differences.md, which ends with the settings that cause a warning.
func differences(t *testing.T) string {
	page, err := os.ReadFile("../../docs/reference/differences.md")
	if err != nil {
		t.Fatal(err)
	}
	const head = "| settings and variables | no effect, because |\n|---|---|\n"
	before, _, _ := strings.Cut(string(page), head)
	return before + head + rows(warned) + rows(warnedVariables)
}

// sample returns the content of docs/reference/warren.conf.sample: "# " begins an explanation, "#" alone a setting that
// can be enabled.
func sample() string {
	var b strings.Builder
	b.WriteString("# Warren's settings with their defaults. Remove the # in front of what you change.\n" +
		"# docs/reference/config.md says how this file is read.\n")
	for _, g := range groups() {
		fmt.Fprintf(&b, "\n# ---- %s ----\n", g.Title)
		for _, s := range g.Settings {
			b.WriteByte('\n')
			for _, line := range wrap(strings.ReplaceAll(s.Doc, "`", ""), 98) {
				b.WriteString("# " + line + "\n")
			}
			if s.Default == "" {
				fmt.Fprintf(&b, "#%s =\n", strings.ReplaceAll(s.Key, "$", ""))
				continue
			}
			for _, d := range s.defaults() {
				fmt.Fprintf(&b, "#%s = %s\n", s.with(d.part), d.value)
			}
		}
	}
	return b.String()
}

func wrap(text string, width int) []string {
	lines := []string{""}
	for word := range strings.FieldsSeq(text) {
		last := &lines[len(lines)-1]
		if *last != "" && len(*last)+1+len(word) > width {
			lines = append(lines, word)
		} else {
			*last = strings.TrimSpace(*last + " " + word)
		}
	}
	return lines
}
